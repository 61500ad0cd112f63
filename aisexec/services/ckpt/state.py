"""What a node knows of checkpoints: their sections, who has them open, and which version this is."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from aisexec.services.ckpt._state import CheckpointState, SectionState
from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.precedence import NEVER, QuorateChange
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import CkptAttributes, CkptCreationFlag
from aisexec_ipc.layouts.sa import TIME_END

Version = dict[int, int]
"""A version vector: by node the serial number of its last operation that went in.

Operations of a node are delivered in their order, so this says exactly which ones went in; and what is
delivered to several nodes is delivered in one order, so equal versions are equal contents.  (D. S. Parker
et al., Detection of Mutual Inconsistency in Distributed Systems, 1983.)
"""

# Plain numbers are quicker than flags.
_COLLOCATED = int(CkptCreationFlag.COLLOCATED)
_WR_ALL_REPLICAS = int(CkptCreationFlag.WR_ALL_REPLICAS)

_MIX = 0x9E3779B97F4A7C15
_WORD = (1 << 64) - 1


def includes(newer: Mapping[int, int], older: Mapping[int, int]) -> bool:
    """Has everything gone into `newer` that went into `older`?"""
    return all(newer.get(nodeid, 0) >= serial for nodeid, serial in older.items())


def merged(versions: Iterable[Mapping[int, int]]) -> Version:
    """The oldest version that includes them all."""
    result: Version = {}
    for version in versions:
        for nodeid, serial in version.items():
            if serial > result.get(nodeid, 0):
                result[nodeid] = serial
    return result


def newest_change(known: QuorateChange, version: Mapping[int, int], ring_seq: int) -> QuorateChange:
    """After all of `version` was there in a ring with quorum.  known: the newest such change before."""
    # Grows with each operation, since a node's serial numbers do.
    progress = sum(version.values()) & _WORD
    return known if progress == known.progress else QuorateChange(ring_seq, progress)


def next_revision(revision: int, nodeid: int, serial: int) -> int:
    """That of a section after an operation has changed part of it; from 0 on, after one that set it all."""
    return ((revision ^ serial) * _MIX + nodeid) & _WORD


class Section(SectionState):
    """A named piece of a checkpoint; its id is the key it is listed under."""

    __slots__ = ()

    def __init__(self, data: Buffer | None, size: int, expiration: int) -> None:
        self.data = data
        self.size = size
        self.expiration = expiration
        self.last_update = 0
        self.revision = 0
        self.log = None


class Checkpoint(CheckpointState):
    """One of them, linked to its name or not."""

    __slots__ = (
        "active",
        "changed_at",
        "idle_mark",
        "idle_since",
        "moved",
        "name",
        "next_section",
        "opens",
        "previous",
        "quorate_change",
        "unlinked",
        "waiting",
        "watched",
    )

    def __init__(self, ident: CheckpointId, name: bytes, attributes: CkptAttributes) -> None:
        self.id = ident
        self.name = name
        self.attributes = attributes
        self.unlinked = False
        self.sections = {}
        self.used = 0
        self.next_section = 1
        """Where the search for the next generated id begins."""
        self.version = {}
        self.quorate_change = NEVER
        """Brought up to date when quorum ends, see aisexec.services.ckpt.quorum."""
        self.last_update = 0
        self.opens: dict[int, int] = {}
        """How often it is open, by node."""
        self.idle_since: float | None = None
        """Seconds on the executive's clock; None while it is open."""
        self.idle_mark = 0
        """Tells this time without users from others before."""
        self.active = 0
        """Node of the active replica, if programs have to choose one."""
        self.inactive = self.chooses_replica
        self.durable = False
        self.changed_at = 0
        """Position of its last durable change: see aisexec.services.durable."""
        self.lacking = frozenset()
        self.incoming = None
        self.previous: Checkpoint | None = None
        """What we had before: good again should all who have the new one be lost before we have it."""
        self.moved: Checkpoint | None = None
        """Another one has taken its place."""
        self.waiting: set[int] = set()
        """Clients whose requests are put off until we have it."""
        self.watched = False
        """aisexec.services.ckpt.expiry knows when its sections expire."""
        self.told = 0

    @property
    def chooses_replica(self) -> bool:
        """Collocated and updated asynchronously: programs say where the active replica is."""
        return self.attributes.creation_flags & (_COLLOCATED | _WR_ALL_REPLICAS) == _COLLOCATED

    @property
    def ends_unused(self) -> bool:
        """With the last close."""
        return self.unlinked or not self.attributes.retention_duration

    def set_active(self, nodeid: int) -> None:
        """Node of the active replica, 0 none."""
        self.active = nodeid
        self.inactive = self.chooses_replica and not nodeid

    def replaced(self, key: bytes) -> Section:
        """A section like the present one in its place, to be changed."""
        old = self.sections[key]
        new = self.sections[key] = Section(old.data, old.size, old.expiration)
        new.last_update, new.revision = old.last_update, old.revision
        return new

    def changed(self, nodeid: int, serial: int, time: int) -> None:
        """An operation went in."""
        self.version[nodeid] = serial
        self.last_update = time


def default_section() -> Section:
    """The only one of a checkpoint that has room for one."""
    return Section(b"", 0, TIME_END)


class Table:
    """All checkpoints of a node."""

    def __init__(self) -> None:
        self._all: dict[tuple[int, int], Checkpoint] = {}
        self._linked: dict[bytes, Checkpoint] = {}
        self.get = self._all.get
        """By id."""
        self.named = self._linked.get
        """By name; unlinked ones have none."""

    def __len__(self) -> int:
        return len(self._all)

    def __iter__(self) -> Iterator[Checkpoint]:
        return iter(list(self._all.values()))

    def add(self, checkpoint: Checkpoint) -> None:
        """A new one; if it is linked, no other has its name."""
        self._all[checkpoint.id] = checkpoint
        if not checkpoint.unlinked:
            assert checkpoint.name not in self._linked
            self._linked[checkpoint.name] = checkpoint

    def unlink(self, checkpoint: Checkpoint) -> None:
        """Its name is free."""
        if not checkpoint.unlinked:
            del self._linked[checkpoint.name]
            checkpoint.unlinked = True

    def remove(self, checkpoint: Checkpoint) -> None:
        """Forget it."""
        del self._all[checkpoint.id]
        if not checkpoint.unlinked:
            del self._linked[checkpoint.name]

    def clear(self) -> None:
        """Forget all."""
        self._all.clear()
        self._linked.clear()
