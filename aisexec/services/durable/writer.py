"""Writes views and durable changes to this node's journal, and reports the disk's progress."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from aisexec.journal.journal import Journal
from aisexec.journal.steps import DropSegments, Step
from aisexec.services.base.machine import Writes
from aisexec.services.base.service import Context
from aisexec.services.durable.codec import pack_record
from aisexec.services.durable.messages import DiskProgress
from aisexec.services.durable.owner import Owner
from aisexec.services.durable.view_change import View
from aisexec_ipc.layout import Buffer

VIEW: Final = b"durable/view"
POSITION: Final = b"durable/position"

RETRY_AFTER: Final = 1.0
"""Seconds between attempts to write to a failing disk."""

STEP_BYTES: Final = 1024 * 1024
"""While a node catches up, it pauses when this many bytes are waiting for the disk."""


class Writer:
    """The journal writer of one node. Owners write through its `put`, `patch` and `delete`."""

    def __init__(
        self,
        context: Context,
        owners: Sequence[Owner],
        on_progress: Callable[[DiskProgress], None],
        on_disk_changed: Callable[[], None],
    ) -> None:
        """`on_progress` is called when more is on disk, and `on_disk_changed` when `failure` changes."""
        self._context = context
        self._owners = owners
        self._on_progress = on_progress
        self._on_disk_changed = on_disk_changed
        self._journal: Journal | None = None
        """None until the journal has been loaded."""
        self.view: View | None = None
        """The newest view that this node has recorded."""
        self.complete = False
        """True if this node has all the state of that view."""
        self.position = 0
        self.failure = ""
        """The current write error, or empty if the disk works."""
        self.writes = False
        """True while changes are written as they are applied. False from a ring change until catching up
        starts.
        """
        self._own_entries: dict[bytes, bytes] = {}
        self._target: View | None = None
        """The ring's current view, which is to be recorded. None during a ring change."""
        self._comparing: Iterator[None] | None = None
        self._unfinished = False
        """True if changes have been applied since the owners last finished a batch."""
        self._busy = False
        """True while a disk step is in flight or has been requested."""
        self._steps_ended = 0
        self._only_drops = False
        """True if the step in flight only deletes files. That also works on a full disk."""
        self._progress_queue: deque[tuple[int, DiskProgress]] = deque()
        """Pairs of a journal LSN and the progress to report once that LSN is synced."""
        self._recorded: tuple[View, bool] | None = None
        self.members_recorded = False
        """True once the members of the target view have recorded it."""
        self._latest = 0
        """The ring's position, which is ahead of `position` while this node catches up."""

    def take_over(
        self, journal: Journal, own: dict[bytes, bytes], view: View | None, position: int, *, complete: bool
    ) -> None:
        """Continue a journal that has been loaded. `own` has its VIEW and POSITION."""
        self._journal, self._own_entries = journal, own
        self.view, self.position, self.complete = view, position, complete

    def set_failure(self, failure: str) -> None:
        """Note the disk's current error, which is empty if the disk works."""
        if failure != self.failure:
            self.failure = failure
            self._on_disk_changed()

    def value_of(self, key: bytes) -> Buffer | None:
        """Return what was last written under a key."""
        if key in self._own_entries:
            return self._own_entries[key]
        for owner in self._owners:
            if key.startswith(owner.prefix):
                return owner.value_of(key)
        return None

    @property
    def size(self) -> int:
        """Size of this node's live durable data in bytes."""
        return 0 if self._journal is None else self._journal.live_bytes

    @property
    def bytes_waiting(self) -> int:
        """Size of the writes that have not been handed to the disk yet."""
        return 0 if self._journal is None else self._journal.bytes_waiting

    @property
    def is_behind(self) -> bool:
        """True while a disk step is in flight and progress remains to be reported."""
        return self._busy and bool(self._progress_queue)

    @property
    def disk_writes(self) -> Writes:
        """The progress of the disk steps."""
        return Writes(self._steps_ended, self._busy, self.failure.rpartition(": ")[2])

    @property
    def is_compared(self) -> bool:
        """True if the journal has caught up with the owners, so that a change may be written as a patch."""
        return self.writes and self._comparing is None

    # Writes of the owners.

    def put(self, key: bytes, value: Buffer) -> None:
        """Write a whole value."""
        assert self._journal is not None
        self._journal.put(key, value)

    def patch(self, key: bytes, offset: int, data: Buffer) -> None:
        """Write part of a value."""
        assert self._journal is not None
        self._journal.patch(key, offset, data)

    def delete(self, key: bytes) -> None:
        """Delete a key."""
        if self._journal is not None:
            self._journal.delete(key)

    def flush(self) -> None:
        """Schedule a commit of writes that belong to no change."""
        self._pump()

    def changed(self, position: int) -> None:
        """Note that an owner has written the change at `position`, and schedule a commit."""
        self._latest = position
        if self.complete and self.view is self._target:
            self.position = position
        if self.writes:
            self._unfinished = True
            if self._journal is not None and self._journal.batch_is_full:
                self._finish_batch()
                self._journal.end_batch()
            if not self._busy:
                self._pump()

    def _finish_batch(self) -> None:
        """Write the entries that every change would rewrite, such as the position, once per commit."""
        if self._unfinished:
            self._unfinished = False
            for owner in self._owners:
                owner.finish_batch()
            self._put_own(POSITION, self._latest.to_bytes(8, "little"))
            if self._recorded is not None and self._recorded[0] is self._target:
                self._queue_progress()

    def _put_own(self, key: bytes, value: bytes) -> None:
        self._own_entries[key] = value
        self.put(key, value)

    # Views.

    def stop(self) -> None:
        """Pause writing at a ring change, because later changes may be rolled back."""
        self._finish_batch()
        self.writes = False
        self._target, self._comparing = None, None
        self._progress_queue.clear()

    def begin(self, view: View, position: int) -> None:
        """Start recording a new view that begins at `position`."""
        self._finish_batch()
        self._target, self._recorded = view, None
        self.members_recorded = False
        self._latest = position
        if self._context.nodeid not in view.members:
            self.complete = False
        self.advance()

    def replaced(self, position: int) -> None:
        """Mark this node's state as incomplete: state that has reached `position` is replacing it."""
        self.complete, self.position = False, position

    def on_members_recorded(self) -> None:
        """Note that the members have recorded the view. Only now may a non-member overwrite its older state.
        """
        self.members_recorded = True
        self.advance()

    def advance(self) -> None:
        """Record the target view and catch up, as far as is possible now."""
        view = self._target
        if view is None or (self._recorded is not None and self._recorded == (view, True)):
            return
        if self._context.nodeid not in view.members:
            if not self.members_recorded:
                return
            if self._recorded is None:
                self.view, self.position = view, self._latest
                self._record(view, complete=False)
        if all(owner.is_complete for owner in self._owners):
            self._catch_up(view)
        elif self._context.nodeid in view.members:
            return  # keep the old record until the last changes of the previous ring have arrived
        self._pump()

    def _catch_up(self, view: View) -> None:
        if not self.writes:
            self.writes, self._comparing = True, self._compare()
        is_member = self._context.nodeid in view.members
        for _ in self._comparing or ():
            if not is_member and self.bytes_waiting > STEP_BYTES:
                return
        self._comparing = None
        self.view, self.complete, self.position = view, self.complete or is_member, self._latest
        self._record(view, complete=True)

    def _compare(self) -> Iterator[None]:
        for owner in self._owners:
            yield from owner.compare()

    def _record(self, view: View, *, complete: bool) -> None:
        self._recorded = view, complete
        self._put_own(VIEW, pack_record(view, self.position, complete=complete))
        self._queue_progress()

    def _queue_progress(self) -> None:
        assert self._journal is not None
        assert self._recorded is not None
        view, complete = self._recorded
        progress = tuple.__new__(DiskProgress, (view.number, self.position, complete))
        self._progress_queue.append((self._journal.lsn, progress))

    # Disk steps.

    def _pump(self) -> None:
        if not self._busy:
            self._busy = True
            self._context.write_journal(self._next_step, self._on_step_done)

    def _next_step(self) -> Step | None:
        """Return the next disk step. There is none before the view is recorded, as owners may differ from the
        journal until then.
        """
        self._finish_batch()
        is_consistent = self._target is not None and self._recorded is not None
        step = self._journal.take() if is_consistent and self._journal is not None else None
        self._busy, self._only_drops = step is not None, isinstance(step, DropSegments)
        return step

    def _on_step_done(self, error: str | None) -> None:
        journal = self._journal
        assert journal is not None
        journal.done(error)
        self._busy = False
        self._steps_ended += 1
        if not self._only_drops:
            self.set_failure(journal.failure)
        if journal.failure:
            self._context.call_later(RETRY_AFTER, self._retry)
            return
        saved: DiskProgress | None = None
        while self._progress_queue and self._progress_queue[0][0] <= journal.synced:
            saved = self._progress_queue.popleft()[1]
        if self._comparing is not None:
            self.advance()
        self._pump()
        if saved is not None:
            self._on_progress(saved)

    def _retry(self) -> None:
        assert self._journal is not None
        self._journal.retry()
        self._pump()
