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
from aisexec.services.durable.view_change import EPOCH_RINGS, View, ViewNumber
from aisexec.services.durable.writer import POSITION, RETRY_AFTER, VIEW, Writer
from aisexec.totem.types import LOG_ERR

EPOCH_DIGITS_MAX: Final = 20
OWN_KEYS: Final[tuple[bytes, ...]] = VIEW, POSITION

EPOCH_FILE: Final = "durable_epoch"
"""Holds the epoch of this node's last view in decimal, so that it is known before the journal has been read.

The file is empty or missing if that view's ring had a member of release 1.5.0, which would wait for a loading
member. The node then loads its whole journal before it joins.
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
        self._epoch: int | None = None
        self._is_reading = False
        """True until the first owner gets its entries."""
        self.outdated_by: ViewNumber | None = None
        """A view that was committed without this node. The owners that merge are then not loaded."""

    def begin(self) -> None:
        """Load a small journal at once, so that the node needs no second ring. May raise StateError."""
        machine = self._context.machine
        files, epoch = machine.journal(), machine.load(EPOCH_FILE).strip()
        self._epoch = int(epoch) if epoch.isdigit() and len(epoch) < EPOCH_DIGITS_MAX else None
        self._steps, self.is_loading, self._is_reading = self._load(files), True, True
        at_once = machine.pace.slices_at_start if files.sizes and self._epoch is not None else None
        if at_once is not None and sum(files.sizes.values()) > at_once * READ_BYTES:
            return  # it would not finish
        for step in islice(self._steps, at_once):
            if step is not None:
                files.fill(step)

    def on_view(self, number: ViewNumber, *, has_previous_release: bool) -> None:
        """Keep EPOCH_FILE up to date with a view in which this node takes part."""
        epoch = None if has_previous_release else number.ring_seq // EPOCH_RINGS
        if epoch != self._epoch:
            self._epoch = epoch
            self._context.machine.store(EPOCH_FILE, b"" if epoch is None else b"%d\n" % epoch)

    def continue_later(self) -> None:
        """Run the next slice after a pause. The daemon has real-time priority, and would starve others."""
        if self.is_loading:
            self._context.call_later(self._context.machine.pace.load_pause, self._advance)

    def skip_merged_owners(self, committed: ViewNumber) -> bool:
        """Let the owners that merge take their state from the other nodes. Return False if they may not.

        They may not once they are being loaded, or if an operator has given up the nodes of that view.
        """
        is_newer = committed.ring_seq // EPOCH_RINGS >= (self._epoch or 0)
        if self._is_reading and is_newer and self.outdated_by is None:
            self.outdated_by = committed
        return self.outdated_by is not None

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
        found = yield from self._recover(files)
        entries, record = found.entries, self._record_of(found)
        own = {key: bytes(entries[key]) for key in OWN_KEYS if key in entries and record.view is not None}
        keys = [] if found.damage else list(entries)
        is_complete = record.complete and self.outdated_by is None
        for owner in self._owners if record.complete else ():
            if not (owner.merges and self.outdated_by is not None):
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

    def _recover(self, files: Files) -> Generator[ReadSegment | None, None, Recovered]:
        recovery = Recovery(files)
        steps, has_dropped = recovery.steps(), False
        while True:
            if self.outdated_by is not None and not has_dropped:
                has_dropped = True
                yield from recovery.drop_values(tuple(one.prefix for one in self._owners if one.merges))
            try:
                step = next(steps)
            except StopIteration as end:
                self._is_reading = False
                found: Recovered = end.value
                return found
            yield step

    def _record_of(self, found: Recovered) -> Record:
        if found.damage:
            self._log(f"The journal is damaged: {found.damage}")
        if found.damage or VIEW not in found.entries:
            return Record()
        view, position, complete = unpack_record(found.entries[VIEW])
        if self.outdated_by is not None and view.number > self.outdated_by:
            # A power cut has taken back the write of EPOCH_FILE.
            self._log("Nodes that `aisctl state go-on` had given up have resumed without this node")
            return Record()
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
            yield from owner.load(taken)
        except IncompleteError as error:
            self._log(f"The journal lacks {error}")
            return False
        return True

    def _log(self, problem: str) -> None:
        self._context.log(LOG_ERR, f"{problem}. Fetching durable state from the other nodes")
