"""The local state of one client connection to the message service."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from aisexec.services.base.service import Client


class Opened(NamedTuple):
    """A queue that a client has open or is opening."""

    serial: int
    """Serial number of the Open operation."""
    name: bytes
    flags: int


@dataclass(slots=True)
class Connection:
    """The open queues, tracked groups and asynchronous calls of one client."""

    client: Client
    opens: dict[int, Opened] = field(default_factory=dict)
    """The open queues, by the client's handle number."""
    tracks: dict[bytes, int] = field(default_factory=dict)
    """The SA_TRACK_* flags of each group that the client tracks."""
    in_flight: int = 0
    """The number of asynchronous calls whose operations have not been delivered yet."""
    deferred: deque[Callable[[], None]] = field(default_factory=deque)
    """Requests deferred until earlier asynchronous calls finish, so that results arrive in call order."""
