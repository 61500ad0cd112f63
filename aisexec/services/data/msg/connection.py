"""The local state of one client connection to the message service."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

from aisexec.services.base.service import Client
from aisexec.services.data.msg.queue import Area
from aisexec.services.data.msg.table import Change
from aisexec_ipc.layouts.msg import MsgChange
from aisexec_ipc.structure import NamedTuple


class Opened(NamedTuple):
    """A queue that a client has open or is opening."""

    serial: int
    """Serial number of the Open operation."""
    name: bytes
    flags: int


class Missed(NamedTuple):
    """The changes of a group of which a client has not been notified yet."""

    flags: int
    last: Change
    queues: dict[bytes, MsgChange]
    """The net change of each queue."""


@dataclass(slots=True)
class Connection:
    """The open queues, tracked groups and asynchronous calls of one client."""

    client: Client
    has_left: bool = False
    opens: dict[int, Opened] = field(default_factory=dict)
    """The open queues, by the client's handle number."""
    tracks: dict[bytes, int] = field(default_factory=dict)
    """The SA_TRACK_* flags of each group that the client tracks."""
    in_flight: int = 0
    """The number of asynchronous calls whose operations have not been delivered yet."""
    longest: int = 0
    """An upper limit of the data size of the sends among them."""
    stream: Area | None = None
    """The area to which all those calls send, if they are all sends without a delivery notification."""
    deferred: deque[Callable[[], None]] = field(default_factory=deque)
    """Requests deferred until earlier asynchronous calls finish, so that results arrive in call order."""
    allowance: int = 0
    """The bytes of notices that may be sent before the client's backlog is checked again."""
    allowed_at: float = -inf
    behind: dict[int | bytes, Callable[[], None]] = field(default_factory=dict)
    """What sends the notices that wait for room, by the serial number of an open queue or a group's name."""
    is_polled: bool = False
    missed: dict[bytes, Missed] = field(default_factory=dict)
    """The changes of each group that wait for room."""
    deleted: dict[bytes, int] = field(default_factory=dict)
    """The policy of each deleted group whose last notice waits for room."""
