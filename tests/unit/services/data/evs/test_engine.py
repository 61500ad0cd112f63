"""The EVS service: message routing, and the rejection of invalid requests and messages."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from aisexec.services.base.service import AnomalyError, Client
from aisexec.services.data.evs.engine import Evs
from aisexec.services.data.evs.limits import EVS_GROUPS_PER_CLIENT_MAX
from aisexec.services.data.evs.messages import EVS_MCAST, MCAST, EvsMcast
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.evs import (
    EVS_DELIVER_EVENT,
    EVS_GROUPS_RESPONSE,
    EVS_MCAST_GROUPS_REQUEST,
    GROUP_SIZE,
    GROUPS_PER_MESSAGE_MAX,
    MESSAGE_MAX,
    EvsEvent,
    EvsMcastGroupsRequest,
    EvsRequest,
    unpack_confchg,
    unpack_membership,
)
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from tests.harness.shared.unit.evs_requests import groups_request, keys, to_joined
from tests.unit.services.support import StageContext

REGULAR = Configuration(False, (1, 2), (), (2,), RingId(1, 9))


def to_groups(groups: Sequence[str], message: bytes) -> bytes:
    size = EVS_MCAST_GROUPS_REQUEST.size + GROUP_SIZE * len(groups) + len(message)
    request = EvsMcastGroupsRequest(EvsRequest.MCAST_GROUPS, size, 2, len(groups), len(message))
    return EVS_MCAST_GROUPS_REQUEST.pack(request) + keys(groups) + message


class Node:
    """The EVS engine of node 1, whose multicasts are delivered on demand."""

    def __init__(self, clients: int) -> None:
        self.context = StageContext(1)
        self.evs = Evs(self.context)
        self.evs.on_configuration(REGULAR)
        self.clients = [Client(number, 100 + number, 0, 0) for number in range(clients)]
        for client in self.clients:
            self.evs.on_connected(client)

    def ask(self, client: int, request: bytes) -> CsError | None:
        """Make a call and return the error of its response, or None if there is no response."""
        number = REQUEST_HEADER.unpack(request).id
        self.evs.requests()[number].handler(self.clients[client], request)
        if not self.context.answers:
            return None
        return CsError(RESPONSE_HEADER.unpack(self.context.answers[-1][1]).error)

    def join(self, client: int, *groups: str) -> CsError | None:
        return self.ask(client, groups_request(EvsRequest.JOIN, groups))

    def leave(self, client: int, *groups: str) -> CsError | None:
        return self.ask(client, groups_request(EvsRequest.LEAVE, groups))

    def deliver(self) -> list[tuple[int, bytes]]:
        """Return the messages that each client has received."""
        self.context.events.clear()
        for message in self.context.sent:
            self.evs.messages()[MCAST].handler(2, message)
        self.context.sent.clear()
        assert all(EVS_DELIVER_EVENT.unpack(event).nodeid == 2 for _, event in self.context.events)
        return [(client, event[EVS_DELIVER_EVENT.size :]) for client, event in self.context.events]


def test_client_in_several_addressed_groups_gets_the_message_once() -> None:
    node = Node(4)
    node.join(0, "a", "b")
    node.join(1, "b")
    node.join(2, "c")
    node.ask(0, to_joined(b"to a and b"))
    node.ask(3, to_groups(["b", "c", "a"], b"to all"))
    node.ask(3, to_groups([], b"to nobody"))
    node.ask(3, to_joined(b"to nobody"))
    assert node.deliver() == [(0, b"to a and b"), (1, b"to a and b"), *((n, b"to all") for n in (0, 1, 2))]
    assert node.leave(0, "b") is CsError.OK
    node.evs.on_disconnected(node.clients[1])
    node.ask(0, to_groups(["b", "c"], b"x"))
    node.ask(0, to_joined(b"y"))
    assert node.deliver() == [(2, b"x"), (0, b"y")]


def test_groups_are_joined_and_left_all_or_none() -> None:
    node = Node(1)
    assert node.join(0, "a", "a", "b") is CsError.OK
    assert node.join(0, "a") is CsError.OK
    assert node.leave(0, "a", "c") is CsError.NOT_EXIST
    assert EVS_GROUPS_RESPONSE.unpack(node.context.answers[-1][1]).joined_count == 2
    many = [str(number) for number in range(EVS_GROUPS_PER_CLIENT_MAX - 1)]
    assert node.join(0, *many) is CsError.TOO_MANY_GROUPS
    assert node.join(0, *many[1:]) is CsError.OK
    assert node.leave(0, "a", "b", *many[1:]) is CsError.OK
    assert node.evs.counters() == {"groups": 0, "joined": 0}


def test_configurations_reach_all_clients_in_order() -> None:
    node = Node(1)
    node.join(0, "a")
    assert unpack_confchg(node.context.events[0][1])[:4] == (1, 9, False, (1, 2))
    node.context.events.clear()
    message = EVS_MCAST.pack(EvsMcast(node.evs.header(MCAST, 0), 1)) + keys(["a"])
    handler = node.evs.messages()[MCAST].handler
    handler(2, message + b"before")
    node.evs.on_configuration(Configuration(True, (1,), (2,), (), RingId(1, 13)))
    handler(2, message + b"between")
    node.evs.on_configuration(Configuration(False, (1, 3), (), (3,), RingId(1, 13)))
    kinds = [RESPONSE_HEADER.unpack(event).id for _, event in node.context.events]
    assert kinds == [EvsEvent.DELIVER, EvsEvent.CONFCHG, EvsEvent.DELIVER, EvsEvent.CONFCHG]
    changes = [unpack_confchg(event) for _, event in node.context.events[1::2]]
    assert changes == [(1, 13, True, (1,), (2,), ()), (1, 13, False, (1, 3), (), (3,))]
    node.ask(0, REQUEST_HEADER.pack(RequestHeader(EvsRequest.MEMBERSHIP_GET, REQUEST_HEADER.size)))
    assert unpack_membership(node.context.answers[-1][1]) == (1, (1, 3))


def test_malformed_requests_disconnect_the_client() -> None:
    too_many = [str(number) for number in range(GROUPS_PER_MESSAGE_MAX + 1)]
    for request in (
        to_groups(too_many, b"x"),
        to_groups(["a"], bytes(MESSAGE_MAX + 1)),
        to_groups(["a", "b"], b"x")[:-40],
        to_joined(b"x")[:-1],
        groups_request(EvsRequest.JOIN, ["a", "b"])[:-1],
    ):
        node = Node(1)
        node.join(0, "a")
        node.ask(0, request)
        assert [client for client, _ in node.context.closed] == [0]
        assert node.context.sent == []


def test_malformed_messages_from_other_nodes_are_rejected() -> None:
    node = Node(1)
    for count, rest in ((GROUPS_PER_MESSAGE_MAX + 1, 4000), (2, 63), (1 << 31, 0), (0, MESSAGE_MAX + 1)):
        message = EVS_MCAST.pack(EvsMcast(node.evs.header(MCAST, 0), count)) + bytes(rest)
        with pytest.raises(AnomalyError):
            node.evs.messages()[MCAST].handler(2, message)
