"""Operations on checkpoints as a whole: opening, closing, names, retention.

As in aisexec.services.ckpt.ops, all nodes come to the same result.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.ckpt.heads import Grave
from aisexec.services.ckpt.limits import CKPT_TOMBSTONES_MAX
from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.ckpt.state import Checkpoint, Table, default_section
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import CkptAttributes, CkptCreationFlag, CkptOpenFlag


class Registry:
    """Which checkpoints there are, and were."""

    def __init__(self) -> None:
        self.table = Table()
        self.graves: dict[CheckpointId, Grave] = {}
        """Of the last ones that were deleted, the oldest first."""
        self.sections = 0
        self.bytes = 0
        """Of all checkpoints, as far as they are known here."""
        self.keeps_idle = False
        """Others may have them open, and this may be the only copy of what was acknowledged under quorum."""
        self.goes_on: Callable[[], bool] = lambda: True
        """Durable checkpoints may change, and end."""
        self.ended: Callable[[Checkpoint], None] = lambda checkpoint: None
        """A durable one has."""

    def count(self) -> None:
        """Sum up anew."""
        self.sections = sum(len(checkpoint.sections) for checkpoint in self.table)
        self.bytes = sum(checkpoint.used for checkpoint in self.table)

    def open(
        self, ident: CheckpointId, name: bytes, flags: int, attributes: CkptAttributes, time: int
    ) -> tuple[CsError, Checkpoint | None]:
        """By a program of node `ident.nodeid`; `ident` becomes the id if there is none of that name."""
        checkpoint = self.table.named(name)
        if checkpoint is None:
            if not flags & CkptOpenFlag.CREATE:
                return CsError.NOT_EXIST, None
            checkpoint = self._create(ident, name, attributes)
        elif flags & CkptOpenFlag.CREATE and not _agree(checkpoint.attributes, attributes):
            return CsError.EXIST, None
        checkpoint.opens[ident.nodeid] = checkpoint.opens.get(ident.nodeid, 0) + 1
        checkpoint.idle_since = None
        return CsError.OK, checkpoint

    def _create(self, ident: CheckpointId, name: bytes, attributes: CkptAttributes) -> Checkpoint:
        checkpoint = Checkpoint(ident, name, attributes)
        checkpoint.version = {ident.nodeid: ident.serial}
        if attributes.max_sections == 1:
            checkpoint.sections[b""] = default_section()
            self.sections += 1
        self.table.add(checkpoint)
        return checkpoint

    def close(self, checkpoint: Checkpoint, nodeid: int, mark: int, now: float) -> None:
        """Once, by a program of that node.  mark: see Checkpoint.idle_mark."""
        count = checkpoint.opens.get(nodeid, 0)
        if count > 1:
            checkpoint.opens[nodeid] = count - 1
        else:
            checkpoint.opens.pop(nodeid, None)
        self.settle(checkpoint, mark, now)

    def settle(self, checkpoint: Checkpoint, mark: int, now: float) -> None:
        """If nobody has it open any more, its retention begins, or it ends."""
        if checkpoint.opens:
            checkpoint.idle_since = None
        elif checkpoint.ends_unused and not self.keeps_idle and (self.goes_on() or not checkpoint.durable):
            self.remove(checkpoint)
        elif checkpoint.idle_since is None:
            checkpoint.idle_since, checkpoint.idle_mark = now, mark

    def unlink(self, name: bytes, nodeid: int, serial: int, time: int) -> CsError:
        """Its name is free; programs that have it open keep it."""
        checkpoint = self.table.named(name)
        if checkpoint is None:
            return CsError.NOT_EXIST
        checkpoint.changed(nodeid, serial, time)
        self.table.unlink(checkpoint)
        if not checkpoint.opens:
            self.remove(checkpoint)
        return CsError.OK

    def set_retention(self, checkpoint: Checkpoint, duration: int, nodeid: int, serial: int) -> CsError:
        """duration: nanoseconds."""
        if checkpoint.unlinked:
            return CsError.BAD_OPERATION
        checkpoint.attributes = checkpoint.attributes._replace(retention_duration=duration)
        checkpoint.version[nodeid] = serial
        return CsError.OK

    def set_active(self, checkpoint: Checkpoint, nodeid: int, serial: int) -> CsError:
        """The replica at that node is the active one."""
        if not checkpoint.chooses_replica:
            return CsError.BAD_OPERATION
        checkpoint.set_active(nodeid)
        checkpoint.version[nodeid] = serial
        return CsError.OK

    def remove(self, checkpoint: Checkpoint) -> None:
        """It has ended; that is remembered for nodes that were away."""
        if checkpoint.durable:
            self.ended(checkpoint)
        self.table.remove(checkpoint)
        self.sections -= len(checkpoint.sections)
        self.bytes -= checkpoint.used
        self.graves[checkpoint.id] = Grave(
            checkpoint.id,
            checkpoint.unlinked,
            checkpoint.last_update,
            checkpoint.version,
            checkpoint.quorate_change,
        )
        if len(self.graves) > CKPT_TOMBSTONES_MAX:
            del self.graves[next(iter(self.graves))]


def _agree(ours: CkptAttributes, wanted: CkptAttributes) -> bool:
    """The retention duration does not count, since programs may change it."""
    return ours._replace(retention_duration=0) == wanted._replace(retention_duration=0)


UPDATE_FLAGS = (
    CkptCreationFlag.WR_ALL_REPLICAS,
    CkptCreationFlag.WR_ACTIVE_REPLICA,
    CkptCreationFlag.WR_ACTIVE_REPLICA_WEAK,
)


def check_attributes(attributes: CkptAttributes) -> CsError:
    """May a checkpoint be created with them?"""
    if attributes.creation_flags & ~int(CkptCreationFlag.COLLOCATED) not in UPDATE_FLAGS:
        return CsError.INVALID_PARAM
    if attributes.checkpoint_size > attributes.max_sections * attributes.max_section_size:
        return CsError.INVALID_PARAM
    return CsError.INVALID_PARAM if attributes.retention_duration < 0 else CsError.OK
