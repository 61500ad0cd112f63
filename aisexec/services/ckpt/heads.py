"""What nodes tell each other about checkpoints when they meet: everything but the sections."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.ckpt.state import Checkpoint, Version
from aisexec.services.precedence import NEVER, QuorateChange
from aisexec.services.serials import SERIAL_MAX
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.ckpt import CKPT_ATTRIBUTES, CkptAttributes
from aisexec_ipc.layouts.sa import NAME_MAX

NOBODY: Final = CheckpointId(0, 0)


# Flags of a head; plain numbers, since an IntFlag takes longer than all the rest.
WHOLE: Final = 1
"""The sender has all of its data."""
UNLINKED: Final = 2
DELETED: Final = 4
"""Only remembered."""
DURABLE: Final = 8
"""Versions before 1.1 do not know it."""


class Head(NamedTuple):
    """One checkpoint, or what is remembered of a deleted one."""

    id: CheckpointId
    flags: int
    replaced_by: CheckpointId
    """Another one has taken its place; it counts only if nobody has that one any more."""
    last_update: int
    used: int
    idle: float
    """Seconds for which nobody had it open; below 0: somebody has."""
    idle_mark: int
    active: int
    attributes: CkptAttributes
    name: bytes
    version: Version
    quorate_change: QuorateChange = NEVER

    @property
    def unlinked(self) -> bool:
        """It has no name any more."""
        return self.flags & UNLINKED != 0


_FIXED = struct.Struct("<IQIIQqQdQI" + CKPT_ATTRIBUTES.format + "HH")
_COUNT = struct.Struct("<IQ")
_QUORATE_CHANGE = struct.Struct("<QQ")
_LONGEST_IDLE: Final = 1e10
"""Seconds; nan is not less either."""


def flags_of(checkpoint: Checkpoint) -> int:
    """Of its head."""
    incoming = checkpoint.incoming
    flags = UNLINKED if checkpoint.unlinked else 0
    if incoming is None or incoming.is_done:
        flags |= WHOLE
    if checkpoint.durable:
        flags |= DURABLE
    return flags


def head_of(checkpoint: Checkpoint, now: float, replaced_by: CheckpointId = NOBODY) -> Head:
    """What is to be said about a checkpoint of ours.  now: seconds on the clock of idle_since."""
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


def pack_quorate_change(change: QuorateChange) -> bytes:
    """What follows a head where all nodes know of it."""
    return _QUORATE_CHANGE.pack(*change)


def pack_head(head: Head) -> bytes:
    """Bytes that are equal for equal heads, without the change made under quorum."""
    return pack_fields(*head[:-1])


def pack_fields(
    ident: CheckpointId,
    flags: int,
    replaced_by: CheckpointId,
    last_update: int,
    used: int,
    idle: float,
    idle_mark: int,
    active: int,
    attributes: CkptAttributes,
    name: bytes,
    version: Version,
) -> bytes:
    """Those of a Head, in their order: each durable change needs one."""
    fixed = _FIXED.pack(
        *ident, flags, *replaced_by, last_update, used, idle, idle_mark, active, *attributes,
        len(name), len(version),
    )  # fmt: skip
    return b"".join((fixed, name, *[_COUNT.pack(node, version[node]) for node in sorted(version)]))


def unpack_heads(body: bytes, *, quorate_changes: bool = False) -> Iterator[Head]:
    """All heads in it; BadMessageError when it ends in the middle of one.

    quorate_changes: each is followed by the newest change made under quorum.
    """
    at = 0
    while at < len(body):
        fields = _FIXED.unpack(payload(body, at, _FIXED.size))
        at += _FIXED.size
        name = payload(body, at, fields[-2])
        at += len(name)
        if len(name) > NAME_MAX or not -1.0 <= fields[7] <= _LONGEST_IDLE:
            raise BadMessageError(f"a checkpoint's name of {len(name)} bytes, unused for {fields[7]} s")
        entries = payload(body, at, fields[-1] * _COUNT.size)
        at += len(entries)
        change = NEVER
        if quorate_changes:
            change = QuorateChange(*_QUORATE_CHANGE.unpack(payload(body, at, _QUORATE_CHANGE.size)))
            at += _QUORATE_CHANGE.size
        yield Head(
            CheckpointId(*fields[:2]),
            flags=fields[2],
            replaced_by=CheckpointId(*fields[3:5]),
            last_update=fields[5],
            used=fields[6],
            idle=fields[7],
            idle_mark=fields[8],
            active=fields[9],
            attributes=CkptAttributes(*fields[10:16]),
            name=name,
            version=checked(dict(_COUNT.iter_unpack(entries))),
            quorate_change=change,
        )


def checked(version: Version) -> Version:
    """BadMessageError for serial numbers in a distant future, from where their owner would have to go on."""
    if max(version.values(), default=0) > SERIAL_MAX:
        raise BadMessageError(f"serial number {max(version.values())}")
    return version


class Grave(NamedTuple):
    """A checkpoint that was deleted: nodes that were away may still have it."""

    id: CheckpointId
    unlinked: bool
    """By a program, not because nobody had it open for too long."""
    time: int
    """Of the operation that it ended with."""
    version: Version
    quorate_change: QuorateChange = NEVER


_NO_ATTRIBUTES: Final = CkptAttributes(0, 0, 0, 0, 0, 0)


def head_of_grave(grave: Grave) -> Head:
    """As it is told to others."""
    flags = DELETED | (UNLINKED if grave.unlinked else 0)
    return Head(
        grave.id,
        flags,
        NOBODY,
        grave.time,
        0,
        -1.0,
        0,
        0,
        _NO_ATTRIBUTES,
        b"",
        grave.version,
        grave.quorate_change,
    )


def all_heads(checkpoints: Iterable[Checkpoint], graves: Iterable[Grave], now: float) -> Iterator[Head]:
    """Everything that a node has to say, in an order that equal nodes share."""
    for checkpoint in sorted(checkpoints, key=lambda one: one.id):
        yield head_of(checkpoint, now)
        if checkpoint.previous is not None:
            other = checkpoint.previous.id != checkpoint.id
            yield head_of(checkpoint.previous, now, checkpoint.id if other else NOBODY)
    for grave in sorted(graves, key=lambda one: one.id):
        yield head_of_grave(grave)


def unhurried(head: Head) -> Head:
    """Without what differs from node to node although they agree."""
    return head._replace(idle=0.0)
