"""Durable checkpoints: what outlives a power cut, and who waits until it does (aisexec.services.durable)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import ClassVar, Final, NamedTuple

from aisexec.services.base import Context
from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.ckpt.outbox import Outbox, Undecided
from aisexec.services.ckpt.records import (
    PREFIX,
    head_key,
    load_checkpoints,
    pack_section,
    pack_whole_head,
    parse_key,
    patches,
    section_key,
    touched,
)
from aisexec.services.ckpt.registry import Registry
from aisexec.services.ckpt.state import Checkpoint
from aisexec.services.durable.engine import Durable
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer

UNDECIDED: Final = 2**63
"""Position of a change that may not stay."""

NOTHING: Final = (0, -1)
"""No section has this revision and expiration."""

PART: Final = 4
"""A change of less than a fourth of a section is written alone."""

COMPARED_AT_ONCE: Final = 256
"""Sections between two looks at how much the disk has to write."""


class Waiting(NamedTuple):
    """An answer that is given when a change is there for good."""

    position: int
    one: Undecided
    error: CsError


def is_on_its_way(checkpoint: Checkpoint | None) -> bool:
    """Then it cannot become durable: a node that lacks it has said that its disk has all there is."""
    return checkpoint is not None and not checkpoint.durable and bool(checkpoint.lacking)


class Keeping:
    """Of one node.  Owner of durable state."""

    prefix: ClassVar[bytes] = PREFIX

    def __init__(
        self, context: Context, registry: Registry, outbox: Outbox, service: Durable,
        answer: Callable[[Undecided, CsError], None], retry: Callable[[list[int]], None],
    ) -> None:  # fmt: skip
        """answer: tell the program.  retry: serve these clients again, who wait to read."""
        self._context = context
        self._registry = registry
        self._outbox = outbox
        self._service = service
        self._answer = answer
        self._retry = retry
        self._written: dict[CheckpointId, dict[bytes, tuple[int, int]]] = {}
        """What the journal has: revisions and expirations of sections."""
        self._heads: dict[CheckpointId, bytes] = {}
        self._changed: dict[CheckpointId, Checkpoint] = {}
        """Those whose heads it gets at the end of the batch."""
        self._packed: tuple[tuple[bytes, int, int], bytes] = (b"", 0, 0), b""
        """The last value that a journal has asked for: of a long one it asks for part after part."""
        self._waiting: deque[Waiting] = deque()
        self._readers: deque[tuple[int, int]] = deque()
        """Position, client."""
        self._went_on = False
        """In this life, so that what is here was the newest state once."""
        registry.goes_on, registry.ended = lambda: service.goes_on, self.removed
        service.join(self)

    # What programs may do.

    def is_durable(self, name: bytes) -> bool:
        """By the configuration."""
        patterns = self._context.map.text("ckpt.durable").replace(",", " ").split()
        shown = name.decode("utf-8", "surrogateescape")
        return any(fnmatchcase(shown, pattern) for pattern in patterns)

    @property
    def speaks(self) -> bool:
        """When nodes meet, the state that this one has counts, or nobody's does."""
        return self._service.is_source

    def drop_unless_it_counts(self) -> None:
        """Those whose state counts have nothing durable."""
        if not self.speaks:
            for one in self._registry.table:
                if one.durable:
                    self._registry.table.remove(one)
            self._registry.count()
            self._outbox.decide({one.id: one.version for one in self._registry.table})

    def complete(self) -> None:
        """One that was on its way is here."""
        self._service.progress()

    @property
    def goes_on(self) -> bool:
        """At this place in the order of messages, changes count."""
        return self._service.goes_on

    def may_open(self, name: bytes) -> bool:
        """Now?"""
        known = self._registry.table.named(name)
        if self._service.goes_on and self._service.takes_changes:
            return not is_on_its_way(known)
        self._service.want()
        return known is not None and known.durable and self._went_on

    def may_change(self) -> bool:
        """Programs of this node, now?"""
        return self._service.takes_changes

    def may_read(self) -> bool:
        """What is here was the state of all once."""
        return self._went_on

    def waits(self, checkpoint: Checkpoint, client: int) -> bool:
        """What the client would read could yet be lost: then it is served later.

        While durable state does not go on, what is here may be a change that nobody has been told of.
        """
        changed_at = checkpoint.changed_at if self._service.goes_on else UNDECIDED
        if changed_at <= self._service.stored:
            return False
        self._readers.append((changed_at, client))
        return True

    # Changes, in the total order.

    def carried_out(
        self, checkpoint: Checkpoint, function: int, message: bytes, error: CsError, detail: int | bytes
    ) -> None:
        """An operation on sections.  It counts also if it has changed nothing: not all nodes know that."""
        if self._outbox.transitional:
            checkpoint.changed_at = UNDECIDED
            return
        if self._service.journal is not None and error is CsError.OK:
            for key, offset, size in touched(function, message, detail):
                self._write_part(checkpoint, key, offset, size)
            self._changed[checkpoint.id] = checkpoint
        self._count(checkpoint)

    def overwritten(self, checkpoint: Checkpoint, key: bytes) -> None:
        """As `carried_out`, of a section that has other data now, in a ring that does not break."""
        if self._service.journal is not None:
            self._write_section(checkpoint, key)
            self._changed[checkpoint.id] = checkpoint
        checkpoint.changed_at = self._service.changed()

    def changed(self, checkpoint: Checkpoint) -> None:
        """Something of its head, or it is on its way here and others have changed it."""
        if self._outbox.transitional:
            checkpoint.changed_at = UNDECIDED
            return
        if self._service.journal is not None:
            self._changed[checkpoint.id] = checkpoint
        self._count(checkpoint)

    def _count(self, checkpoint: Checkpoint) -> None:
        checkpoint.changed_at = self._service.changed()

    def add(self, checkpoint: Checkpoint) -> None:
        """It is durable from now on."""
        checkpoint.durable = True
        if self._service.journal is not None and not self._outbox.transitional:
            for _ in self._compare(checkpoint):
                pass
        self.changed(checkpoint)

    def removed(self, checkpoint: Checkpoint) -> None:
        """It has ended: perhaps in `went_on`, before the checkpoints of a new ring count their changes."""
        if self._service.journal is not None and self._service.goes_on:
            self._forget(checkpoint.id)
        if not self._outbox.transitional and self._service.goes_on:
            self._count(checkpoint)

    # Answers.

    def wait(self, one: Undecided, error: CsError = CsError.OK) -> None:
        """Answer when all that has been done is there for good."""
        position = self._service.position if self._service.goes_on else UNDECIDED
        if position <= self._service.stored:
            self._answer(one, error)
        else:
            self._waiting.append(Waiting(position, one, error))

    def stored(self) -> None:
        """See Owner."""
        stored, waiting = self._service.stored, self._waiting
        while waiting and waiting[0].position <= stored:
            _, one, error = waiting.popleft()
            self._answer(one, error)
        readers = []
        while self._readers and self._readers[0][0] <= stored:
            readers.append(self._readers.popleft()[1])
        if readers:
            self._retry(readers)

    def stop(self) -> None:
        """The ring breaks: the nodes have to agree on what stays."""
        waiting, self._waiting = self._waiting, deque()
        self._readers.clear()  # all are served again behind the synchronisation
        for _, one, error in waiting:
            if error is CsError.OK:
                self._outbox.undecided.append(one)
            else:
                self._answer(one, error)

    # Owner.

    @property
    def wants(self) -> bool:
        """See Owner."""
        return bool(self._context.map.text("ckpt.durable")) or any(c.durable for c in self._registry.table)

    @property
    def whole(self) -> bool:
        """See Owner."""
        return all(one.incoming is None for one in self._registry.table if one.durable)

    def load(self, entries: Mapping[bytes, Buffer]) -> None:
        """See Owner."""
        for checkpoint in load_checkpoints(entries, self._context.now):
            self._registry.table.add(checkpoint)
            self._heads[checkpoint.id] = pack_whole_head(checkpoint)
            self._written[checkpoint.id] = {
                key: (section.revision, section.expiration) for key, section in checkpoint.sections.items()
            }
        self._registry.count()

    def value_of(self, key: bytes) -> Buffer | None:
        """See Owner."""
        ident, section = parse_key(key)
        checkpoint = self._registry.table.get(ident)
        if section is None:
            return self._heads.get(ident)
        if section not in self._written.get(ident, ()):
            return None
        now = None if checkpoint is None else checkpoint.sections.get(section)
        if now is not None and now.data is not None:
            state = key, now.revision, now.expiration
            if self._packed[0] != state:
                self._packed = state, pack_section(now)
            return self._packed[1]
        # It is about to be deleted, or on its way here: what is there is good for nothing.
        self._written[ident][section] = NOTHING
        return b""

    def finish_batch(self) -> None:
        """See Owner."""
        for checkpoint in self._changed.values():
            self._write_head(checkpoint)
        self._changed.clear()

    def waited(self, since: float) -> None:
        """See Owner."""
        for checkpoint in self._registry.table:
            if checkpoint.durable and checkpoint.idle_since is not None:
                checkpoint.idle_since += self._context.now - max(since, checkpoint.idle_since)

    def went_on(self) -> None:
        """See Owner."""
        self._went_on = True
        position = self._service.position
        for checkpoint in self._registry.table:
            if checkpoint.durable:
                checkpoint.changed_at = position
                self._registry.settle(checkpoint, position, self._context.now)
        self._waiting = deque(
            entry._replace(position=position) if entry.position == UNDECIDED else entry
            for entry in self._waiting
        )
        self._readers = deque((min(at, position), client) for at, client in self._readers)

    def compare(self) -> Iterator[None]:
        """See Owner."""
        for ident in list(self._written.keys() | self._heads.keys()):
            checkpoint = self._registry.table.get(ident)
            if checkpoint is None or not checkpoint.durable:
                self._forget(ident)
                yield
        for checkpoint in self._registry.table:
            if checkpoint.durable:
                yield from self._compare(checkpoint)

    def _compare(self, checkpoint: Checkpoint) -> Iterator[None]:
        written = self._written.setdefault(checkpoint.id, {})
        for number, key in enumerate([*checkpoint.sections, *written]):
            section = checkpoint.sections.get(key)
            if section is None or written.get(key) != (section.revision, section.expiration):
                self._write_section(checkpoint, key)
            if number % COMPARED_AT_ONCE == COMPARED_AT_ONCE - 1:
                yield
        self._write_head(checkpoint)
        yield

    # The journal.

    def _write_part(self, checkpoint: Checkpoint, key: bytes, offset: int, size: int) -> None:
        journal, written = self._service.journal, self._written.setdefault(checkpoint.id, {})
        assert journal is not None
        section = checkpoint.sections.get(key)
        known = journal.is_compared and written.get(key, NOTHING) != NOTHING
        if section is None or not known or size * PART > section.size:
            self._write_section(checkpoint, key)
            return
        written[key] = section.revision, section.expiration
        for at, data in patches(section, offset, size):
            journal.patch(section_key(checkpoint.id, key), at, data)

    def _write_section(self, checkpoint: Checkpoint, key: bytes) -> None:
        journal = self._service.journal
        assert journal is not None
        section, written = checkpoint.sections.get(key), self._written.setdefault(checkpoint.id, {})
        if section is not None:
            written[key] = section.revision, section.expiration
            journal.put(section_key(checkpoint.id, key), pack_section(section))
        elif written.pop(key, None) is not None:
            journal.delete(section_key(checkpoint.id, key))

    def _write_head(self, checkpoint: Checkpoint) -> None:
        journal = self._service.journal
        assert journal is not None
        head = pack_whole_head(checkpoint)
        if head != self._heads.get(checkpoint.id):
            self._heads[checkpoint.id] = head
            journal.put(head_key(checkpoint.id), head)

    def _forget(self, ident: CheckpointId) -> None:
        journal = self._service.journal
        assert journal is not None
        self._changed.pop(ident, None)
        if self._heads.pop(ident, None) is not None:
            journal.delete(head_key(ident))
        for key in self._written.pop(ident, {}):
            journal.delete(section_key(ident, key))
