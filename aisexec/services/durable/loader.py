"""Loads this node's journal in short slices, so that the node can be a member of the ring meanwhile.

A running node loads it again if its source has gone in the middle of a copy. Its memory then has parts of two
states, and only the journal has a complete one.

Until the journal is loaded, a new client of checkpoints or queues gets TRY_AGAIN even for data that is not
durable. While a node copies the state, heavy writers are slowed down, so that the copy can finish.

Of the folders `journal/damaged-N`, a node keeps the two oldest and the newest.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, TypeAlias

from aisexec.journal.journal import Journal, Start
from aisexec.journal.limits import READ_BYTES, RECORDS_PER_SLICE
from aisexec.journal.records import FormatError
from aisexec.journal.recovery import Recovered, Recovery, Value
from aisexec.journal.steps import KeepReason, ReadSegment
from aisexec.services.base.service import Context
from aisexec.services.durable.codec import pack_record, unpack_origin, unpack_record
from aisexec.services.durable.owner import IncompleteError, Install, Loading, Owner
from aisexec.services.durable.states import NO_STATE, StateVersion
from aisexec.services.durable.writer import OWN_KEYS, POSITION, RETRY_AFTER, STATE, VIEW, Record, Writer
from aisexec.totem.types import LOG_ERR, LOG_WARNING

DAMAGE_ADVICE: Final = "Check the disk. This node copies the state from another node, if one has it"

CLEANED_PER_STEP: Final = 256
"""After a reload, unused entries are deleted in steps like those of `Owner.compare`."""

Steps: TypeAlias = Iterator[ReadSegment | None]

EPOCH_FILE: Final = "durable_epoch"
"""Release 1.6.0 trusts this file to describe the journal. It is emptied, so that a downgrade cannot find a
stale one.
"""


def record_of(entries: Mapping[bytes, Value]) -> Record:
    """Return what a journal's entries say about it. Releases before 1.7.0 write no STATE."""
    if VIEW not in entries:
        return Record()
    last = int.from_bytes(entries.get(POSITION, b""), "little")
    view, position, complete = unpack_record(entries[VIEW])
    record = Record(view, max(position, last), complete, origin=unpack_origin(entries[VIEW]))
    if not complete and STATE not in entries:
        return record
    view, position, _ = unpack_record(entries[VIEW if complete else STATE])
    return record._replace(state=StateVersion(view.number, max(position, last)))


