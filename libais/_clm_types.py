"""Data types of the cluster membership API."""

from __future__ import annotations

from dataclasses import dataclass

from aisexec_ipc.layouts.clm import ClmChange, ClmNode, ClmNotification
from aisexec_ipc.layouts.sa import name_of

Change = ClmChange


@dataclass(frozen=True, slots=True)
class Node:
    """A node of the cluster (SaClmClusterNodeT).

    boot_timestamp: when the machine booted, in seconds since the epoch; unknown for a corosync node.
    initial_view_number: the number of the view in which the node became a member.
    Both are 0 if the node is not a member.
    """

    nodeid: int
    name: str
    address: str
    member: bool
    boot_timestamp: float
    initial_view_number: int


@dataclass(frozen=True, slots=True)
class Notification:
    """A node and the change in its membership (SaClmClusterNotificationT)."""

    node: Node
    change: ClmChange


@dataclass(frozen=True, slots=True)
class View:
    """The cluster membership, or the changes to it (SaClmClusterNotificationBufferT).

    number: the view number, which only increases and is the same on all members.
    member_count: the number of members in the view, including those that are not listed.
    """

    number: int
    member_count: int
    notifications: tuple[Notification, ...]

    @property
    def members(self) -> tuple[Node, ...]:
        """The listed nodes that are members.  The list is complete unless only changes are tracked."""
        return tuple(item.node for item in self.notifications if item.node.member)

    @property
    def joined(self) -> tuple[Node, ...]:
        """The nodes that joined in this view."""
        return self._changed(ClmChange.JOINED)

    @property
    def left(self) -> tuple[Node, ...]:
        """The nodes that left in this view.  A node that has already rejoined is also in `joined`."""
        return self._changed(ClmChange.LEFT)

    def _changed(self, change: ClmChange) -> tuple[Node, ...]:
        return tuple(item.node for item in self.notifications if item.change == change)


@dataclass(frozen=True, slots=True)
class NodeFound:
    """The result of `cluster_node_get_async`.  `node` is None if there is no such node."""

    invocation: int
    node: Node | None


def to_node(node: ClmNode) -> Node:
    """Convert a node from its IPC form.  Raises ValueError if the length of its name is invalid."""
    return Node(
        nodeid=node.nodeid,
        name=name_of(node.name).decode(errors="surrogateescape"),
        address=node.address[: node.address_length].decode(errors="surrogateescape"),
        member=bool(node.member),
        boot_timestamp=node.boot_timestamp / 1e9,
        initial_view_number=node.initial_view_number,
    )


def to_view(number: int, member_count: int, notifications: tuple[ClmNotification, ...]) -> View:
    """Convert notifications from their IPC form to a `View`.  Raises ValueError if a field is invalid."""
    items = tuple(Notification(to_node(item.node), ClmChange(item.change)) for item in notifications)
    return View(number, member_count, items)
