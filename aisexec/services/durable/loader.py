"""Loads this node's journal in short slices, so that the node can be a member of the ring meanwhile."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from aisexec.journal.journal import Journal
from aisexec.journal.limits import READ_BYTES, RECORDS_PER_SLICE
from aisexec.journal.recovery import Recovered, Recovery, Value
from aisexec.journal.steps import Files, ReadSegment
from aisexec.services.base.service import Context
from aisexec.services.durable.codec import unpack_record
from aisexec.services.durable.owner import IncompleteError, Owner
from aisexec.services.durable.view_change import View
from aisexec.services.durable.writer import POSITION, RETRY_AFTER, VIEW, Writer
from aisexec.totem.types import LOG_ERR

OWN_KEYS: Final[tuple[bytes, ...]] = VIEW, POSITION

EPOCH_FILE: Final = "durable_epoch"
"""Release 1.6.0 trusts this file to describe the journal. It is emptied, so that a downgrade cannot find a
stale one.
"""


class Record(NamedTuple):
    """What the journal says about itself."""

    view: View | None = None
    position: int = 0
    complete: bool = False


class Loader:
    """Recovers the journal, gives each owner its entries, and then hands the journal to the writer."""

    def __init__(
        self, context: Context, owners: Sequence[Owner], writer: Writer, on_loaded: Callable[[], None]
    ) -> None:
        self._context = context
        self._owners = owners
        self._writer = writer
        self._on_loaded = on_loaded
        self._steps: Iterator[ReadSegment | None] = iter(())
        self.is_loading = False

    def begin(self) -> None:
        """Load a small journal at once, so that the node needs no second ring. May raise StateError."""
        machine = self._context.machine
        files = machine.journal()
        if machine.load(EPOCH_FILE):
            machine.store(EPOCH_FILE, b"")
        self._steps, self.is_loading = self._load(files), True
        at_once = machine.pace.slices_at_start if files.sizes else None
        if at_once is not None and sum(files.sizes.values()) > at_once * READ_BYTES:
            return  # it would not finish
        for step in islice(self._steps, at_once):
            if step is not None:
                files.fill(step)

    def continue_later(self) -> None:
        """Run the next slice after a pause. The daemon has real-time priority, and would starve others."""
        if self.is_loading:
            self._context.call_later(self._context.machine.pace.load_pause, self._advance)

    def _advance(self) -> None:
        if (step := next(self._steps, None)) is not None:
            self._read(step)
        elif self.is_loading:
            self.continue_later()
        else:
            self._on_loaded()

    def _read(self, step: ReadSegment) -> None:
        def on_done(error: str | None) -> None:
            if error is not None and error != self._writer.failure:
                advice = "If that persists, repair the disk and restart the daemon"
                self._context.log(LOG_ERR, f"Cannot load the journal from {error}. Retrying. {advice}")
            self._writer.set_failure(error or "")
            if error is None:
                self.continue_later()
            else:
                self._context.call_later(RETRY_AFTER, lambda: self._read(step))

        self._context.write_journal(lambda: step, on_done)

    def _load(self, files: Files) -> Iterator[ReadSegment | None]:
        found = yield from Recovery(files).steps()
        entries, record = found.entries, self._record_of(found)
        own = {key: bytes(entries[key]) for key in OWN_KEYS if key in entries and record.view is not None}
        keys = [] if found.damage else list(entries)
        is_complete = record.complete
        for owner in self._owners if record.complete else ():
            is_complete &= yield from self._load_owner(owner, entries, keys)
        while entries:  # freeing them all at once would hold up the token
            for _ in range(min(len(entries), 4 * RECORDS_PER_SLICE)):
                entries.popitem()
            yield None
        journal = Journal(self._writer.value_of, found.start)
        for count, key in enumerate(keys, 1):
            if key not in own and self._writer.value_of(key) is None:
                journal.delete(key)
            if count % RECORDS_PER_SLICE == 0:
                yield None
        # Rule MEMBER: until a view has a node as a member, changes are committed without it.
        is_complete &= record.view is not None and self._context.nodeid in record.view.members
        self._writer.take_over(journal, own, record.view, record.position, complete=is_complete)
        self.is_loading = False

    def _record_of(self, found: Recovered) -> Record:
        if found.damage:
            self._log(f"The journal is damaged: {found.damage}")
        if found.damage or VIEW not in found.entries:
            return Record()
        view, position, complete = unpack_record(found.entries[VIEW])
        position = max(position, int.from_bytes(found.entries.get(POSITION, b""), "little"))
        return Record(view, position, complete)

    def _load_owner(
        self, owner: Owner, entries: dict[bytes, Value], keys: list[bytes]
    ) -> Generator[None, None, bool]:
        """Move the entries of an owner to it. Return False if they are incomplete."""
        taken: dict[bytes, Value] = {}
        for first in range(0, len(keys), 4 * RECORDS_PER_SLICE):
            some = keys[first : first + 4 * RECORDS_PER_SLICE]
            taken |= {key: entries.pop(key) for key in some if key.startswith(owner.prefix)}
            yield
        try:
            (yield from owner.load(taken))()
        except IncompleteError as error:
            self._log(f"The journal lacks {error}")
            return False
        return True

    def _log(self, problem: str) -> None:
        self._context.log(LOG_ERR, f"{problem}. Fetching durable state from the other nodes")
