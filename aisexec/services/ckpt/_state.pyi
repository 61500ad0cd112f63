from collections import deque

from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.ckpt.receiver import Incoming
from aisexec.services.ckpt.state import Checkpoint, Section, Version
from aisexec.services.ckpt.user import User
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import CkptAttributes

class SectionState:
    """The part of `state.Section` that overwrites need."""

    data: Buffer | None
    """None: this node has not got it yet.  A view may be of a whole message; only a bytearray is written to,
    so what others hold on to never changes."""
    size: int
    expiration: int
    """Nanoseconds since 1970."""
    last_update: int
    """The same, of the clock of who did it."""
    revision: int
    """Equal revisions of a section have equal data."""
    log: list[tuple[int, Buffer]] | None
    """Writes to data that is on its way here: offset and bytes."""

class CheckpointState:
    """The part of `state.Checkpoint` that overwrites need."""

    id: CheckpointId
    attributes: CkptAttributes
    sections: dict[bytes, Section]
    used: int
    """Bytes of all sections."""
    version: Version
    last_update: int
    """When a program last changed it, 0 never."""
    inactive: bool
    """It cannot be used until an active replica is chosen."""
    durable: bool
    """It outlives a power cut: see aisexec.services.ckpt.keeping."""
    lacking: frozenset[int]
    """Nodes that have not got all of it yet."""
    incoming: Incoming | None
    """How far we are with it, if we are one of them."""
    told: int
    """Lists of the sections, as they were at some moment, that are on their way to other nodes: as long as
    there are any, sections do not change but are replaced."""

class OutboxState:
    """The part of `outbox.Outbox` that overwrites need."""

    last_serial: int
    sent: dict[int, Pending]
    unsent: deque[Pending]
    closed: bool
    """The services are being synchronised: nothing is sent."""
    epoch: int
    """That of all nodes; -1 until they have agreed: then nothing that is delivered counts."""
    safe: bool
    """All operations are like those in SAFE."""
    transitional: bool
    """From here on other members may get other operations."""

class Pending:
    """An operation that this node has ordered, until it is carried out here."""

    user: User | None
    """None when nobody waits for an answer."""
    function: int
    checkpoint: Checkpoint | None
    request: bytes
    number: int
    """What the client calls the checkpoint."""

    def __init__(
        self, user: User | None, function: int, checkpoint: Checkpoint | None, request: bytes, number: int = 0
    ) -> None: ...
