"""The lock service's records of local clients: their handles, held locks and pending requests."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum

from aisexec.services.base.listings import Listings
from aisexec.services.base.service import Client
from aisexec.services.base.tickets import BlockedCall
from aisexec.services.data.lck.messages import LockRequest
from aisexec_ipc.structure import NamedTuple


class Opened(NamedTuple):
    """A resource that a client has open or is opening."""

    name: bytes
    serial: int


@dataclass(slots=True)
class Session:
    """The lock service's state for one client connection."""

    client: Client
    opens: dict[int, Opened] = field(default_factory=dict)
    """The open resources, keyed by the client's resource handle."""
    locks: dict[int, int] = field(default_factory=dict)
    """The serial numbers of held and requested locks, keyed by the client's lock id."""
    listings: Listings = field(default_factory=Listings)


class Holder(NamedTuple):
    """A local client that has been told that it holds a lock."""

    session: Session
    lock: int
    """The client's id for the lock."""
    number: int
    """The lock's fencing token."""


class Reply(Enum):
    """How the outcome of a lock request will reach its client."""

    RESPONSE = "as the response to the LOCK call, which is still unanswered"
    TICKET = "as the response to a WAIT call with the ticket that LOCK returned"
    EVENT = "as a notification, because the call was asynchronous"


@dataclass(slots=True, kw_only=True)
class PendingLock(BlockedCall):
    """A lock request whose outcome is not yet decided, or not yet collected by its client."""

    session: Session
    lock: int
    """The client's id for the lock."""
    reply: Reply
    cancelled: bool = False
    """True if the client no longer wants the lock. The request in flight may still be granted."""
    withheld: bool = False
    """True if the table has granted the lock, but it is not yet safe to tell the client."""
    refused_number: int = 0
    """The fencing token of a grant that came from another partition's table, and is being given back."""
    message: LockRequest
    """The multicast request, kept in case it has to be sent again."""
