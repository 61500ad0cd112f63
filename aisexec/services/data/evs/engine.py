"""The extended virtual synchrony (EVS) service: ordered group messages and configuration changes.

Group membership is local to each node. Messages go to all nodes, and each delivers them to its clients in the
addressed groups. Joining and leaving therefore need no messages, and there is no state to synchronise.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import chain
from typing import ClassVar

from aisexec.services.base.calls import request_table, with_client_state
from aisexec.services.base.service import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.data.evs.limits import EVS_GROUPS_PER_CLIENT_MAX, EVS_GROUPS_TOTAL_MAX, EVS_ROUTES_MAX
from aisexec.services.data.evs.messages import EVS_MCAST, MCAST, SERVICE, EvsMcast
from aisexec.totem.types import Configuration
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.evs import (
    CALLS,
    EVS_GROUPS_REQUEST,
    EVS_GROUPS_RESPONSE,
    EVS_MCAST_GROUPS_REQUEST,
    EVS_MCAST_JOINED_REQUEST,
    GROUP_SIZE,
    GROUPS_PER_MESSAGE_MAX,
    MESSAGE_MAX,
    SERVICE_NAME,
    Confchg,
    EvsGroupsResponse,
    EvsGuarantee,
    EvsRequest,
    pack_confchg,
    pack_deliver,
    pack_membership,
    unpack_groups,
)


class EvsClient:
    """An EVS client and its groups, in the order in which it joined them."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.groups: dict[bytes, None] = {}

    def may_send(self) -> bool:
        """Return True if the client is in at least one group, and in no more than one message can address."""
        return 0 < len(self.groups) <= GROUPS_PER_MESSAGE_MAX


