"""What this node's disk has of durable state, and how it gets the rest."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from aisexec.journal.journal import Journal
from aisexec.journal.recovery import recover
from aisexec.journal.steps import Step
from aisexec.services.base import Context
from aisexec.services.durable.agreement import Saved
from aisexec.services.durable.messages import pack_record, unpack_record
from aisexec.services.durable.owner import IncompleteError, Owner
from aisexec.services.durable.succession import View
from aisexec.totem.types import LOG_ERR, LOG_NOTICE
from aisexec_ipc.layout import Buffer

VIEW: Final = b"durable/view"
POSITION: Final = b"durable/position"

RETRY_AFTER: Final = 1.0
"""Seconds after which a disk that took nothing is tried again."""

STEP_BYTES: Final = 1024 * 1024
"""Of what is written to catch up: more waits until some of it is on the disk."""


class Saving:
    """Of one node.  Has `put`, `patch` and `delete` of its journal."""

    def __init__(
        self,
        context: Context,
        owners: Sequence[Owner],
        tell: Callable[[Saved], None],
        disk_changed: Callable[[], None],
    ) -> None:
        """tell: the disk has got so far.  disk_changed: see `failure`."""
        self._context = context
        self._owners = owners
        self._tell = tell
        self._disk_changed = disk_changed
        self._journal: Journal | None = None
        self.view: View | None = None
        """The newest that this node knows."""
        self.whole = False
        """It has all of its state."""
        self.position = 0
        self.failure = ""
        """Why the disk takes nothing."""
        self.writes = False
        """Changes are written as they come."""
        self._own: dict[bytes, bytes] = {}
        self._target: View | None = None
        """The view that is to be on the disk."""
        self._comparing: Iterator[None] | None = None
        self._unfinished = False
        """There are changes of which the journal has not been told all."""
        self._busy = False
        """A step is under way, or about to be asked for."""
        self._marks: deque[tuple[int, Saved]] = deque()
        """What is true when changes up to that number are synced."""
        self._recorded: tuple[View, bool] | None = None
        self.members_know = False
        """Those who have the state have saved the view."""
        self._latest = 0
        """Position of the ring, whatever this node has."""

    def load(self) -> None:
        """What an earlier life has left."""
        stored = self._context.machine.journal()
        if not stored.segments:
            return
        found = recover(stored)
        self._journal = Journal(self._value_of, found.start)
        record = found.entries.get(VIEW)
        if found.damage:
            text = f"The journal of durable state is damaged: {found.damage}. This node takes it from others"
            self._context.log(LOG_ERR, text)
        elif record is not None:
            self.view, self.position, self.whole = unpack_record(record)
            self.position = max(self.position, int.from_bytes(found.entries.get(POSITION, b""), "little"))
            self._own = {key: bytes(value) for key, value in found.entries.items() if key in (VIEW, POSITION)}
        self._load_owners(found.entries if self.whole else {})
        if not found.damage:
            for key in found.entries:
                if self._value_of(key) is None:
                    self._journal.delete(key)

    def _load_owners(self, entries: Mapping[bytes, Buffer]) -> None:
        for owner in self._owners:
            try:
                owner.load({key: value for key, value in entries.items() if key.startswith(owner.prefix)})
            except IncompleteError as error:
                self.whole = False
                text = f"The journal of durable state lacks {error}. This node takes it from others"
                self._context.log(LOG_ERR, text)

    def _value_of(self, key: bytes) -> Buffer | None:
        if key in self._own:
            return self._own[key]
        return next((owner.value_of(key) for owner in self._owners if key.startswith(owner.prefix)), None)

    @property
    def size(self) -> int:
        """Bytes of all that this node keeps."""
        return 0 if self._journal is None else self._journal.bytes_living

    @property
    def is_compared(self) -> bool:
        """The journal has been told of all there is: changes may be told as such."""
        return self.writes and self._comparing is None

    # What services write.

    def put(self, key: bytes, value: Buffer) -> None:
        """See Journal."""
        if self._journal is None:
            self._journal = Journal(self._value_of, recover(self._context.machine.journal()).start)
        self._journal.put(key, value)

    def patch(self, key: bytes, offset: int, data: Buffer) -> None:
        """See Journal."""
        assert self._journal is not None
        self._journal.patch(key, offset, data)

    def delete(self, key: bytes) -> None:
        """See Journal."""
        if self._journal is not None:
            self._journal.delete(key)

    def changed(self, position: int) -> None:
        """They have written a change."""
        self._latest = position
        if self.whole and self.view is self._target:
            self.position = position
        if self.writes:
            self._unfinished = True
            if self._journal is not None and self._journal.batch_is_full:
                self._finish_batch()
                self._journal.end_batch()
            if not self._busy:
                self._pump()

    def _finish_batch(self) -> None:
        """What each change would write anew is written once, behind all that go into one commit."""
        if self._unfinished:
            self._unfinished = False
            for owner in self._owners:
                owner.finish_batch()
            self._put_own(POSITION, self._latest.to_bytes(8, "little"))
            if self._recorded is not None and self._recorded[0] is self._target:
                self._mark()

    def _put_own(self, key: bytes, value: bytes) -> None:
        self._own[key] = value
        self.put(key, value)

    # What is to be there.

    def stop(self) -> None:
        """The ring breaks: what comes now may not stay."""
        self._finish_batch()
        self.writes = False
        self._target, self._comparing = None, None
        self._marks.clear()

    def begin(self, view: View, position: int) -> None:
        """There is a new view, after so many changes."""
        self._finish_batch()
        self._target, self._recorded = view, None
        self.members_know = False
        self._latest = position
        if self._context.nodeid not in view.members:
            self.whole = False
        self.go_on()

    def replaced(self, position: int) -> None:
        """What this node has makes room for a state with so many changes."""
        self.whole, self.position = False, position

    def members_have_saved(self) -> None:
        """Those who have the state know the view.  Only now may others forget what was before it."""
        self.members_know = True
        self.go_on()

    def go_on(self) -> None:
        """As far as possible now."""
        view = self._target
        if view is None or (self._recorded is not None and self._recorded == (view, True)):
            return
        if self._context.nodeid not in view.members:
            if not self.members_know:
                return
            if self._recorded is None:
                self.view, self.position = view, self._latest
                self._record(view, whole=False)
        if all(owner.whole for owner in self._owners):
            self._catch_up(view)
        elif self._context.nodeid in view.members:
            return  # until it has got what others had from the end of the last ring, it stands as it stood
        self._pump()

    def _catch_up(self, view: View) -> None:
        if not self.writes:
            self.writes, self._comparing = True, self._compare()
        is_member = self._context.nodeid in view.members
        for _ in self._comparing or ():
            if not is_member and self._journal is not None and self._journal.bytes_waiting > STEP_BYTES:
                return
        self._comparing = None
        self.view, self.whole, self.position = view, self.whole or is_member, self._latest
        self._record(view, whole=True)

    def _compare(self) -> Iterator[None]:
        for owner in self._owners:
            yield from owner.compare()

    def _record(self, view: View, *, whole: bool) -> None:
        self._recorded = view, whole
        self._put_own(VIEW, pack_record(view, self.position, whole=whole))
        self._mark()

    def _mark(self) -> None:
        assert self._journal is not None
        assert self._recorded is not None
        view, whole = self._recorded
        self._marks.append((self._journal.mark, tuple.__new__(Saved, (view.number, self.position, whole))))

    # The disk.

    def _pump(self) -> None:
        if not self._busy:
            self._busy = True
            self._context.write_journal(self._next_step, self._done)

    def _next_step(self) -> Step | None:
        """Until the next view is recorded, what services have may be more than they have told, or less."""
        self._finish_batch()
        is_told = self._target is not None and self._recorded is not None
        step = self._journal.take() if is_told and self._journal is not None else None
        self._busy = step is not None
        return step

    def _done(self, error: str | None) -> None:
        journal = self._journal
        assert journal is not None
        journal.done(error)
        self._busy = False
        if self.failure != journal.failure:
            self._disk_is(journal.failure)
        if self.failure:
            self._context.call_later(RETRY_AFTER, self._retry)
            return
        saved: Saved | None = None
        while self._marks and self._marks[0][0] <= journal.synced:
            saved = self._marks.popleft()[1]
        if self._comparing is not None:
            self.go_on()
        self._pump()
        if saved is not None:
            self._tell(saved)

    def _disk_is(self, failure: str) -> None:
        if not failure:
            self._context.log(LOG_NOTICE, "The disk of this node takes durable changes again")
        elif not self.failure:
            text = f"Durable changes wait, as the disk of this node takes nothing: {failure}"
            self._context.log(LOG_ERR, text)
        self.failure = failure
        self._disk_changed()

    def _retry(self) -> None:
        assert self._journal is not None
        self._journal.retry()
        self._pump()
