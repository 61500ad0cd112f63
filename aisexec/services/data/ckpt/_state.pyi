from collections import deque

from aisexec.services.data.ckpt.follower import Follower
from aisexec.services.data.ckpt.messages import CheckpointId, Version
from aisexec.services.data.ckpt.receiver import Incoming
from aisexec.services.data.ckpt.state import Checkpoint, Section
from aisexec.services.data.ckpt.user import User
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import CkptAttributes

class SectionState:
    """The fields of `state.Section` that the compiled fast paths use."""

    data: Buffer | None
    """The section's data, or None until it has been transferred to this node.

    The data may be a view of a received message. Only a bytearray is modified in place, so shared data never
    changes.
    """
    size: int
    expiration: int
    """Expiration time in nanoseconds since 1970."""
    last_update: int
    """Time of the last write in nanoseconds since 1970, by the writer's clock."""
    revision: int
    """Identifies the content: equal revisions of a section have equal data."""
    log: list[tuple[int, Buffer]] | None
    """While the section's data is being fetched, the writes (offset, bytes) to replay on it; else None."""

class CheckpointState:
    """The fields of `state.Checkpoint` that the compiled fast paths use."""

    id: CheckpointId
    attributes: CkptAttributes
    sections: dict[bytes, Section]
    used: int
    """Total size of all sections in bytes."""
    version: Version
    last_update: int
    """Time of the last change by a client, or 0 if there was none."""
    inactive: bool
    """True while the checkpoint is unusable because no active replica has been chosen."""
    durable: bool
    """True if the checkpoint survives a power cut: see aisexec.services.data.ckpt.persistence."""
    missing_on: frozenset[int]
    """The nodes that do not have a complete copy yet."""
    incoming: Incoming | None
    """The progress of the transfer to this node, or None if the local copy is complete."""
    snapshots: int
    """The number of section indexes being sent to other nodes. While it is above 0, writes copy sections."""
    followers: list[Follower]

class OutboxState:
    """The fields of `outbox.Outbox` that the compiled fast paths use."""

    last_serial: int
    sent: dict[int, Pending]
    unsent: deque[Pending]
    closed: bool
    """True while the services synchronise. Nothing is sent then."""
    epoch: int
    """The epoch that the nodes agreed on in the last merge, or -1 until that merge has finished.

    Operations from any other epoch are discarded.
    """
    safe: bool
    """True if clients see a change only once all nodes have received it (ckpt.guarantee: safe)."""
    transitional: bool
    """True from a ring change until synchronisation ends.

    During that time, the members do not necessarily deliver the same operations.
    """
    awaits_quorum: bool
    """True while changes are neither sent nor acknowledged for lack of quorum (ckpt.partition: wait)."""

class Pending:
    """An operation that this node has submitted and not yet applied."""

    user: User | None
    """The connection to answer, or None if no client is waiting."""
    function: int
    checkpoint: Checkpoint | None
    request: bytes
    number: int
    """For an open, the client's handle number. For a part of a split batch, its place from 1. Otherwise 0."""

    def __init__(
        self, user: User | None, function: int, checkpoint: Checkpoint | None, request: bytes, number: int = 0
    ) -> None: ...
