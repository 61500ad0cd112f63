"""The in-memory state of checkpoints: their sections, open counts and versions."""

from __future__ import annotations

import weakref
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice

from aisexec.services.base.precedence import NEVER, QuorateChange
from aisexec.services.data.ckpt._state import CheckpointState, SectionState
from aisexec.services.data.ckpt.limits import CKPT_FRONT_KEYS_MAX
from aisexec.services.data.ckpt.long_version import LongVersion
from aisexec.services.data.ckpt.messages import CheckpointId, Version
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import DATA_MAX, CkptAttributes, CkptCreationFlag

# Plain ints are faster than flags.
_COLLOCATED = int(CkptCreationFlag.COLLOCATED)
_WR_ALL_REPLICAS = int(CkptCreationFlag.WR_ALL_REPLICAS)

_MIX = 0x9E3779B97F4A7C15
_WORD = (1 << 64) - 1


def includes(newer: Mapping[int, int], older: Mapping[int, int]) -> bool:
    """Return True if version `newer` includes every operation of version `older`."""
    return all(newer.get(nodeid, 0) >= serial for nodeid, serial in older.items())


def merged(versions: Iterable[Mapping[int, int]]) -> Version:
    """Return the smallest version that includes all the given versions."""
    result: Version = {}
    for version in versions:
        for nodeid, serial in version.items():
            if serial > result.get(nodeid, 0):
                result[nodeid] = serial
    return result


def newest_change(known: QuorateChange, version: Mapping[int, int], ring_seq: int) -> QuorateChange:
    """Return a checkpoint's new `quorate_change`, given that it had `version` in quorate ring `ring_seq`.

    `known` is the previous value. It is returned unchanged if the version has not changed since.
    """
    # The sum grows with each operation, because each node's serial numbers do.
    progress = sum(version.values()) & _WORD
    return known if progress == known.progress else QuorateChange(ring_seq, progress)


def next_revision(revision: int, nodeid: int, serial: int) -> int:
    """Return a section's revision after a write. Pass revision 0 if the write replaces the whole section."""
    return ((revision ^ serial) * _MIX + nodeid) & _WORD


class Section(SectionState):
    """One section of a checkpoint. Its id is its key in `Checkpoint.sections`."""

    __slots__ = ("versions",)

    def __init__(self, data: Buffer | None, size: int, expiration: int) -> None:
        self.data = data
        self.size = size
        self.expiration = expiration
        self.last_update = 0
        self.revision = 0
        self.log = None
        self.versions: tuple[weakref.ref[LongVersion], ...] = ()
        """The versions that long reads may still use, which a write in place must first save."""

    def pinned(self) -> Buffer | LongVersion:
        """Return the present version for a long read."""
        assert self.data is not None
        if self.size <= DATA_MAX or memoryview(self.data).readonly:
            return self.frozen()
        versions = self.live_versions()
        if not versions or not versions[-1].is_same_as(self.data):
            versions.append(LongVersion(self.data))
            self.versions += (weakref.ref(versions[-1]),)
        return versions[-1]

    def live_versions(self) -> list[LongVersion]:
        """Return the versions that are in use and share the section's data. Forget the others."""
        versions = [one for known in self.versions if (one := known()) is not None and one.data is self.data]
        self.versions = tuple(map(weakref.ref, versions))
        return versions

    def frozen(self) -> Buffer:
        """Return the data, which later writes will not change."""
        assert self.data is not None
        if not memoryview(self.data).readonly:
            # A read-only view forces the next write to copy the data.
            self.data = memoryview(self.data).toreadonly()
        return self.data


