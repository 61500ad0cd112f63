"""Deletes expired sections, and unused checkpoints whose retention time has run out.

Every node runs the timers, but only the lowest node with a complete copy multicasts the deletion. The
deletion is ignored on delivery if the expiration time has changed or the checkpoint has been opened in the
meantime.

A partition without quorum postpones the deletion of an unused checkpoint, because programs on the missing
nodes may have it open. <!-- promise: ckpt-retention-needs-quorum --> Retention and expiration timers keep
running across membership changes. <!-- promise: ckpt-timers-continue -->
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.ckpt.codec import pack_expired, pack_idle_mark
from aisexec.services.data.ckpt.messages import CheckpointId, Function
from aisexec.services.data.ckpt.state import Checkpoint, Table
from aisexec_ipc.layouts.sa import TIME_END

RESOLUTION: Final = 0.05
"""Minimum delay of the expiry timer in seconds."""

WAIT_MAX: Final = 60.0
"""Maximum delay of the expiry timer in seconds. It bounds the error if the wall clock is changed."""

RETRY_INTERVAL: Final = 1.0
"""Seconds after which a deletion that has not taken effect is multicast again."""

REOPEN_WAIT: Final = 60.0
"""Seconds for which an unused checkpoint waits for programs whose handles have ended with their daemon."""

BATCH_MAX: Final = 256
"""Maximum number of sections that one operation deletes."""

SPARE: Final = 1024
"""A heap is rebuilt when its stale entries outnumber the checkpoint's sections by more than this."""


Submit = Callable[[Checkpoint, Function, bytes], None]


class Expiry:
    """The expiry timers of all checkpoints, on the monotonic clock."""

    def __init__(self, context: Context, table: Table, submit: Submit) -> None:
        """Create the timers. `submit` multicasts an expiry operation for a checkpoint."""
        self._context = context
        self._table = table
        self._submit = submit
        self._due: dict[CheckpointId, float] = {}
        """When each checkpoint is examined next. A reference would keep a deleted one in memory."""
        self._alarm: Alarm | None = None
        self.aisexec_members: frozenset[int] = frozenset()
        """The nodes that run this service, set after each ring change."""

    def watch_section(self, checkpoint: Checkpoint, key: bytes, expiration: int) -> None:
        """Schedule a section's expiration, given in nanoseconds since 1970."""
        if expiration != TIME_END:
            times = checkpoint.expirations
            heapq.heappush(times, (expiration, key))
            if len(times) > 2 * len(checkpoint.sections) + SPARE:  # most entries are stale
                checkpoint.expirations = _times(checkpoint)
            self._watch(checkpoint, self._delay(expiration))

    def watch_idle(self, checkpoint: Checkpoint) -> None:
        """Schedule a checkpoint's deletion at the end of its retention time, unless a client has it open."""
        due = _idle_until(checkpoint)
        if due is not None:
            self._watch(checkpoint, due - self._context.now)

    def watch_all(self, checkpoint: Checkpoint) -> None:
        """Schedule the retention and section timers of a checkpoint whose sections have just arrived here."""
        checkpoint.watched = True
        checkpoint.expirations = _times(checkpoint)
        self.watch_idle(checkpoint)
        self.watch_again(checkpoint)

    def watch_again(self, checkpoint: Checkpoint) -> None:
        """Schedule the checkpoint's next section expiration."""
        if times := checkpoint.expirations:
            self._watch(checkpoint, self._delay(times[0][0]))

    def _delay(self, expiration: int) -> float:
        return (expiration - self._context.wall_time) / 1e9

    def _watch(self, checkpoint: Checkpoint, delay: float) -> None:
        due = self._context.now + min(max(delay, 0.0), WAIT_MAX)
        if due < self._due.get(checkpoint.id, due + 1):
            self._due[checkpoint.id] = due
            self._set_alarm(due)

    def _set_alarm(self, due: float) -> None:
        if self._alarm is not None and self._alarm.pending:
            if self._alarm.due <= due:
                return
            self._alarm.cancel()
        self._alarm = self._context.call_later(max(due - self._context.now, RESOLUTION), self._on_alarm)

    def _on_alarm(self) -> None:
        now = self._context.now
        for ident in [ident for ident, due in self._due.items() if due <= now]:
            del self._due[ident]
            if (checkpoint := self._table.get(ident)) is not None:
                self._check(checkpoint)
        if self._due:
            self._set_alarm(min(self._due.values()))

    def _check(self, checkpoint: Checkpoint) -> None:
        idle_until = _idle_until(checkpoint)
        ends = idle_until is not None and idle_until <= self._context.now
        expired = self._expired(checkpoint)
        if self.is_coordinator(checkpoint):
            if ends:
                self._submit(checkpoint, Function.EXPIRE_CHECKPOINT, pack_idle_mark(checkpoint.idle_mark))
            if expired:  # `partition: go` keeps an unused checkpoint, but its sections expire.
                self._submit(checkpoint, Function.EXPIRE_SECTIONS, pack_expired(expired))
        if ends or expired:
            self._watch(checkpoint, RETRY_INTERVAL)
            return
        self.watch_idle(checkpoint)
        self.watch_again(checkpoint)

    def _expired(self, checkpoint: Checkpoint) -> list[tuple[int, bytes]]:
        """Return up to BATCH_MAX expired sections, earliest first."""
        times = checkpoint.expirations
        expired: list[tuple[int, bytes]] = []
        while times and times[0][0] <= self._context.wall_time and len(expired) < BATCH_MAX:
            expiration, key = heapq.heappop(times)
            section = checkpoint.sections.get(key)
            if section is not None and section.expiration == expiration:
                expired.append((expiration, key))
        for entry in expired:  # keep them until the deletion is delivered
            heapq.heappush(times, entry)
        return expired

    def is_coordinator(self, checkpoint: Checkpoint) -> bool:
        """Return True if this is the lowest node with a complete copy of the checkpoint.

        That node sends the checkpoint's expiry operations and answers requests for its data.
        """
        return self._context.nodeid == min(self.aisexec_members - checkpoint.missing_on, default=0)


def _idle_until(checkpoint: Checkpoint) -> float | None:
    duration = 0 if checkpoint.ends_on_last_close else checkpoint.attributes.retention_duration
    if checkpoint.idle_since is None or duration == TIME_END:
        return None
    return checkpoint.idle_since + (REOPEN_WAIT if checkpoint.awaits_programs else duration / 1e9)


def _times(checkpoint: Checkpoint) -> list[tuple[int, bytes]]:
    """Return a heap of the expiration times of the checkpoint's sections."""
    times = [(one.expiration, key) for key, one in checkpoint.sections.items() if one.expiration != TIME_END]
    heapq.heapify(times)
    return times
