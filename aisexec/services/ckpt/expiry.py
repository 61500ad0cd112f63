"""Sections and unused checkpoints whose time has come.

Every node watches the time, the lowest one that has the checkpoint orders the deletion; it happens when that
is delivered, if nothing has changed since.
"""

from __future__ import annotations

import heapq
import struct
from collections.abc import Callable
from typing import Final

from aisexec.services.base import Context
from aisexec.services.ckpt.messages import Function
from aisexec.services.ckpt.ops import AT, pack_expired
from aisexec.services.ckpt.state import Checkpoint, Table
from aisexec.services.timers import Alarm
from aisexec_ipc.layouts.calls import payload
from aisexec_ipc.layouts.sa import TIME_END

RESOLUTION: Final = 0.05
"""Seconds between two looks at the checkpoints whose time has come."""

LONGEST_WAIT: Final = 60.0
"""Seconds after which the computer's clock is looked at again, since it may have been set."""

ORDER_AGAIN: Final = 1.0
"""Seconds after which a deletion that has not happened is ordered again."""

ORDERED_MAX: Final = 256
"""Sections deleted by one order."""

SPARE: Final = 1024
"""Entries that are out of date before a heap is made anew."""

_MARK = struct.Struct("<Q")

Order = Callable[[Checkpoint, Function, bytes], None]


class Expiry:
    """What is due when, in seconds on the executive's clock."""

    def __init__(self, context: Context, table: Table, order: Order) -> None:
        """order: multicasts an operation on a checkpoint with that body."""
        self._context = context
        self._table = table
        self._order = order
        self._due: dict[Checkpoint, float] = {}
        self._times: dict[Checkpoint, list[tuple[int, bytes]]] = {}
        """When which section expires, as heaps; some of the entries are out of date."""
        self._alarm: Alarm | None = None
        self.aisexec_members: frozenset[int] = frozenset()
        """Nodes that take part; set after each ring change."""

    def watch_section(self, checkpoint: Checkpoint, key: bytes, expiration: int) -> None:
        """It has been given that time, in nanoseconds since 1970."""
        if expiration != TIME_END:
            times = self._times.setdefault(checkpoint, [])
            heapq.heappush(times, (expiration, key))
            if len(times) > 2 * len(checkpoint.sections) + SPARE:  # many have been given other times since
                self._times[checkpoint] = _times(checkpoint)
            self._watch(checkpoint, self._delay(expiration))

    def watch_idle(self, checkpoint: Checkpoint) -> None:
        """Nobody has it open."""
        due = _idle_until(checkpoint)
        if due is not None:
            self._watch(checkpoint, due - self._context.now)

    def watch_all(self, checkpoint: Checkpoint) -> None:
        """Its sections are new here."""
        checkpoint.watched = True
        self._times[checkpoint] = _times(checkpoint)
        self.watch_idle(checkpoint)
        self.watch_again(checkpoint)

    def watch_again(self, checkpoint: Checkpoint) -> None:
        """Sections of it have been deleted, perhaps not all that have to be."""
        times = self._times.get(checkpoint)
        if times:
            self._watch(checkpoint, self._delay(times[0][0]))

    def _delay(self, expiration: int) -> float:
        return (expiration - self._context.wall_time) / 1e9

    def _watch(self, checkpoint: Checkpoint, delay: float) -> None:
        due = self._context.now + min(max(delay, 0.0), LONGEST_WAIT)
        if due < self._due.get(checkpoint, due + 1):
            self._due[checkpoint] = due
            self._set_alarm(due)

    def _set_alarm(self, due: float) -> None:
        if self._alarm is not None and self._alarm.pending:
            if self._alarm.due <= due:
                return
            self._alarm.cancel()
        self._alarm = self._context.call_later(max(due - self._context.now, RESOLUTION), self._look)

    def _look(self) -> None:
        now = self._context.now
        for checkpoint in [one for one, due in self._due.items() if due <= now]:
            del self._due[checkpoint]
            if self._table.get(checkpoint.id) is checkpoint:
                self._look_at(checkpoint)
            else:
                self._times.pop(checkpoint, None)
        if self._due:
            self._set_alarm(min(self._due.values()))

    def _look_at(self, checkpoint: Checkpoint) -> None:
        idle_until = _idle_until(checkpoint)
        ends = idle_until is not None and idle_until <= self._context.now
        expired = self._expired(checkpoint)
        if self._is_ours(checkpoint):
            if ends:
                self._order(checkpoint, Function.EXPIRE_CHECKPOINT, _MARK.pack(checkpoint.idle_mark))
            if expired:  # without quorum the checkpoint stays, its sections do not
                self._order(checkpoint, Function.EXPIRE_SECTIONS, pack_expired(expired))
        if ends or expired:
            self._watch(checkpoint, ORDER_AGAIN)
            return
        self.watch_idle(checkpoint)
        self.watch_again(checkpoint)

    def _expired(self, checkpoint: Checkpoint) -> list[tuple[int, bytes]]:
        """Some of the sections whose time has passed, the earliest first."""
        times = self._times.get(checkpoint, [])
        expired: list[tuple[int, bytes]] = []
        while times and times[0][0] <= self._context.wall_time and len(expired) < ORDERED_MAX:
            expiration, key = heapq.heappop(times)
            section = checkpoint.sections.get(key)
            if section is not None and section.expiration == expiration:
                expired.append((expiration, key))
        for entry in expired:  # until they are really gone
            heapq.heappush(times, entry)
        return expired

    def _is_ours(self, checkpoint: Checkpoint) -> bool:
        return self._context.nodeid == min(self.aisexec_members - checkpoint.lacking, default=0)


def _idle_until(checkpoint: Checkpoint) -> float | None:
    duration = 0 if checkpoint.ends_unused else checkpoint.attributes.retention_duration
    if checkpoint.idle_since is None or duration == TIME_END:
        return None
    return checkpoint.idle_since + duration / 1e9


def _times(checkpoint: Checkpoint) -> list[tuple[int, bytes]]:
    """A heap of the expiration times of its sections."""
    times = [(one.expiration, key) for key, one in checkpoint.sections.items() if one.expiration != TIME_END]
    heapq.heapify(times)
    return times


def expired_mark(message: bytes) -> int:
    """Which time without users EXPIRE_CHECKPOINT is about."""
    mark: int = _MARK.unpack(payload(message, AT, _MARK.size))[0]
    return mark
