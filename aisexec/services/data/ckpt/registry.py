"""Operations on whole checkpoints: open, close, unlink and retention.

Like those in aisexec.services.data.ckpt.ops, they have the same result on all nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from aisexec.services.base.slices import Garbage
from aisexec.services.data.ckpt.heads import Tombstone
from aisexec.services.data.ckpt.limits import CKPT_TOMBSTONES_MAX
from aisexec.services.data.ckpt.messages import CheckpointId, Version
from aisexec.services.data.ckpt.state import Checkpoint, Section, Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import CkptAttributes, CkptCreationFlag, CkptOpenFlag
from aisexec_ipc.layouts.sa import TIME_END


class Registry:
    """All checkpoints of a node, and the tombstones of deleted ones."""

    def __init__(self, free: Callable[[Garbage], None]) -> None:
        """`free` gets the containers of a deleted checkpoint."""
        self._free = free
        self.table = Table()
        self.tombstones: dict[CheckpointId, Tombstone] = {}
        """The most recently deleted checkpoints, oldest first."""
        self.on_deleted: Callable[[CheckpointId, Version], None] = lambda ident, version: None
        """Called for each tombstone that is left."""
        self.sections = 0
        self.bytes = 0
        """Total size of all sections known to this node."""
        self.keeps_idle = False
        """True while unused checkpoints must not be deleted, because there is no quorum.

        Absent nodes may have them open, and this node may have the only copy of acknowledged data.
        """
        self.is_writable: Callable[[], bool] = lambda: True
        """Returns True if durable checkpoints may be changed or deleted."""
        self.on_removed: Callable[[Checkpoint], None] = lambda checkpoint: None
        """Called when a durable checkpoint is deleted."""
        self.on_fetch_cancelled: Callable[[], None] = lambda: None
        """Called when a checkpoint is deleted while this node is fetching it."""

    def count(self) -> None:
        """Recompute `sections` and `bytes`."""
        self.sections = sum(len(checkpoint.sections) for checkpoint in self.table)
        self.bytes = sum(checkpoint.used for checkpoint in self.table)

    def first_excess(
        self, checkpoint: Checkpoint, ends: Iterable[tuple[bytes, int]], limit: int
    ) -> int | None:
        """Return the index of the first write with which all checkpoints grow beyond `limit` bytes, or None.

        `ends` has the section id and the end offset of each write.
        """
        sizes: dict[bytes, int] = {}
        total = self.bytes
        for index, (key, end) in enumerate(ends):
            section = checkpoint.sections.get(key)
            old = sizes.get(key, 0 if section is None else section.size)
            # The operation itself refuses a section that the attributes do not allow.
            if old < end <= checkpoint.attributes.max_section_size:
                sizes[key] = end
                total += end - old
                if total > limit:
                    return index
        return None

    def replace_durable(self, loaded: Iterable[Checkpoint]) -> None:
        """Replace the durable checkpoints with those of the journal. The next sync redirects the handles."""
        table, opens = self.table, {checkpoint.id: checkpoint.opens for checkpoint in self.table}
        for checkpoint in table:
            if checkpoint.durable:
                table.remove(checkpoint)
        for checkpoint in loaded:
            if (same := table.get(checkpoint.id)) is not None:
                table.remove(same)
            if not checkpoint.unlinked and (volatile := table.named(checkpoint.name)) is not None:
                table.unlink(volatile)
            checkpoint.opens = opens.get(checkpoint.id, {})
            self.tombstones.pop(checkpoint.id, None)
            table.add(checkpoint)
        self.count()

    def open(
        self, ident: CheckpointId, name: bytes, flags: int, attributes: CkptAttributes, time: int
    ) -> tuple[CsError, Checkpoint | None]:
        """Open a checkpoint for a client of node `ident.nodeid`. A new checkpoint gets the id `ident`."""
        checkpoint = self.table.named(name)
        if checkpoint is None:
            if not flags & CkptOpenFlag.CREATE:
                return CsError.NOT_EXIST, None
            checkpoint = self._create(ident, name, attributes)
        elif flags & CkptOpenFlag.CREATE and not _attributes_match(checkpoint.attributes, attributes):
            return CsError.EXIST, None
        if checkpoint.unclosed and not checkpoint.opens:
            checkpoint.unclosed = 1  # or a program that never returns would defeat every later last close
        checkpoint.opens[ident.nodeid] = checkpoint.opens.get(ident.nodeid, 0) + 1
        _mark_in_use(checkpoint)
        return CsError.OK, checkpoint

    def _create(self, ident: CheckpointId, name: bytes, attributes: CkptAttributes) -> Checkpoint:
        checkpoint = Checkpoint(ident, name, attributes)
        checkpoint.version = {ident.nodeid: ident.serial}
        if attributes.max_sections == 1:
            checkpoint.sections[b""] = Section(b"", 0, TIME_END)  # the default section
            self.sections += 1
        self.table.add(checkpoint)
        return checkpoint

    def close(self, checkpoint: Checkpoint, nodeid: int, mark: int, now: float) -> None:
        """Decrement a node's open count. If the checkpoint becomes unused, `mark` becomes its `idle_mark`."""
        count = checkpoint.opens.get(nodeid, 0)
        if count and checkpoint.unclosed:
            checkpoint.unclosed -= 1
        if count > 1:
            checkpoint.opens[nodeid] = count - 1
        else:
            checkpoint.opens.pop(nodeid, None)
        self.update_retention(checkpoint, mark, now)

    def update_retention(self, checkpoint: Checkpoint, mark: int, now: float) -> None:
        """If no client has the checkpoint open, delete it or start its retention timer, as configured."""
        ends = checkpoint.ends_on_last_close and not (self.keeps_idle or checkpoint.awaits_programs)
        if checkpoint.opens:
            _mark_in_use(checkpoint)
        elif ends and (self.is_writable() or not checkpoint.durable):
            self.remove(checkpoint)
        elif checkpoint.idle_since is None:
            checkpoint.idle_since, checkpoint.idle_mark = now, mark

    def unlink(self, name: bytes, nodeid: int, serial: int, time: int) -> CsError:
        """Free a checkpoint's name. Clients that have the checkpoint open can still use it."""
        checkpoint = self.table.named(name)
        if checkpoint is None:
            return CsError.NOT_EXIST
        checkpoint.changed(nodeid, serial, time)
        self.table.unlink(checkpoint)
        if not checkpoint.opens:
            self.remove(checkpoint)
        return CsError.OK

    def set_retention(self, checkpoint: Checkpoint, duration: int, nodeid: int, serial: int) -> CsError:
        """Set the retention duration, in nanoseconds."""
        if checkpoint.unlinked:
            return CsError.BAD_OPERATION
        checkpoint.attributes = checkpoint.attributes._replace(retention_duration=duration)
        checkpoint.unclosed = 0
        checkpoint.version[nodeid] = serial
        return CsError.OK

    def set_active(self, checkpoint: Checkpoint, nodeid: int, serial: int) -> CsError:
        """Make the replica on the given node the active one."""
        if not checkpoint.chooses_replica:
            return CsError.BAD_OPERATION
        checkpoint.set_active(nodeid)
        checkpoint.version[nodeid] = serial
        return CsError.OK

    def remove(self, checkpoint: Checkpoint) -> None:
        """Delete a checkpoint and leave a tombstone."""
        if checkpoint.durable:
            self.on_removed(checkpoint)
        if checkpoint.incoming is not None:
            self.on_fetch_cancelled()
        self.table.remove(checkpoint)
        self.sections -= len(checkpoint.sections)
        self.bytes -= checkpoint.used
        self._free(checkpoint.sections)
        self._free(checkpoint.expirations)
        checkpoint.sections, checkpoint.expirations = {}, []
        self.on_deleted(checkpoint.id, checkpoint.version)
        self.tombstones[checkpoint.id] = Tombstone(
            checkpoint.id,
            checkpoint.unlinked,
            checkpoint.last_update,
            checkpoint.version,
            checkpoint.quorate_change,
        )
        if len(self.tombstones) > CKPT_TOMBSTONES_MAX:
            del self.tombstones[next(iter(self.tombstones))]


