"""The cluster membership service, which lists and tracks the cluster's nodes (SA Forum B.01.01).

The names are those of the C library without the prefix: saClmClusterTrack is `Handle.cluster_track`.  Errors
are raised as exceptions from `libais.errors`, one class per SaAisErrorT.

    with clm.Handle(retry_for=30) as handle:
        for node in handle.members():
            print(node.nodeid, node.name, node.address)
        handle.cluster_track(clm.Track.CHANGES)
        for view in handle.events():
            print("joined:", view.joined, "left:", view.left)

For threads, greenlets, asyncio and fork, see `libais.cpg`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_request
from aisexec_ipc.layouts.clm import (
    ANY_NUMBER,
    CLM_NODE_GET_ASYNC_REQUEST,
    CLM_NODE_GET_EVENT,
    CLM_NODE_GET_REQUEST,
    CLM_NODE_GET_RESPONSE,
    CLM_TRACK_EVENT,
    CLM_TRACK_REQUEST,
    CLM_TRACK_RESPONSE,
    CLM_TRACK_STOP_RESPONSE,
    LOCAL_NODE_ID,
    SERVICE_NAME,
    ClmChange,
    ClmEvent,
    ClmNode,
    ClmNodeGetAsyncRequest,
    ClmNodeGetRequest,
    ClmNotification,
    ClmRequest,
    ClmTrackRequest,
    unpack_notifications,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.layouts.sa import name_of
from aisexec_ipc.waiting import Waiter
from libais._common.handle import ServiceHandle
from libais._common.threads import threaded
from libais._common.types import Dispatch
from libais.errors import LibraryError

__all__ = [
    "LOCAL_NODE_ID",
    "Change",
    "Dispatch",
    "Event",
    "Handle",
    "Node",
    "NodeFound",
    "Notification",
    "Track",
    "View",
]

sys.modules["libais._clm_types"] = sys.modules[__name__]  # pickles written by release 1.4.0 name it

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


def _to_node(node: ClmNode) -> Node:
    """Convert a node from its IPC form.  Raises ValueError if the length of its name is invalid."""
    return Node(
        nodeid=node.nodeid,
        name=name_of(node.name).decode(errors="surrogateescape"),
        address=node.address[: node.address_length].decode(errors="surrogateescape"),
        member=bool(node.member),
        boot_timestamp=node.boot_timestamp / 1e9,
        initial_view_number=node.initial_view_number,
    )


def _to_view(number: int, member_count: int, notifications: tuple[ClmNotification, ...]) -> View:
    """Convert notifications from their IPC form to a `View`.  Raises ValueError if a field is invalid."""
    items = tuple(Notification(_to_node(item.node), ClmChange(item.change)) for item in notifications)
    return View(number, member_count, items)


Event = View | NodeFound
TrackCallback = Callable[["Handle", View], object]
NodeGetCallback = Callable[["Handle", NodeFound], object]


class Handle(ServiceHandle[Event]):
    """A connection to the cluster membership service (saClmInitialize).

    track, node_get: called by `dispatch` with the handle and a `View` or `NodeFound`.  `dispatch` drops an
    event that has no callback.  `events` and `aevents` need no callbacks.
    retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    Raises LibraryError if the daemon is not running, NotSupportedError if it is corosync, TryAgainError if it
    is not ready, and AccessError if the user may not connect.
    """

    _prefix = "clm"

    def __init__(
        self,
        track: TrackCallback | None = None,
        node_get: NodeGetCallback | None = None,
        *,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self.track = track
        self.node_get = node_get
        self._stopped_at = 0

    def members(self) -> tuple[Node, ...]:
        """Return the current members of the cluster."""
        return self.cluster_track(Track.CURRENT).members

    def cluster_track(self, flags: Track = Track.CURRENT) -> View:
        """Return the current view, subscribe to later views, or both (saClmClusterTrack).

        flags: CURRENT lists all members in the returned view, which is otherwise empty.  With CHANGES, each
        change sends an event that lists all members and the nodes that left.  With CHANGES_ONLY, the event
        lists only the changes.  A later call replaces the choice between these two.
        Raises BadFlagsError for CHANGES together with CHANGES_ONLY, or if no flag is set.
        """
        what = "saClmClusterTrack"
        request = ClmTrackRequest(ClmRequest.TRACK, CLM_TRACK_REQUEST.size, flags, ANY_NUMBER)
        answer = self._request(what, CLM_TRACK_REQUEST.pack(request))
        head = self._unpack(what, CLM_TRACK_RESPONSE, answer)
        try:
            listed = unpack_notifications(answer, CLM_TRACK_RESPONSE.size, head.notification_count)
            return _to_view(head.view_number, head.member_count, listed)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None

    def cluster_track_stop(self) -> None:
        """Stop tracking membership changes and drop their pending events (saClmClusterTrackStop).

        Raises NotExistError if changes are not being tracked.
        """
        what = "saClmClusterTrackStop"
        answer = self._request(what, pack_request(ClmRequest.TRACK_STOP))
        self._stopped_at = self._unpack(what, CLM_TRACK_STOP_RESPONSE, answer).last_number

    def cluster_node_get(self, nodeid: int = LOCAL_NODE_ID) -> Node:
        """Return a member, or a node in the nodelist that is not currently a member (saClmClusterNodeGet).

        Raises InvalidParamError if there is no such node.
        """
        what = "saClmClusterNodeGet"
        request = ClmNodeGetRequest(ClmRequest.NODE_GET, CLM_NODE_GET_REQUEST.size, nodeid)
        answer = self._request(what, CLM_NODE_GET_REQUEST.pack(request))
        try:
            return _to_node(self._unpack(what, CLM_NODE_GET_RESPONSE, answer).node)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None

    amembers = threaded(members)
    acluster_track = threaded(cluster_track)
    acluster_track_stop = threaded(cluster_track_stop)
    acluster_node_get = threaded(cluster_node_get)

    def cluster_node_get_async(self, invocation: int, nodeid: int = LOCAL_NODE_ID) -> None:
        """Look up a node without waiting (saClmClusterNodeGetAsync).  The result is a `NodeFound` event."""
        request = ClmNodeGetAsyncRequest(
            ClmRequest.NODE_GET_ASYNC, CLM_NODE_GET_ASYNC_REQUEST.size, invocation, nodeid
        )
        self._request("saClmClusterNodeGetAsync", CLM_NODE_GET_ASYNC_REQUEST.pack(request))

    def _decode(self, message: bytes) -> Event | None:
        identifier = RESPONSE_HEADER.unpack(message).id
        if identifier == ClmEvent.TRACK:
            head = CLM_TRACK_EVENT.unpack(message)
            if head.number <= self._stopped_at:
                return None
            listed = unpack_notifications(message, CLM_TRACK_EVENT.size, head.notification_count)
            return _to_view(head.view_number, head.member_count, listed)
        if identifier == ClmEvent.NODE_GET:
            found = CLM_NODE_GET_EVENT.unpack(message)
            return NodeFound(found.invocation, _to_node(found.node) if found.error == CsError.OK else None)
        raise LibraryError(f"the daemon sent an event of unknown type {identifier}")

    def _call_back(self, event: Event) -> None:
        if isinstance(event, View):
            if self.track is not None:
                self.track(self, event)
        elif self.node_get is not None:
            self.node_get(self, event)
