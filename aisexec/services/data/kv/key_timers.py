"""Counts the time of the keys with a ttl, which continues through changes of the ring.

A node keeps these times while it has been in every view of the store, because it has then seen each renewal.
Any other node gives each key its full time, and shortens that when another member sends TIMES. The times are
not stored, and members may differ in them. A member acts on them only by sending EXPIRE.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable, Iterator, Mapping
from itertools import filterfalse
from typing import Final

from aisexec.services.base.deadlines import STALE_MAX
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.kv.messages import TIME
from aisexec.services.data.kv.serving_clock import TICK, ServingClock
from aisexec.services.data.kv.store import Lease
from aisexec_ipc import kv
from aisexec_ipc.structure import NamedTuple

TIMES_PER_MESSAGE: Final = 2000
DUE_AT_ONCE: Final = 2000
"""The keys that one tick reports as due. The next tick continues."""
NO_LEASE: Final = 0
"""The clock lags while an idle ring holds its token. An EXPIRE for this id only makes the token rotate."""


class Times(NamedTuple):
    """The content of a TIMES message."""

    is_last: bool
    left: list[tuple[int, float]]
    """Some leases, each with its remaining seconds."""


def unpack_times(body: bytes) -> Times:
    """Decode a TIMES message. Raises ValueError or struct.error if it is malformed."""
    left = list(TIME.iter_unpack(body[1:]))
    if not all(0 <= seconds < math.inf for _, seconds in left):
        raise ValueError("a remaining time is out of range")
    return Times(body[:1] != b"\0", left)


class KeyTimers:
    """The ends of the keys' own leases on the serving clock. Calls `on_due` with each that has run out.

    Invariant: no end is earlier than the lease's ttl after its last acknowledged write or renewal.
    """

    def __init__(
        self, context: Context, takes_writes: Callable[[], bool], on_due: Callable[[int], None]
    ) -> None:
        self._context = context
        self._on_due = on_due
        self.clock = ServingClock(context, takes_writes)
        self.ends: dict[int, float] = {}
        self._heap: list[tuple[float, int]] = []
        """The ends that have not been reported, and outdated ones."""
        self._reported: set[int] = set()
        """The leases that have been reported as due since the store resumed."""
        self.is_informed = False
        """True if no other member can know the remaining times better."""
        self._expects_times = False
        self._assumed: set[int] = set()
        """The leases that have their full time only until TIMES has the remaining one."""
        self.delivered_at: float | None = None
        """The clock's upper bound at the delivery of the input that this node is repeating."""
        self._alarm: Alarm | None = None

    def _now(self) -> float:
        return self.clock.upper_bound() if self.delivered_at is None else self.delivered_at

    def forget_all(self, *, expects_times: bool = False) -> None:
        """Drop all times, because other nodes may have served without this one."""
        self.ends = {}
        self._heap = []
        self._reported = set()
        self._assumed = set()
        self.is_informed = False
        self._expects_times = expects_times

    def start_clock(self) -> None:
        """Begin to count, even if this node has yet to get the store."""
        self.clock.start()
        self._tick_later()

    def resume(self, leases: Mapping[int, Lease]) -> list[int]:
        """Continue the known times, and give each other key its full ttl. Return the leases of clients."""
        now, ends, heap = self._now(), self.ends, self._heap
        for number in self._reported:  # its EXPIRE is void
            heapq.heappush(heap, (ends[number], number))
        self._reported = set()
        added, others = {}, []
        for number in filterfalse(ends.__contains__, leases):
            lease = leases[number]
            if len(lease.keys) == 1 and kv.is_own_lease(next(iter(lease.keys)), number):
                added[number] = now + lease.ttl
            else:
                others.append(number)
        if added:
            ends.update(added)
            self._rebuild_heap()
        if self._expects_times:
            self._assumed.update(added)
        self.is_informed = not self._expects_times
        self.start_clock()
        return others

    def start(self, lease: int, ttl: int) -> None:
        """Count a lease's full time from now."""
        self._assumed.discard(lease)
        self._set(lease, self._now() + ttl)
        self._tick_later()

    def forget(self, lease: int) -> None:
        """Stop counting for a lease that has ended."""
        del self.ends[lease]
        self._reported.discard(lease)
        self._assumed.discard(lease)

    def seconds_left(self, lease: int) -> float:
        return self.ends[lease] - self._now()

    def parts(self) -> Iterator[bytes]:
        """Yield the bodies of the TIMES messages. Each has the times of the moment at which it is taken."""
        leases = list(self.ends)
        for first in range(0, max(1, len(leases)), TIMES_PER_MESSAGE):
            self.clock.advance()
            ends, now = self.ends, self.clock.counted
            some = leases[first : first + TIMES_PER_MESSAGE]
            times = (TIME.pack(lease, max(0.0, ends[lease] - now)) for lease in some if lease in ends)
            is_last = first + TIMES_PER_MESSAGE >= len(leases)
            yield bytes([is_last]) + b"".join(times)

    def on_times(self, times: Times) -> None:
        """Adopt another member's times, except for the leases that have been renewed in this ring."""
        if not self._expects_times:
            return
        now = self._now()
        for lease, left in times.left:
            if lease in self._assumed and now + left < self.ends[lease]:
                self._set(lease, now + left)
        if times.is_last:
            self._assumed = set()
            self._expects_times = False
            self.is_informed = True

    def _set(self, lease: int, end: float) -> None:
        self.ends[lease] = end
        heapq.heappush(self._heap, (end, lease))
        if len(self._heap) > 2 * len(self.ends) + STALE_MAX:
            self._rebuild_heap()

    def _rebuild_heap(self) -> None:
        self._heap = list(zip(self.ends.values(), self.ends, strict=True))
        heapq.heapify(self._heap)

    def _tick_later(self) -> None:
        is_needed = self.clock.is_running and (self.ends or self._expects_times)
        if is_needed and self._alarm is None:
            self._alarm = self._context.call_later(TICK, self._on_tick)

    def _on_tick(self) -> None:
        self._alarm = None
        if not self.clock.is_running:
            return
        self._tick_later()
        self.clock.advance()
        upper_bound = self.clock.upper_bound()
        for _ in range(DUE_AT_ONCE):
            if not self._heap or self._heap[0][0] > upper_bound:
                return
            end, lease = self._heap[0]
            is_current = self.ends.get(lease) == end
            if is_current and end > self.clock.counted:
                self._on_due(NO_LEASE)
                return
            heapq.heappop(self._heap)
            if is_current:
                self._reported.add(lease)
                self._on_due(lease)