def _mark_in_use(checkpoint: Checkpoint) -> None:
    checkpoint.idle_since = None
    if checkpoint.unclosed:
        checkpoint.unclosed = max(checkpoint.unclosed, sum(checkpoint.opens.values()))


def _attributes_match(ours: CkptAttributes, wanted: CkptAttributes) -> bool:
    """Compare creation attributes, ignoring the retention duration, which clients can change."""
    return ours._replace(retention_duration=0) == wanted._replace(retention_duration=0)


UPDATE_FLAGS = (
    CkptCreationFlag.WR_ALL_REPLICAS,
    CkptCreationFlag.WR_ACTIVE_REPLICA,
    CkptCreationFlag.WR_ACTIVE_REPLICA_WEAK,
)


def check_attributes(attributes: CkptAttributes) -> CsError:
    """Return OK if the attributes are valid for a new checkpoint, and INVALID_PARAM otherwise."""
    if attributes.creation_flags & ~int(CkptCreationFlag.COLLOCATED) not in UPDATE_FLAGS:
        return CsError.INVALID_PARAM
    if attributes.checkpoint_size > attributes.max_sections * attributes.max_section_size:
        return CsError.INVALID_PARAM
    return CsError.INVALID_PARAM if attributes.retention_duration < 0 else CsError.OK