class Checkpoint(CheckpointState):
    """This node's replica of a checkpoint."""

    __slots__ = (
        "_front",
        "active",
        "changed_at",
        "expirations",
        "has_warned",
        "idle_mark",
        "idle_since",
        "name",
        "next_section",
        "opens",
        "previous",
        "quorate_change",
        "unclosed",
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
        self._front: list[bytes] = []
        """The oldest section ids, the oldest last, as `first_key` has last found them."""
        self.used = 0
        self.next_section = 1
        """The next number to try when a section id has to be generated."""
        self.version = {}
        self.quorate_change = NEVER
        """The newest change made under quorum. Updated when quorum is lost or the ring changes."""
        self.last_update = 0
        self.opens: dict[int, int] = {}
        """The open count on each node."""
        self.unclosed = 0
        """The opens, plus those that have ended with their daemon and that no later open has replaced.

        It is counted only if the creator has chosen no retention. Otherwise it is 0.
        """
        self.idle_since: float | None = None
        """Monotonic time at which the checkpoint became unused, or None while it is open."""
        self.idle_mark = 0
        """Identifies the current idle period, so that an expiry for an earlier one is ignored."""
        self.active = 0
        """The node of the active replica, or 0 if no client has chosen one."""
        self.inactive = self.chooses_replica
        self.durable = False
        self.changed_at = 0
        """Position of the checkpoint's last durable change: see aisexec.services.durable.engine."""
        self.has_warned = False
        """True once this node has warned that the checkpoint is durable but has no retention."""
        self.missing_on = frozenset()
        self.incoming = None
        self.previous: Checkpoint | None = None
        """The local copy from before the current transfer, or None.

        It is used again if all nodes that have the new version are lost during the transfer.
        """
        self.waiting: set[int] = set()
        """The clients whose requests are deferred until the transfer is complete."""
        self.watched = False
        """True once Expiry has scheduled the expiration of the sections."""
        self.expirations: list[tuple[int, bytes]] = []
        """Expiry's heap of expiration times and section ids. Entries may be stale."""
        self.snapshots = 0
        self.followers = []

    @property
    def chooses_replica(self) -> bool:
        """True if clients must choose the active replica: the checkpoint is collocated and asynchronous."""
        return self.attributes.creation_flags & (_COLLOCATED | _WR_ALL_REPLICAS) == _COLLOCATED

    @property
    def ends_on_last_close(self) -> bool:
        """True if the checkpoint is deleted as soon as no client has it open."""
        return self.unlinked or not self.attributes.retention_duration

    @property
    def awaits_programs(self) -> bool:
        """True if the checkpoint is kept for a while, because some program has never closed it."""
        return self.unclosed > 0 and not (self.unlinked or self.durable)

    def set_active(self, nodeid: int) -> None:
        """Set the node of the active replica; 0 means none."""
        self.active = nodeid
        self.inactive = self.chooses_replica and not nodeid

    def first_key(self) -> bytes:
        """Return the id of the oldest section. A section that was deleted and created again may count as old.

        An iterator over a dict steps over all deleted entries, so one search must serve many calls.
        """
        assert self.sections
        while self._front and self._front[-1] not in self.sections:
            self._front.pop()
        if not self._front:
            self._front = list(islice(self.sections, CKPT_FRONT_KEYS_MAX))[::-1]
        return self._front[-1]

    def replaced(self, key: bytes) -> Section:
        """Replace a section with a copy, and return the copy. Indexes being sent keep the original."""
        old = self.sections[key]
        new = self.sections[key] = Section(old.data, old.size, old.expiration)
        new.last_update, new.revision = old.last_update, old.revision
        new.versions = old.versions
        return new

    def changed(self, nodeid: int, serial: int, time: int) -> None:
        """Record an applied operation by updating `version` and `last_update`."""
        self.version[nodeid] = serial
        self.last_update = time


class Table:
    """A node's checkpoints, indexed by id and by name."""

    def __init__(self) -> None:
        self._all: dict[tuple[int, int], Checkpoint] = {}
        self._linked: dict[bytes, Checkpoint] = {}
        self.get = self._all.get
        """Looks up a checkpoint by id. Returns None if there is none."""
        self.named = self._linked.get
        """Looks up a checkpoint by name, ignoring unlinked ones. Returns None if there is none."""

    def __len__(self) -> int:
        return len(self._all)

    def __iter__(self) -> Iterator[Checkpoint]:
        return iter(list(self._all.values()))

    def add(self, checkpoint: Checkpoint) -> None:
        """Add a checkpoint. Invariant: no two linked checkpoints have the same name."""
        self._all[checkpoint.id] = checkpoint
        if not checkpoint.unlinked:
            assert checkpoint.name not in self._linked
            self._linked[checkpoint.name] = checkpoint

    def unlink(self, checkpoint: Checkpoint) -> None:
        """Free a checkpoint's name."""
        if not checkpoint.unlinked:
            del self._linked[checkpoint.name]
            checkpoint.unlinked = True

    def remove(self, checkpoint: Checkpoint) -> None:
        del self._all[checkpoint.id]
        if not checkpoint.unlinked:
            del self._linked[checkpoint.name]

    def clear(self) -> None:
        self._all.clear()
        self._linked.clear()
