"""The messages of the checkpoint service. Their encodings are in aisexec.services.data.ckpt.codec."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum
from typing import Final

from aisexec.services.base.precedence import NEVER, QuorateChange
from aisexec.totem.types import RingId
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import CkptAttributes
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 19


class Function(IntEnum):
    """Function numbers of the service's own messages. A client's operation uses its CkptRequest number."""

    EXPIRE_SECTIONS = 32
    EXPIRE_CHECKPOINT = 33
    SYNC = 34
    FETCH_INDEX = 35
    INDEX = 36
    FETCH = 37
    DATA = 38
    COMPLETE = 39
    QUORUM = 40
    UPLOAD_ABORT = 41


class CheckpointId(NamedTuple):
    """Identifies a checkpoint by the node and serial number of the operation that created it."""

    nodeid: int
    serial: int


NO_CHECKPOINT: Final = CheckpointId(0, 0)

Version = dict[int, int]
"""A version vector: for each node, the serial number of its last operation that was applied.

Each node's operations are delivered in order, so the vector says exactly which ones were applied. All nodes
deliver in the same order, so equal versions have equal content. (D. S. Parker et al., Detection of Mutual
Inconsistency in Distributed Systems, 1983.)
"""


def epoch_of(ring_seq: int) -> int:
    """Return the epoch that begins with the merge in this ring. An epoch lasts until the next merge.

    Messages from other epochs are discarded, because a merge may have replaced their checkpoint.
    """
    return ring_seq & 0x7FFFFFFF


class OperationHeader(NamedTuple):
    """The header of every operation. It is followed by the client's request or by an expiry's body."""

    checkpoint: CheckpointId
    """The checkpoint to operate on, or NO_CHECKPOINT for open and unlink, which use a name instead."""
    epoch: int
    serial: int
    """Increases with each operation of the sender, even across restarts."""
    time: int
    """The sender's wall clock in nanoseconds since 1970."""


class UploadPiece(NamedTuple):
    """The body of an UPLOAD operation. Those of UPLOAD_COMMIT and UPLOAD_ABORT have only the client."""

    client: int
    """The id of the connection on the sender's node."""
    total: int
    """The size of the whole request."""
    offset: int
    data: Buffer


class QuorumReport(NamedTuple):
    """The QUORUM message: the sender has gained or lost quorum."""

    epoch: int
    quorate: bool


# Synchronisation: see aisexec.services.data.ckpt.sync.


class SyncKind(IntEnum):
    """The content of a SyncPart: a digest, or a list of checkpoint metadata (heads)."""

    DIGEST = 0
    HEADS = 1


class SyncPart(NamedTuple):
    """The SYNC message: one fragment of a node's digest or of its checkpoint metadata."""

    ring_id: RingId
    kind: SyncKind
    last: bool
    body: Buffer


class Absence(NamedTuple):
    """A checkpoint of which a node has no usable copy: see aisexec.services.data.ckpt.missing."""

    id: CheckpointId
    name: bytes
    unlinked: bool
    durable: bool
    remaining: float
    """The seconds with quorum for which a plain checkpoint is still awaited."""
    holders: frozenset[int]
    """The nodes that may have had the checkpoint, and have not returned without it."""


class Span(NamedTuple):
    """A range of one daemon's operations that a node has seen: see aisexec.services.data.ckpt.seen."""

    nodeid: int
    origin: int
    """The daemon's first serial number, which tells it from the node's other daemons."""
    first: int
    last: int


class Digest(NamedTuple):
    """A summary of one node's checkpoints. Every node sends one during synchronisation."""

    heads_hash: bytes
    serial: int
    """A fresh serial number that no operation of the sender uses."""
    members: frozenset[int]
    """The nodes from which the sender expects a digest."""
    opens: Mapping[CheckpointId, int]
    """The sender's own open count of each checkpoint."""
    quorate: bool
    changes_hash: bytes
    """A hash of the `quorate_change` of every checkpoint. `heads_hash` leaves that field out."""
    absences: Sequence[Absence] = ()
    """The checkpoints that the sender misses, or will miss unless another member has them."""
    spans: Sequence[Span] = ()
    """The operations that the sender has seen."""
    holds_answers: bool = False
    """True if the sender's changes need quorum."""


# The flags of a head are plain ints, because an IntFlag would dominate the time of a sync.
COMPLETE: Final = 1
"""Head flag: the sender has all of the checkpoint's data."""
UNLINKED: Final = 2
DELETED: Final = 4
"""Head flag: the checkpoint has been deleted, and this is its tombstone."""
DURABLE: Final = 8
UNCLOSED_SHIFT: Final = 8
"""The flags from this bit up hold `Checkpoint.unclosed`, unless the checkpoint is durable and so stored."""
UNCLOSED_MAX: Final = (1 << 24) - 1


class Head(NamedTuple):
    """The metadata of a checkpoint or tombstone, as exchanged in a sync."""

    id: CheckpointId
    flags: int
    replaced_by: CheckpointId
    """If this head describes a fallback copy, the id of the checkpoint that is replacing it.

    The fallback copy is used only if no node has a complete copy of the replacement.
    """
    last_update: int
    used: int
    idle: float
    """Seconds since the last close, or -1 while the checkpoint is open."""
    idle_mark: int
    active: int
    """The node that has the active replica."""
    attributes: CkptAttributes
    name: bytes
    version: Version
    quorate_change: QuorateChange = NEVER

    @property
    def unlinked(self) -> bool:
        """True if the checkpoint has been unlinked, so that its name is free for a new checkpoint."""
        return self.flags & UNLINKED != 0


# State transfer: see aisexec.services.data.ckpt.transfer.

Tag = tuple[int, int]
"""Identifies a fetch request by its sender and serial number."""


class FetchIndex(NamedTuple):
    """The FETCH_INDEX message: a request for the list of a checkpoint's sections."""

    checkpoint: CheckpointId
    epoch: int
    serial: int


class FetchData(NamedTuple):
    """The FETCH message: a request for the data of one or more sections."""

    checkpoint: CheckpointId
    epoch: int
    serial: int
    keys: Sequence[bytes]


class Complete(NamedTuple):
    """The COMPLETE message: the sender now has a complete copy of the checkpoint."""

    checkpoint: CheckpointId
    epoch: int


class Entry(NamedTuple):
    """The metadata of one section in an index."""

    key: bytes
    size: int
    expiration: int
    last_update: int
    revision: int


class Summary(NamedTuple):
    """The checkpoint-wide fields that end a section index, as they were when the index was requested."""

    next_section: int
    """The number of the next generated section id."""
    last_update: int
    version: Version


class Piece(NamedTuple):
    """A byte range of one section's data, sent in answer to a FETCH."""

    ordinal: int
    """The section's position in FetchData.keys."""
    total: int
    """The size of the whole section."""
    offset: int
    data: Buffer


class IndexPart(NamedTuple):
    """An INDEX message that carries section entries. The entries are decoded lazily."""

    checkpoint: CheckpointId
    tag: Tag
    entries: Iterable[Entry]


class IndexEnd(NamedTuple):
    """The final INDEX message of a section index. It carries the checkpoint's summary."""

    checkpoint: CheckpointId
    tag: Tag
    summary: Summary


class DataPart(NamedTuple):
    """A DATA message, which carries pieces of section data. The pieces are decoded lazily."""

    checkpoint: CheckpointId
    tag: Tag
    last: bool
    pieces: Iterable[Piece]
