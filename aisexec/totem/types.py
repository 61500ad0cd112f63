"""The types at the boundary of the protocol core: ring ids, configurations, effects and the upper layer."""

from __future__ import annotations

from typing import NamedTuple, Protocol

from aisexec_ipc.layout import U32, U64


class Stall(NamedTuple):
    """What one node knows about a message that retransmissions do not get to all members."""

    members: tuple[int, ...]
    lacking: tuple[int, ...]
    """The members that are known to lack the message. There may be more."""
    sender: int
    """The member that retransmits it, unless that one lacks it too. It is 0 if all members lack it."""
    faulty: int
    """The member whose line loses the message, or 0 if this node cannot tell."""
    blocks_sync: bool = False
    """True if a membership change waits for the message, in Totem's recovery or in synchronisation."""


class RingId(NamedTuple):
    """Identifies a membership by its representative's nodeid and a sequence number that never decreases."""

    rep: U32
    seq: U64

    def __str__(self) -> str:
        return f"{self.rep:x}.{self.seq:x}"


class Configuration(NamedTuple):
    """A configuration change of extended virtual synchrony.

    A transitional configuration closes the old ring: `members` move on to the new ring and `left` do not. The
    regular configuration that follows opens the new ring: `members` is the full list, and `joined` are those
    that were not in this node's old ring. Both carry the id of the new ring.
    """

    transitional: bool
    members: tuple[int, ...]
    left: tuple[int, ...]
    joined: tuple[int, ...]
    ring_id: RingId
    failed: tuple[int, ...] = ()
    """Those of `left` whose leave message has not arrived."""


class Unicast(NamedTuple):
    """Send `frame` to one member, which may be this node."""

    nodeid: int
    frame: bytes


class Broadcast(NamedTuple):
    """Send `frame` to all other nodes; the core has already taken its own copy."""

    frame: bytes


class Broadcasts(NamedTuple):
    """Send the consecutively numbered `frames` of one token visit to all other nodes, in order."""

    frames: list[bytes]


class StoreRingId(NamedTuple):
    """Write the ring sequence number to stable storage before any later effect is carried out."""

    seq: int


class Log(NamedTuple):
    """A log record with corosync's subsystem tag, a syslog priority (8 is trace) and a text."""

    subsystem: str
    priority: int
    text: str


class InterfaceCheck(NamedTuple):
    """Check whether the network interface still works, because the token was lost or the node is alone."""


class PathCheck(NamedTuple):
    """Probe the path MTU to a node, because long frames are lost however often they are retransmitted."""

    nodeid: int
    suspected: bool = False
    """True if lost frames are not known to be long. The result is then logged only if a limit is found."""


Effect = Unicast | Broadcast | Broadcasts | StoreRingId | Log | InterfaceCheck | PathCheck

LOG_CRIT, LOG_ERR, LOG_WARNING, LOG_NOTICE, LOG_INFO, LOG_DEBUG, LOG_TRACE = 2, 3, 4, 5, 6, 7, 8


class Upper(Protocol):
    """The layer above Totem. Its methods are called synchronously, in the ring's total order."""

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        """Deliver a complete message that `nodeid` sent to `group`."""

    def configuration(self, change: Configuration) -> None:
        """Deliver a membership change."""

    def token_passed(self) -> None:
        """Handle the forwarding of the token, once for each call_when_token_passed()."""
