"""Which nodes are in the cluster: the cluster membership service (SA Forum B.01.01).

The names are those of the C library without their prefix: saClmClusterTrack is `Handle.cluster_track`.
Failures are exceptions of `libais.errors`, one class per SaAisErrorT.

    with clm.Handle(retry_for=30) as handle:
        for node in handle.members():
            print(node.nodeid, node.name, node.address)
        handle.cluster_track(clm.Track.CHANGES)
        for view in handle.events():
            print("came:", view.joined, "went:", view.left)

Threads, greenlets, asyncio and fork: as with `libais.cpg`.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec_ipc.errors import CsError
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
    ClmEvent,
    ClmNodeGetAsyncRequest,
    ClmNodeGetRequest,
    ClmRequest,
    ClmTrackRequest,
    unpack_notifications,
)
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.waiting import Waiter
from libais._clm_types import Change, Node, NodeFound, Notification, View, to_node, to_view
from libais._handle import ServiceHandle
from libais._types import Dispatch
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

Event = View | NodeFound
TrackCallback = Callable[["Handle", View], object]
NodeGetCallback = Callable[["Handle", NodeFound], object]


class Handle(ServiceHandle[Event]):
    """A connection to the cluster membership service.  saClmInitialize.

    track, node_get: callbacks of `dispatch`, called with the handle and a `View` or `NodeFound`; an event
    without callback is dropped.  `events` and `aevents` need none of them.
    retry_for, connect_timeout, waiter: as in `libais.cpg.Handle`.

    Raises LibraryError when no executive runs, NotSupportedError when it is corosync, TryAgainError when it
    is not ready yet, AccessError.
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
        """The nodes that are in the cluster now."""
        return self.cluster_track(Track.CURRENT).members

    def cluster_track(self, flags: Track = Track.CURRENT) -> View:
        """The view now, events about later ones, or both.  saClmClusterTrack.

        flags: CURRENT lists all members in the returned view, which else lists none; CHANGES brings an event
        with all members and those that left whenever something changes, CHANGES_ONLY one with what has
        changed.  The latest of the two counts.
        Raises BadFlagsError for CHANGES and CHANGES_ONLY together, or none of the three.
        """
        what = "saClmClusterTrack"
        request = ClmTrackRequest(ClmRequest.TRACK, CLM_TRACK_REQUEST.size, flags, ANY_NUMBER)
        answer = self._request(what, CLM_TRACK_REQUEST.pack(request))
        head = self._unpack(what, CLM_TRACK_RESPONSE, answer)
        try:
            listed = unpack_notifications(answer, CLM_TRACK_RESPONSE.size, head.notification_count)
            return to_view(head.view_number, head.member_count, listed)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None

    def cluster_track_stop(self) -> None:
        """No more events about changes, not even those that wait.  saClmClusterTrackStop.

        Raises NotExistError when changes are not tracked.
        """
        what = "saClmClusterTrackStop"
        answer = self._request(what, _head(ClmRequest.TRACK_STOP))
        self._stopped_at = self._unpack(what, CLM_TRACK_STOP_RESPONSE, answer).last_number

    def cluster_node_get(self, nodeid: int = LOCAL_NODE_ID) -> Node:
        """A member, or a node of the nodelist that is none now.  saClmClusterNodeGet.

        Raises InvalidParamError when there is no such node.
        """
        what = "saClmClusterNodeGet"
        request = ClmNodeGetRequest(ClmRequest.NODE_GET, CLM_NODE_GET_REQUEST.size, nodeid)
        answer = self._request(what, CLM_NODE_GET_REQUEST.pack(request))
        try:
            return to_node(self._unpack(what, CLM_NODE_GET_RESPONSE, answer).node)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None

    def cluster_node_get_async(self, invocation: int, nodeid: int = LOCAL_NODE_ID) -> None:
        """The same, the answer comes as event `NodeFound` with this number.  saClmClusterNodeGetAsync."""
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
            return to_view(head.view_number, head.member_count, listed)
        if identifier == ClmEvent.NODE_GET:
            found = CLM_NODE_GET_EVENT.unpack(message)
            return NodeFound(found.invocation, to_node(found.node) if found.error == CsError.OK else None)
        raise LibraryError(f"the executive sent an event of unknown kind {identifier}")

    def _call_back(self, event: Event) -> None:
        if isinstance(event, View):
            if self.track is not None:
                self.track(self, event)
        elif self.node_get is not None:
            self.node_get(self, event)


def _head(identifier: int) -> bytes:
    return REQUEST_HEADER.pack(RequestHeader(identifier, REQUEST_HEADER.size))
