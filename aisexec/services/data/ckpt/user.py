"""The state of one client connection to the checkpoint service."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from aisexec.services.data.ckpt._state import Pending as Pending
from aisexec.services.data.ckpt.state import Checkpoint


class Handle:
    """A client's handle of an open checkpoint."""

    __slots__ = ("checkpoint", "flags")

    def __init__(self, checkpoint: Checkpoint, flags: int) -> None:
        self.checkpoint: Checkpoint | None = checkpoint
        """The open checkpoint, or None if all nodes with a complete copy of it have been lost."""
        self.flags = flags


@dataclass(slots=True)
class Iteration:
    """An open iteration over sections. It skips sections that are deleted in the meantime."""

    checkpoint: int
    """The client's handle number for the checkpoint."""
    keys: deque[bytes]


@dataclass(slots=True)
class User:
    """One client connection."""

    id: int
    busy: bool = False
    """True while a request is in progress. Further requests are queued."""
    queue: deque[bytes] = field(default_factory=deque)
    queued_bytes: int = 0
    deferred: bytes = b""
    """The current request, if it is waiting for a state transfer or for a commit."""
    handles: dict[int, Handle] = field(default_factory=dict)
    opening: set[int] = field(default_factory=set)
    """The handle numbers of the opens in progress."""
    iterations: dict[int, Iteration] = field(default_factory=dict)
    last_iteration: int = 0