class Evs(Service):
    """The extended virtual synchrony service on one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec extended virtual synchrony service"
    subsystem: ClassVar[str] = "EVS"
    socket: ClassVar[str | None] = SERVICE_NAME

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._clients: dict[int, EvsClient] = {}
        self._groups: dict[bytes, dict[int, None]] = {}
        """The ids of the clients in each group."""
        self._joined = 0
        """The total number of group memberships of all clients."""
        self._routes: dict[bytes, tuple[int, ...]] = {}
        """A cache of the receivers for each combination of addressed groups."""
        self._last = Confchg(0, 0, False, (), (), ())
        """The most recently delivered configuration."""

    def counters(self) -> Mapping[str, int]:
        return {"groups": len(self._groups), "joined": self._joined}

    # ------------------------------------------------------------- clients

    def requests(self) -> Mapping[int, Request]:
        handlers = {
            EvsRequest.JOIN: self._join,
            EvsRequest.LEAVE: self._leave,
            EvsRequest.MCAST_JOINED: self._mcast_joined,
            EvsRequest.MCAST_GROUPS: self._mcast_groups,
            EvsRequest.MEMBERSHIP_GET: self._membership_get,
        }
        served = {
            number: with_client_state(self.context, self._clients.__getitem__, handler)
            for number, handler in handlers.items()
        }
        return request_table(served, CALLS)

    def on_connected(self, client: Client) -> None:
        """Register a client and send it the current configuration as its first event."""
        self._clients[client.id] = EvsClient(client)
        self.context.event(client.id, pack_confchg(self._last))

    def on_disconnected(self, client: Client) -> None:
        self.heads.pop(client.id, None)
        evs = self._clients.pop(client.id)
        for group in evs.groups:
            self._remove(group, client.id)

    def _join(self, evs: EvsClient, message: bytes) -> None:
        """Join all the requested groups or none. Groups already joined do not count towards the limits."""
        count = EVS_GROUPS_REQUEST.unpack(message).group_count
        wanted = dict.fromkeys(unpack_groups(message, EVS_GROUPS_REQUEST.size, count))
        new = [group for group in wanted if group not in evs.groups]
        error = CsError.OK
        if len(evs.groups) + len(new) > EVS_GROUPS_PER_CLIENT_MAX:
            error = CsError.TOO_MANY_GROUPS
        elif self._joined + len(new) > EVS_GROUPS_TOTAL_MAX:
            error = CsError.NO_RESOURCES
        else:
            for group in new:
                evs.groups[group] = None
                self._groups.setdefault(group, {})[evs.client.id] = None
            self._joined += len(new)
        self._changed(evs, EvsRequest.JOIN, error)

    def _leave(self, evs: EvsClient, message: bytes) -> None:
        """Leave all the requested groups, or none if the client is not in one of them."""
        count = EVS_GROUPS_REQUEST.unpack(message).group_count
        unwanted = dict.fromkeys(unpack_groups(message, EVS_GROUPS_REQUEST.size, count))
        error = CsError.OK if unwanted.keys() <= evs.groups.keys() else CsError.NOT_EXIST
        if error is CsError.OK:
            for group in unwanted:
                del evs.groups[group]
                self._remove(group, evs.client.id)
        self._changed(evs, EvsRequest.LEAVE, error)

    def _remove(self, group: bytes, client: int) -> None:
        members = self._groups[group]
        del members[client]
        if not members:
            del self._groups[group]
        self._joined -= 1
        self._routes.clear()

    def _changed(self, evs: EvsClient, request: EvsRequest, error: CsError) -> None:
        self._routes.clear()
        if evs.may_send():
            self.heads[evs.client.id] = self._head(evs.groups, 0)
        else:
            self.heads.pop(evs.client.id, None)
        answer = EvsGroupsResponse(request, EVS_GROUPS_RESPONSE.size, error, len(evs.groups))
        self.context.respond(evs.client.id, EVS_GROUPS_RESPONSE.pack(answer))

    def _membership_get(self, evs: EvsClient, message: bytes) -> None:
        self.context.respond(evs.client.id, pack_membership(self.context.nodeid, self._last.members))

    # ------------------------------------------------------------- sending

    def _head(self, groups: Collection[bytes], size: int) -> bytes:
        """Return the header and group list for a message whose total size is `size` bytes."""
        return EVS_MCAST.pack(EvsMcast(self.header(MCAST, size), len(groups))) + b"".join(groups)

    def _mcast_joined(self, evs: EvsClient, message: bytes) -> None:
        """Multicast to all the client's groups. The message is dropped if it is in none, or in too many."""
        request = EVS_MCAST_JOINED_REQUEST.unpack(message)
        body = payload(message, EVS_MCAST_JOINED_REQUEST.size, request.message_size)
        if evs.may_send():
            self._multicast(evs.groups, body, request.guarantee)

    def _mcast_groups(self, evs: EvsClient, message: bytes) -> None:
        request = EVS_MCAST_GROUPS_REQUEST.unpack(message)
        if request.group_count > GROUPS_PER_MESSAGE_MAX:
            raise BadMessageError(f"message to {request.group_count} groups, limit {GROUPS_PER_MESSAGE_MAX}")
        groups = unpack_groups(message, EVS_MCAST_GROUPS_REQUEST.size, request.group_count)
        start = EVS_MCAST_GROUPS_REQUEST.size + GROUP_SIZE * len(groups)
        body = payload(message, start, request.message_size)
        if groups:
            self._multicast(groups, body, request.guarantee)

    def _multicast(self, groups: Collection[bytes], body: bytes, guarantee: int) -> None:
        if len(body) > MESSAGE_MAX:
            raise BadMessageError(f"message of {len(body)} bytes, limit {MESSAGE_MAX}")
        size = EVS_MCAST.size + GROUP_SIZE * len(groups) + len(body)
        self.context.multicast([self._head(groups, size), body], safe=guarantee == EvsGuarantee.SAFE)

    # ------------------------------------------------------------- delivery

    def messages(self) -> Mapping[int, Message]:
        return {MCAST: Message(self._delivered, EVS_MCAST.size)}

    def _delivered(self, nodeid: int, message: bytes) -> None:
        count = EVS_MCAST.unpack(message).group_count
        if count > GROUPS_PER_MESSAGE_MAX:
            raise AnomalyError(f"message to {count} groups, limit {GROUPS_PER_MESSAGE_MAX}")
        start = EVS_MCAST.size + GROUP_SIZE * count
        size = len(message) - start
        if not 0 <= size <= MESSAGE_MAX:
            raise AnomalyError(f"message of {size} bytes to {count} groups")
        receivers = self.receivers(message[EVS_MCAST.size : start])
        if receivers:
            self.context.event_to_all(receivers, pack_deliver(nodeid, size), memoryview(message)[start:])

    def receivers(self, keys: bytes) -> tuple[int, ...]:
        """Return each local client that is in any of the groups whose names are concatenated in `keys`."""
        found = self._routes.get(keys)
        if found is None:
            groups = unpack_groups(keys, 0, len(keys) // GROUP_SIZE)
            members = (self._groups.get(group, ()) for group in groups)
            found = tuple(dict.fromkeys(chain.from_iterable(members)))
            if len(self._routes) >= EVS_ROUTES_MAX:
                self._routes.clear()
            self._routes[keys] = found
        return found

    def on_configuration(self, change: Configuration) -> None:
        """Send a configuration change to all clients, whatever their groups."""
        ring = change.ring_id
        self._last = Confchg(
            ring.rep, ring.seq, change.transitional, change.members, change.left, change.joined
        )
        self.context.event_to_all(list(self._clients), pack_confchg(self._last))
