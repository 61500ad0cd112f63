"""Copies the store to the nodes that lack it, while the other nodes go on serving.

The source sends the store as it was when it began to serve. A receiver keeps the calls that are delivered
meanwhile, and then applies them to that copy until it has reached the present.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, TypeAlias

from aisexec.services.base.part_sender import PartSender
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.kv.key_timers import Times
from aisexec.services.data.kv.messages import Release
from aisexec.services.data.kv.replica import Replica
from aisexec.services.data.kv.transactions import EVENT_WORK, LIMITS, Limits
from aisexec.services.data.kv.transfer import Receiver
from aisexec.services.data.kv.work import CHANGE_WORK, work_of
from aisexec.services.durable.view_change import ViewNumber
from aisexec_ipc import kv
from aisexec_ipc.structure import NamedTuple

KEPT_BYTES_FREE: Final = 16 * 1024 * 1024
"""The calls that a receiver keeps before the copy begins to slow the clients down."""
COPIED_PER_KEPT_BYTE: Final = 4
"""Beyond that, the nodes send one byte of calls for this many bytes of the copy. They never stop."""
KEPT_OVERHEAD: Final = 256
"""The bytes that each kept call counts in addition to its size."""


class Expiry(NamedTuple):
    """The content of an EXPIRE message."""

    lease: int
    renewal: int


class Resumed(NamedTuple):
    """The store has begun to serve, so the timers of the leases start."""


Input: TypeAlias = "kv.Request | Expiry | Release | Resumed | Times | None"
"""What a receiver repeats. None stands for a read, which matters only through `Replica.prepare`."""


class Copy:
    """The progress of a copy, which all nodes follow in order to limit what the receivers must keep."""

    def __init__(self, context: Context) -> None:
        self.parts = PartSender(context)
        self._allowance = KEPT_BYTES_FREE

    def on_part(self, size: int) -> None:
        """Count a delivered part."""
        self._allowance += size // COPIED_PER_KEPT_BYTE

    def on_calls(self, size: int, *, count: int) -> None:
        """Count a delivered message with this many calls."""
        self._allowance -= size + KEPT_OVERHEAD * count

    @property
    def holds_calls(self) -> bool:
        """True if calls have to wait for the next part."""
        return self._allowance <= 0


class CatchUp:
    """A receiver's side of a copy. If the ring breaks, the node has its old store or a newer whole one."""

    def __init__(self, context: Context, replica: Replica, on_done: Callable[[], None]) -> None:
        self._context = context
        self._replica = replica
        self._on_done = on_done
        self._receiver: Receiver | None = Receiver(replica.store)
        self._kept: deque[tuple[Input, ViewNumber, Limits, float, float]] = deque()
        """What was delivered behind the copy, each with its view, its limits and the time of its delivery.

        That time is given on the daemon's clock, and on the serving clock.
        """
        self._alarm: Alarm | None = None

    def keep(self, one: Input, view: ViewNumber, limits: Limits = LIMITS) -> None:
        """Queue what the serving nodes have just applied."""
        serving_time = self._replica.timers.of_keys.clock.upper_bound()
        self._kept.append((one, view, limits, self._context.now, serving_time))
        if self._receiver is None:
            self._apply_oldest()  # so the queue cannot grow any more, whatever the load

    def on_part(self, data: bytes, *, is_last: bool) -> None:
        """Take the next part of the copy. Raises ValueError or struct.error if it is malformed."""
        assert self._receiver is not None
        self._receiver.feed(data)
        if is_last:
            self._replica.persistence.replace(self._receiver.store)
            self._receiver = None
            self._apply_some()

    def stop(self) -> None:
        """End with the ring."""
        if self._alarm is not None:
            self._alarm.cancel()

    def _apply_some(self) -> None:
        pace, work = self._context.machine.pace, 0
        while self._kept and work < pace.replay_work:
            work += self._apply_oldest()
        if self._kept:
            self._alarm = self._context.call_later(pace.part_pause, self._apply_some)
        else:
            self._on_done()

    def _apply_oldest(self) -> int:
        """Repeat one input as the serving nodes have applied it, and return its work."""
        one, view, limits, delivered_at, serving_time = self._kept.popleft()
        replica, work = self._replica, CHANGE_WORK
        with replica.repeating(view, self._context.now - delivered_at, serving_time):
            if isinstance(one, Resumed):
                replica.timers.restart(replica.store.leases)
                return work
            if isinstance(one, Times):
                replica.timers.of_keys.on_times(one)
                return work + EVENT_WORK * len(one.left)
            replica.prepare()
            if isinstance(one, Release):
                replica.release(one)
                return work * len(one.leases)
            if isinstance(one, Expiry):
                one = kv.Revoke(one.lease) if replica.timers.is_last_renewal(*one) else None
            if isinstance(one, kv.Renew):
                replica.renew(one.lease)
            elif one is not None:
                work = work_of(replica.store, one)
                replica.write(one, limits, has_client=False)
        return work
