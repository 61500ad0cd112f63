"""Builds checkpoint heads: the metadata, without sections, that nodes compare after a ring change."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from aisexec.services.base.precedence import NEVER, QuorateChange
from aisexec.services.data.ckpt.messages import (
    COMPLETE,
    DELETED,
    DURABLE,
    NO_CHECKPOINT,
    UNCLOSED_MAX,
    UNCLOSED_SHIFT,
    UNLINKED,
    CheckpointId,
    Head,
    Version,
)
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec_ipc.layouts.ckpt import CkptAttributes
from aisexec_ipc.structure import NamedTuple


def flags_of(checkpoint: Checkpoint) -> int:
    incoming = checkpoint.incoming
    flags = UNLINKED if checkpoint.unlinked else 0
    if incoming is None or incoming.is_done:
        flags |= COMPLETE
    if checkpoint.durable:
        flags |= DURABLE
    elif checkpoint.unclosed:
        flags |= min(checkpoint.unclosed, UNCLOSED_MAX) << UNCLOSED_SHIFT
    return flags


def head_of(checkpoint: Checkpoint, now: float, replaced_by: CheckpointId = NO_CHECKPOINT) -> Head:
    """Return the `Head` (metadata) of a local checkpoint. `now` is the monotonic time."""
    return Head(
        id=checkpoint.id,
        flags=flags_of(checkpoint),
        replaced_by=replaced_by,
        last_update=checkpoint.last_update,
        used=checkpoint.used,
        idle=-1.0 if checkpoint.idle_since is None else now - checkpoint.idle_since,
        idle_mark=checkpoint.idle_mark,
        active=checkpoint.active,
        attributes=checkpoint.attributes,
        name=checkpoint.name,
        version=checkpoint.version,
        quorate_change=checkpoint.quorate_change,
    )


class Tombstone(NamedTuple):
    """The record of a deleted checkpoint. It keeps a rejoining node from restoring the checkpoint."""

    id: CheckpointId
    unlinked: bool
    """True if a client unlinked the checkpoint, and False if its retention ran out."""
    time: int
    """Time of the checkpoint's last change."""
    version: Version
    quorate_change: QuorateChange = NEVER


_NO_ATTRIBUTES: Final = CkptAttributes(0, 0, 0, 0, 0, 0)


def head_of_tombstone(tombstone: Tombstone) -> Head:
    """Convert a tombstone to the `Head` that is sent for it during synchronisation."""
    flags = DELETED | (UNLINKED if tombstone.unlinked else 0)
    return Head(
        tombstone.id,
        flags,
        NO_CHECKPOINT,
        tombstone.time,
        0,
        -1.0,
        0,
        0,
        _NO_ATTRIBUTES,
        b"",
        tombstone.version,
        tombstone.quorate_change,
    )


def all_heads(
    checkpoints: Iterable[Checkpoint], tombstones: Iterable[Tombstone], now: float
) -> Iterator[Head]:
    """Yield the heads of all checkpoints and tombstones, in an order that is the same on all nodes."""
    for checkpoint in sorted(checkpoints, key=lambda one: one.id):
        yield head_of(checkpoint, now)
        if checkpoint.previous is not None:
            other = checkpoint.previous.id != checkpoint.id
            yield head_of(checkpoint.previous, now, checkpoint.id if other else NO_CHECKPOINT)
    for tombstone in sorted(tombstones, key=lambda one: one.id):
        yield head_of_tombstone(tombstone)