class Loader:
    """Recovers the journal, gives each owner its entries, and then hands the journal to the writer."""

    def __init__(
        self, context: Context, owners: Sequence[Owner], writer: Writer, on_loaded: Callable[[], None]
    ) -> None:
        self._context = context
        self._owners = owners
        self._writer = writer
        self._on_loaded = on_loaded
        self._steps: Steps | None = None
        """The work that is in progress."""
        self.is_loading = False
        """True from the daemon's start until the owners have their state."""
        self.found_damage = False
        """True if the journal was damaged at the daemon's start. It stays so until a view is recorded."""
        self._reloaded: Install | None = None
        """The result of `reload`, until the next sync."""

    def begin(self) -> None:
        """Load a small journal at once, so that the node needs no second ring. May raise StateError."""
        machine = self._context.machine
        files = machine.journal()
        if machine.load(EPOCH_FILE):
            machine.store(EPOCH_FILE, b"")
        self._steps = self._load(Recovery(files.sizes, files.salt))
        self.is_loading = True
        at_once = machine.pace.slices_at_start if files.sizes else None
        if at_once is not None and sum(files.sizes.values()) > at_once * READ_BYTES:
            return  # it would not finish
        for step in islice(self._steps, at_once):
            if step is not None:
                files.fill(step)

    def reload(self) -> None:
        """Begin to load the journal again, beside the present state, unless that has been begun.

        A complete state in memory stays if it is as new as the disk's. A slow disk may lack its last changes.
        """
        if self._steps is not None or self._reloaded is not None:
            return
        states = self._writer.states
        if states.in_memory >= states.on_disk > NO_STATE:
            self._reloaded = lambda: None
            self._on_loaded()
        else:
            self._steps = self._reload()
            self.continue_later()

    @property
    def has_reloaded(self) -> bool:
        """True if `end_reload` has a result to apply."""
        return self._reloaded is not None

    def end_reload(self, *, applies: bool) -> None:
        """Apply or discard the result of `reload`. A reload that has not finished is abandoned."""
        if not self.is_loading:
            install = self._reloaded
            self._reloaded = None
            self._steps = None
            if applies and install is not None:
                install()

    def continue_later(self) -> None:
        """Run the next slice after a pause. The daemon has real-time priority, and would starve others."""
        if (steps := self._steps) is not None:
            self._context.call_later(self._context.machine.pace.load_pause, lambda: self._advance(steps))

    def _advance(self, steps: Steps) -> None:
        if steps is not self._steps:
            return  # this reload has been abandoned
        if (step := next(steps, None)) is not None:
            self._read(steps, step)
        elif steps is self._steps:  # the last slice clears `_steps`
            self.continue_later()
        else:
            self._on_loaded()

    def _read(self, steps: Steps, step: ReadSegment) -> None:
        def on_done(error: str | None) -> None:
            if steps is not self._steps:
                return
            if not self.is_loading:  # a ring waits for a reload, so an error ends it, as damage does
                step.error = error or step.error
                self.continue_later()
                return
            if error is not None and error != self._writer.failure:
                advice = "If that persists, repair the disk and restart the daemon"
                self._context.log(LOG_ERR, f"Cannot load the journal from {error}. Retrying. {advice}")
            self._writer.set_failure(error or "")
            if error is None:
                self.continue_later()
            else:
                self._context.call_later(RETRY_AFTER, lambda: self._read(steps, step))

        self._writer.read(step, on_done)

    def _load(self, recovery: Recovery) -> Steps:
        found = yield from recovery.steps()
        keys = [] if found.damage else list(found.entries)
        record, own, installs = yield from self._convert(found, keys)
        for install in installs:
            install()
            yield None
        journal = Journal(self._writer.value_of, found.start)
        if found.damage:
            self.found_damage = True
            self._keep_damaged(journal)
        elif record.state == NO_STATE and any(key not in OWN_KEYS for key in keys):
            folder = journal.keep_files(KeepReason.INCOMPLETE)
            self._context.log(
                LOG_WARNING,
                "The journal has no complete state, because an earlier release was interrupted during a copy."
                f" Its files are kept in journal/{folder} before it changes."
                " Delete that folder once the cluster has its data",
            )
        yield from self._clean(journal, keys, RECORDS_PER_SLICE)
        self._writer.take_over(journal, own, record)
        self.is_loading = False
        self._steps = None

    def _reload(self) -> Steps:
        while (old := self._writer.idle_journal) is None:
            yield None
        try:
            found = yield from Recovery(*old.recovery_arguments).steps()
        except FormatError as error:
            found = Recovered({}, str(error), Start())
        keys = list(found.entries)
        record, own, installs = yield from self._convert(found, keys)
        if found.damage:
            self._keep_damaged(old)

        def install_all() -> None:
            for install in installs:
                install()
            journal = Journal(self._writer.value_of, found.start)
            self._writer.take_over(journal, own, record, self._clean(journal, keys, CLEANED_PER_STEP))

        self._reloaded = self._writer.forget_disk_state if record.state == NO_STATE else install_all
        self._steps = None

    def _keep_damaged(self, journal: Journal) -> None:
        self._context.log(
            LOG_WARNING,
            f"The damaged files are kept in journal/{journal.keep_files(KeepReason.DAMAGED)}-N before the"
            " journal changes. Delete that folder once the cluster has its data",
        )

    def _convert(
        self, found: Recovered, keys: list[bytes]
    ) -> Generator[None, None, tuple[Record, dict[bytes, bytes], list[Install]]]:
        """Empty the entries. Return the journal's record, the writer's entries, and the owners' states."""
        if found.damage:
            self._log(f"The journal is damaged: {found.damage}. {DAMAGE_ADVICE}")
        entries = found.entries
        record = Record() if found.damage else record_of(entries)
        own = {key: bytes(entries[key]) for key in OWN_KEYS if key in entries and record.view is not None}
        owners = self._owners if record.state != NO_STATE else ()  # an incomplete state is not loaded
        installs: list[Install] = []
        for owner in owners:
            try:
                installs.append((yield from _load_owner(owner, entries, keys)))
            except IncompleteError as error:
                self._log(f"The journal lacks {error}. {DAMAGE_ADVICE}")
                record = record._replace(complete=False, state=NO_STATE)
        if record.complete:
            own[STATE] = own[VIEW]
        elif record.view is not None and record.state == NO_STATE:
            own = {VIEW: pack_record(record.view, record.position, complete=False, origin=record.origin)}
        while entries:  # freeing them all at once would hold up the token
            for _ in range(min(len(entries), 4 * RECORDS_PER_SLICE)):
                entries.popitem()
            yield
        return record, own, installs

    def _clean(self, journal: Journal, keys: list[bytes], at_once: int) -> Iterator[None]:
        """Delete the entries that no owner has taken. Together, these deletions do not change the state."""
        for count, key in enumerate(keys, 1):
            if key not in OWN_KEYS and self._writer.value_of(key) is None:
                journal.delete(key)
            if count % at_once == 0:
                yield

    def _log(self, problem: str) -> None:
        if self.is_loading:
            self._context.log(LOG_ERR, f"{problem}. Fetching durable state from the other nodes")
        else:
            advice = "Before `aisctl state go-on`, copy the journal, check the disk and restart the daemon"
            self._context.log(LOG_ERR, f"{problem}. It had the newest complete state. {advice}")


def _load_owner(owner: Owner, entries: dict[bytes, Value], keys: list[bytes]) -> Loading:
    """Move the entries of an owner to it."""
    taken: dict[bytes, Value] = {}
    for first in range(0, len(keys), 4 * RECORDS_PER_SLICE):
        batch = keys[first : first + 4 * RECORDS_PER_SLICE]
        taken |= {key: entries.pop(key) for key in batch if key.startswith(owner.prefix)}
        yield
    return (yield from owner.load(taken))
