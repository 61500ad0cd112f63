"""The cluster membership service (SA Forum CLM B.01.01): members with their names and addresses.

A view is a synchronised ring. Its number is the ring's sequence number, so it is equal on all members and
only increases. During synchronisation each node multicasts its own description.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import ClassVar

from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.base.calls import request_table
from aisexec.services.base.service import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.data.clm.messages import CLM_NODE_INFO, NODE_INFO, SERVICE, ClmNodeInfo
from aisexec.services.data.clm.view import NodeReport, changes, next_view
from aisexec.totem.types import RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.clm import (
    ADDRESS_MAX,
    CALLS,
    CLM_NODE_GET_ASYNC_REQUEST,
    CLM_NODE_GET_EVENT,
    CLM_NODE_GET_REQUEST,
    CLM_NODE_GET_RESPONSE,
    CLM_TRACK_REQUEST,
    CLM_TRACK_STOP_RESPONSE,
    LOCAL_NODE_ID,
    NO_NODE,
    SERVICE_NAME,
    ClmAddressFamily,
    ClmChange,
    ClmEvent,
    ClmNode,
    ClmNodeGetEvent,
    ClmNodeGetResponse,
    ClmNotification,
    ClmRequest,
    ClmTrackStopResponse,
    pack_track_event,
    pack_track_response,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.layouts.sa import NAME_MAX, pack_name


class Clm(Service):
    """The cluster membership service on one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec cluster membership service B.01.01"
    subsystem: ClassVar[str] = "CLM"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._boot_time = context.boot_time
        self._began = context.now
        self._tracks: dict[int, Track] = {}
        """The tracking mode of each client: CHANGES or CHANGES_ONLY."""
        self._event_number = 0
        self._view_number = 0
        self._nodes: dict[int, ClmNode] = {}
        """The members of the current view, by node id."""
        # Synchronisation.
        self._synchronising = True
        self._ring_id = RingId(0, 0)
        self._members: tuple[int, ...] = ()
        self._stayed: frozenset[int] = frozenset()
        self._reports: dict[int, NodeReport] = {}
        self._unsent: list[ClmNode] | None = None
        """The node descriptions that we still have to send; None until they have been determined."""
        self._origin = context.nodeid
        self._renamed = False
        """True if our name or address has changed and must be multicast outside synchronisation."""

    def start(self) -> None:
        """Record the start time, from which the daemon's age is counted."""
        self._began = self.context.now

    # ------------------------------------------------------------- node descriptions

    def _described(self, nodeid: int) -> ClmNode:
        """Return a node's description according to the local configuration."""
        options = self.context.options
        address = (options.address_of(nodeid) or "").encode()[:ADDRESS_MAX]
        own_name = self.context.host_name if nodeid == self.context.nodeid else ""
        name = (options.names.get(nodeid) or own_name).encode()[:NAME_MAX] or address
        return NO_NODE._replace(
            nodeid=nodeid,
            address_family=ClmAddressFamily.INET6 if b":" in address else ClmAddressFamily.INET,
            address_length=len(address),
            address=address,
            name=pack_name(name),
        )

    def _member(self, nodeid: int) -> ClmNode:
        return self._described(nodeid)._replace(member=True)

    def _ourselves(self) -> ClmNode:
        here = self.context.nodeid
        known = self._nodes.get(here, NO_NODE)
        return self._member(here)._replace(
            boot_timestamp=self._boot_time, initial_view_number=known.initial_view_number
        )

    def _find(self, nodeid: int) -> ClmNode | None:
        """Return the description of a member or of an absent configured node; None for any other."""
        if nodeid == LOCAL_NODE_ID:
            nodeid = self.context.nodeid
        if nodeid not in self._nodes and nodeid in self.context.options.addresses:
            return self._described(nodeid)
        return self._nodes.get(nodeid)

    # ------------------------------------------------------------- requests

    def requests(self) -> Mapping[int, Request]:
        handlers = {
            ClmRequest.TRACK: self._track,
            ClmRequest.TRACK_STOP: self._track_stop,
            ClmRequest.NODE_GET: self._node_get,
            ClmRequest.NODE_GET_ASYNC: self._node_get_async,
        }
        return request_table(handlers, CALLS)

    def on_disconnected(self, client: Client) -> None:
        self._tracks.pop(client.id, None)

    def _track(self, client: Client, message: bytes) -> None:
        request = CLM_TRACK_REQUEST.unpack(message)
        flags, wanted = request.flags, request.flags & (Track.CHANGES | Track.CHANGES_ONLY)
        shown: Sequence[ClmNotification] = ()
        error = CsError.OK
        if not flags or flags & ~sum(Track) or wanted == Track.CHANGES | Track.CHANGES_ONLY:
            error = CsError.BAD_FLAGS
        elif flags & Track.CURRENT:
            shown = [ClmNotification(node, ClmChange.NO_CHANGE) for node in self._nodes.values()]
            if not request.room:
                self._notify([client.id], shown)
                shown = ()
            elif request.room < len(shown):
                shown, error = (), CsError.NO_SPACE
        if wanted and error is CsError.OK:
            self._tracks[client.id] = Track(wanted)
        answer = pack_track_response(error, self._view_number, len(self._nodes), shown)
        self.context.respond(client.id, answer)

    def _track_stop(self, client: Client, message: bytes) -> None:
        error = CsError.OK if self._tracks.pop(client.id, None) else CsError.NOT_EXIST
        answer = ClmTrackStopResponse(
            ClmRequest.TRACK_STOP, CLM_TRACK_STOP_RESPONSE.size, error, self._event_number
        )
        self.context.respond(client.id, CLM_TRACK_STOP_RESPONSE.pack(answer))

    def _node_get(self, client: Client, message: bytes) -> None:
        node = self._find(CLM_NODE_GET_REQUEST.unpack(message).nodeid)
        error = CsError.INVALID_PARAM if node is None else CsError.OK
        answer = ClmNodeGetResponse(
            ClmRequest.NODE_GET, CLM_NODE_GET_RESPONSE.size, error, node or NO_NODE
        )
        self.context.respond(client.id, CLM_NODE_GET_RESPONSE.pack(answer))

    def _node_get_async(self, client: Client, message: bytes) -> None:
        request = CLM_NODE_GET_ASYNC_REQUEST.unpack(message)
        node = self._find(request.nodeid)
        event = ClmNodeGetEvent(
            id=ClmEvent.NODE_GET,
            size=CLM_NODE_GET_EVENT.size,
            error=CsError.INVALID_PARAM if node is None else CsError.OK,
            invocation=request.invocation,
            node=node or NO_NODE,
        )
        self.context.event(client.id, CLM_NODE_GET_EVENT.pack(event))
        answer = ResponseHeader(ClmRequest.NODE_GET_ASYNC, RESPONSE_HEADER.size, CsError.OK)
        self.context.respond(client.id, RESPONSE_HEADER.pack(answer))

    # ------------------------------------------------------------- events

    def _notify(self, clients: Sequence[int], notifications: Sequence[ClmNotification]) -> None:
        self._event_number += 1
        event = pack_track_event(
            self._event_number, self._view_number, len(self._nodes), notifications
        )
        self.context.event_to_all(clients, event)

    def _notify_changes(self, notifications: Sequence[ClmNotification]) -> None:
        """Notify the trackers. Changed nodes come first, as old clients read only one entry per member."""
        changed = [item for item in notifications if item.change != ClmChange.NO_CHANGE]
        if not changed:
            return
        unchanged = [item for item in notifications if item.change == ClmChange.NO_CHANGE]
        for flags, shown in ((Track.CHANGES, changed + unchanged), (Track.CHANGES_ONLY, changed)):
            clients = [client for client, wanted in self._tracks.items() if wanted == flags]
            if clients:
                self._notify(clients, shown)

    # ------------------------------------------------------------- messages

    def messages(self) -> Mapping[int, Message]:
        return {NODE_INFO: Message(self._on_node_info, CLM_NODE_INFO.size)}

    def _send(self, node: ClmNode) -> bool:
        own = node.nodeid == self.context.nodeid
        age = max(0, int((self.context.now - self._began) * 1e9)) if own else 0
        info = ClmNodeInfo(self.header(NODE_INFO, CLM_NODE_INFO.size), age, self._origin, node)
        return self.context.multicast([CLM_NODE_INFO.pack(info)])

    def _on_node_info(self, nodeid: int, message: bytes) -> None:
        info = CLM_NODE_INFO.unpack(message)
        node = info.node
        if node.nodeid not in self._members:
            raise AnomalyError(f"description of node {node.nodeid}, which is not a member")
        if node.nodeid != nodeid and node.nodeid in self.context.members_with(self.id):
            raise AnomalyError(f"description of node {node.nodeid}, which sends its own")
        if node.address_length > ADDRESS_MAX or node.name.length > NAME_MAX:
            raise AnomalyError(f"address of {node.address_length} bytes, name of {node.name.length}")
        if self._synchronising:
            self._reports[node.nodeid] = NodeReport(info.age, info.origin, node)
        elif (known := self._nodes.get(node.nodeid)) is not None:
            named = node._replace(
                boot_timestamp=known.boot_timestamp, initial_view_number=known.initial_view_number
            )
            self._install(self._nodes | {node.nodeid: named}, self._nodes.keys())

    def _install(self, nodes: dict[int, ClmNode], stayed: Collection[int]) -> None:
        old, self._nodes = self._nodes, nodes
        self._notify_changes(list(changes(old, nodes, stayed)))

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Schedule a multicast if our name or address has changed. Those of corosync nodes are not resent."""
        self._renamed = self._ourselves() != self._nodes.get(self.context.nodeid)

    @property
    def wants_token(self) -> bool:
        """True while our changed description is waiting to be sent."""
        return self._renamed and not self._synchronising

    def on_token_passed(self) -> None:
        if self.wants_token and self._send(self._ourselves()):
            self._renamed = False

    # ------------------------------------------------------------- synchronisation

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        self._synchronising = True
        self._ring_id = ring_id
        self._members = tuple(members)
        self._stayed = frozenset(trans)
        self._reports = {}
        self._unsent = None

    def sync_process(self) -> bool:
        """Send our description. The lowest aisexec node also describes the corosync nodes of its old ring."""
        if self._unsent is None:
            here, partners = self.context.nodeid, self.context.members_with(self.id)
            self._origin = min(self._stayed & partners | {here})
            self._unsent = [self._ourselves()]
            if self._origin == here:
                foreign = self._stayed - partners - {here}
                self._unsent += [node for nodeid, node in self._nodes.items() if nodeid in foreign]
        while self._unsent and self._send(self._unsent[-1]):
            self._unsent.pop()
        return not self._unsent

    def sync_activate(self) -> None:
        """Install the new view, which every member computes from the same descriptions."""
        self._synchronising = self._renamed = False
        self._view_number = self._ring_id.seq
        nodes = next_view(self._view_number, self._members, self._reports, self._member)
        self._install(nodes, self._stayed & self._nodes.keys() & nodes.keys())
