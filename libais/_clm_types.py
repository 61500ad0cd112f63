"""Nodes and views as Python programs see them."""

from __future__ import annotations

from dataclasses import dataclass

from aisexec_ipc.layouts.clm import ClmChange, ClmNode, ClmNotification
from aisexec_ipc.layouts.sa import name_of

Change = ClmChange


@dataclass(frozen=True, slots=True)
class Node:
    """A node of the cluster (SaClmClusterNodeT).

    boot_timestamp: when its computer was started, in seconds since 1970.  initial_view_number: of the view
    in which it became a member.  Both are 0 when it is no member; of a node that runs corosync the first is
    not known either.
    """

    nodeid: int
    name: str
    address: str
    member: bool
    boot_timestamp: float
    initial_view_number: int


@dataclass(frozen=True, slots=True)
class Notification:
    """A node and what has happened to it (SaClmClusterNotificationT)."""

    node: Node
    change: ClmChange


@dataclass(frozen=True, slots=True)
class View:
    """The membership, or what has changed in it (SaClmClusterNotificationBufferT).

    number: the same on all members, and only growing.  member_count: members of the view, whatever is listed.
    """

    number: int
    member_count: int
    notifications: tuple[Notification, ...]

    @property
    def members(self) -> tuple[Node, ...]:
        """The listed nodes that are members: all of them, unless only changes are tracked."""
        return tuple(item.node for item in self.notifications if item.node.member)

    @property
    def joined(self) -> tuple[Node, ...]:
        """Nodes that have come."""
        return self._changed(ClmChange.JOINED)

    @property
    def left(self) -> tuple[Node, ...]:
        """Nodes that have gone; one that is back already is in `joined`, too."""
        return self._changed(ClmChange.LEFT)

    def _changed(self, change: ClmChange) -> tuple[Node, ...]:
        return tuple(item.node for item in self.notifications if item.change == change)


@dataclass(frozen=True, slots=True)
class NodeFound:
    """The answer to `cluster_node_get_async`: None when there is no such node."""

    invocation: int
    node: Node | None


def to_node(node: ClmNode) -> Node:
    """Raises ValueError when its name's length is out of range."""
    return Node(
        nodeid=node.nodeid,
        name=name_of(node.name).decode(errors="surrogateescape"),
        address=node.address[: node.address_length].decode(errors="surrogateescape"),
        member=bool(node.member),
        boot_timestamp=node.boot_timestamp / 1e9,
        initial_view_number=node.initial_view_number,
    )


def to_view(number: int, member_count: int, notifications: tuple[ClmNotification, ...]) -> View:
    """Raises ValueError when something in it is out of range."""
    items = tuple(Notification(to_node(item.node), ClmChange(item.change)) for item in notifications)
    return View(number, member_count, items)
