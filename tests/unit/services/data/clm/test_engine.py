"""The cluster membership service must give all nodes the same view (SA Forum B.01.01)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.base.service import AnomalyError, Client
from aisexec.services.data.clm.engine import Clm
from aisexec.services.data.clm.messages import CLM_NODE_INFO, NODE_INFO, ClmNodeInfo
from aisexec.totem.types import RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.clm import (
    ANY_NUMBER,
    CLM_NODE_GET_REQUEST,
    CLM_NODE_GET_RESPONSE,
    CLM_TRACK_EVENT,
    CLM_TRACK_REQUEST,
    CLM_TRACK_RESPONSE,
    CLM_TRACK_STOP_RESPONSE,
    ClmChange,
    ClmNode,
    ClmNodeGetRequest,
    ClmRequest,
    ClmTrackRequest,
    unpack_notifications,
)
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader
from aisexec_ipc.layouts.quorum import Track
from tests.unit.services.support import StageContext

ADDRESSES = {1: "10.0.0.1", 2: "10.0.0.2", 3: "fd00::3", 4: "10.0.0.4"}
NAMES = {1: "one", 2: "two", 4: "four"}
PROGRAM = Client(7, 4711, 0, 0)


class Context(StageContext):
    """A test context in which `speaking` holds the members that run this service."""

    speaking: frozenset[int] = frozenset()

    def members_with(self, service: int) -> frozenset[int]:
        return self.speaking


class Node:
    """A membership engine with one client that tracks changes."""

    def __init__(self, nodeid: int, now: float) -> None:
        self.context = Context(nodeid)
        self.context.now = now
        self.context.boot_time = nodeid * 1000
        self.context.host_name = f"host{nodeid}"
        self.context.options = ExecutiveOptions(addresses=ADDRESSES, names=NAMES)
        self.clm = Clm(self.context)
        self.clm.start()
        self.came_from = [nodeid]
        assert self.track(Track.CHANGES)[0] == CsError.OK

    def ask(self, request: bytes) -> bytes:
        number = REQUEST_HEADER.unpack(request).id
        self.clm.requests()[number].handler(PROGRAM, request)
        return self.context.answers.pop()[1]

    def track(self, flags: int, room: int = ANY_NUMBER) -> tuple[int, int, list[tuple[int, int]]]:
        """Start tracking; return the error, the member count and the nodes with their changes."""
        request = ClmTrackRequest(ClmRequest.TRACK, CLM_TRACK_REQUEST.size, flags, room)
        answer = self.ask(CLM_TRACK_REQUEST.pack(request))
        head = CLM_TRACK_RESPONSE.unpack(answer)
        items = changed(answer, CLM_TRACK_RESPONSE.size, head.notification_count)
        return head.error, head.member_count, items

    def get(self, nodeid: int) -> tuple[int, ClmNode]:
        request = ClmNodeGetRequest(ClmRequest.NODE_GET, CLM_NODE_GET_REQUEST.size, nodeid)
        answer = CLM_NODE_GET_RESPONSE.unpack(self.ask(CLM_NODE_GET_REQUEST.pack(request)))
        return answer.error, answer.node

    def notices(self) -> list[list[tuple[int, int]]]:
        """Return the notifications that the client has received since the last call."""
        events, self.context.events = self.context.events, []
        return [
            changed(event, CLM_TRACK_EVENT.size, CLM_TRACK_EVENT.unpack(event).notification_count)
            for _, event in events
        ]

    @property
    def joined_in(self) -> dict[int, int]:
        return {nodeid: node.initial_view_number for nodeid, node in self.clm._nodes.items()}


def changed(message: bytes, offset: int, count: int) -> list[tuple[int, int]]:
    return [(item.node.nodeid, item.change) for item in unpack_notifications(message, offset, count)]


class Cluster:
    """Engines whose rings the test controls. The `mute` nodes run corosync."""

    def __init__(self, *mute: int) -> None:
        self.nodes: dict[int, Node] = {}
        self.mute = set(mute)
        self.seq = 1
        self.now = 0.0

    def start(self, *nodeids: int) -> None:
        for nodeid in nodeids:
            self.now += 10
            self.nodes[nodeid] = Node(nodeid, self.now)

    def ring(self, *members: int) -> int:
        """Form and synchronise a ring of these nodes; return the view number on which they agree."""
        self.seq += 4
        self.now += 10
        speaking = [n for n in members if n not in self.mute]
        for nodeid in speaking:
            node = self.nodes[nodeid]
            node.context.now, node.context.speaking = self.now, frozenset(speaking)
            node.clm.sync_init([n for n in node.came_from if n in members], members, RingId(1, self.seq))
        for nodeid in speaking:
            assert self.nodes[nodeid].clm.sync_process()
        self.exchange(speaking)
        for nodeid in speaking:
            self.nodes[nodeid].clm.sync_activate()
            self.nodes[nodeid].came_from = list(members)
        assert len({str(self.nodes[n].clm._nodes) for n in speaking}) == 1
        return self.seq

    def exchange(self, members: Sequence[int]) -> None:
        for sender in members:
            sent, self.nodes[sender].context.sent = self.nodes[sender].context.sent, []
            for message in sent:
                for receiver in members:
                    self.nodes[receiver].clm.messages()[NODE_INFO].handler(sender, message)

    def notices(self, nodeid: int) -> list[list[tuple[int, int]]]:
        return self.nodes[nodeid].notices()


def test_joins_and_leaves_are_reported() -> None:
    cluster = Cluster()
    cluster.start(1, 2)
    first = cluster.ring(1, 2)
    assert cluster.notices(1) == [[(1, ClmChange.JOINED), (2, ClmChange.JOINED)]]
    cluster.start(3)
    second = cluster.ring(1, 2, 3)
    assert cluster.nodes[3].joined_in == {1: first, 2: first, 3: second}
    assert cluster.notices(1) == [[(3, ClmChange.JOINED), (1, ClmChange.NO_CHANGE), (2, ClmChange.NO_CHANGE)]]
    cluster.ring(1, 3)
    assert cluster.notices(1) == [[(2, ClmChange.LEFT), (1, ClmChange.NO_CHANGE), (3, ClmChange.NO_CHANGE)]]
    cluster.ring(1, 3)
    assert cluster.notices(1) == []  # a new ring with the same members


def test_node_description() -> None:
    cluster = Cluster()
    cluster.start(1, 3)
    view = cluster.ring(1, 3)
    error, node = cluster.nodes[1].get(3)
    assert error == CsError.OK
    assert (node.address_family, node.address[: node.address_length]) == (2, b"fd00::3")
    assert node.name.value[: node.name.length] == b"host3"  # it has no name in the nodelist
    assert (node.member, node.boot_timestamp, node.initial_view_number) == (True, 3000, view)
    assert cluster.nodes[3].get(0xFFFFFFFF) == (CsError.OK, node)
    error, node = cluster.nodes[1].get(4)
    assert (error, node.member, node.name.value[:4]) == (CsError.OK, False, b"four")
    assert cluster.nodes[1].get(99)[0] == CsError.INVALID_PARAM


def test_quick_restart_is_reported_as_leave_and_join() -> None:
    cluster = Cluster()
    cluster.start(1, 2)
    cluster.ring(1, 2)
    cluster.notices(1)
    cluster.start(2)
    cluster.nodes[1].came_from = [1]
    view = cluster.ring(1, 2)
    assert cluster.notices(1) == [[(2, ClmChange.LEFT), (2, ClmChange.JOINED), (1, ClmChange.NO_CHANGE)]]
    assert cluster.nodes[1].joined_in[2] == view


def test_partition_with_the_oldest_daemon_keeps_its_view_numbers() -> None:
    cluster = Cluster()
    cluster.start(3, 1, 2, 4)
    first = cluster.ring(1, 2, 3, 4)
    cluster.ring(1, 2)
    cluster.ring(3, 4)
    for nodeid in (1, 3):
        cluster.notices(nodeid)
    merged = cluster.ring(1, 2, 3, 4)
    assert cluster.nodes[1].joined_in == {1: merged, 2: merged, 3: first, 4: first}
    assert [nodeid for nodeid, change in cluster.notices(3)[0] if change == ClmChange.JOINED] == [1, 2]
    assert [nodeid for nodeid, change in cluster.notices(1)[0] if change == ClmChange.JOINED] == [3, 4]


def test_corosync_nodes_have_the_same_description_everywhere() -> None:
    cluster = Cluster(4)
    cluster.start(1)
    first = cluster.ring(1, 4)
    cluster.start(2)
    second = cluster.ring(1, 2, 4)
    assert cluster.nodes[2].joined_in == {1: first, 2: second, 4: first}
    node = cluster.nodes[2].get(4)[1]
    assert (node.name.value[:4], node.address[:8], node.boot_timestamp) == (b"four", b"10.0.0.4", 0)


def test_aborted_synchronisation_leaves_no_state() -> None:
    cluster = Cluster()
    cluster.start(1, 2)
    cluster.ring(1, 2)
    cluster.notices(1)
    clm = cluster.nodes[1].clm
    clm.sync_init([1], [1, 3], RingId(1, 1000))
    clm.messages()[NODE_INFO].handler(3, info(clm, 3))
    clm.sync_abort()
    cluster.ring(1, 2)
    assert cluster.notices(1) == []


def test_full_send_queue_only_delays_synchronisation() -> None:
    cluster = Cluster()
    cluster.start(1)
    clm, context = cluster.nodes[1].clm, cluster.nodes[1].context
    clm.sync_init([1], [1], RingId(1, 5))
    context.room = 0
    assert not clm.sync_process()
    context.room = 1
    assert clm.sync_process()
    assert len(context.sent) == 1


def test_name_change_is_announced_at_once() -> None:
    cluster = Cluster()
    cluster.start(1, 2)
    view = cluster.ring(1, 2)
    cluster.notices(2)
    node = cluster.nodes[1]
    old = node.context.options
    node.context.options = replace(old, names={1: "renamed"})
    node.clm.on_reconfigured(old, node.context.options)
    node.context.room = 0
    node.clm.on_token_passed()
    assert not node.context.sent
    assert node.clm.wants_token
    node.context.room = 1
    node.clm.on_token_passed()
    cluster.exchange([1, 2])
    assert cluster.notices(2) == [[(1, ClmChange.RECONFIGURED), (2, ClmChange.NO_CHANGE)]]
    renamed = cluster.nodes[2].get(1)[1]
    assert (renamed.name.value[:7], renamed.initial_view_number) == (b"renamed", view)


def test_track_flags() -> None:
    cluster = Cluster()
    cluster.start(1, 2)
    cluster.ring(1, 2)
    node = cluster.nodes[1]
    everybody = [(1, ClmChange.NO_CHANGE), (2, ClmChange.NO_CHANGE)]
    node.notices()
    assert node.track(Track.CURRENT) == (CsError.OK, 2, everybody)
    assert node.track(Track.CURRENT, room=2) == (CsError.OK, 2, everybody)
    assert node.track(Track.CURRENT | Track.CHANGES_ONLY, room=1) == (CsError.NO_SPACE, 2, [])
    assert node.track(Track.CURRENT, room=0) == (CsError.OK, 2, [])
    assert node.notices() == [everybody]
    for wrong in (0, 8, Track.CHANGES | Track.CHANGES_ONLY):
        assert node.track(wrong)[0] == CsError.BAD_FLAGS
    cluster.ring(1)  # the refused calls have not changed the tracking mode
    assert node.notices() == [[(2, ClmChange.LEFT), (1, ClmChange.NO_CHANGE)]]
    assert node.track(Track.CHANGES_ONLY) == (CsError.OK, 1, [])
    cluster.ring(1, 2)
    last = CLM_TRACK_EVENT.unpack(node.context.events[-1][1]).number
    assert node.notices() == [[(2, ClmChange.JOINED)]]
    stop = REQUEST_HEADER.pack(RequestHeader(ClmRequest.TRACK_STOP, REQUEST_HEADER.size))
    answers = [CLM_TRACK_STOP_RESPONSE.unpack(node.ask(stop)) for _ in range(2)]
    assert [(answer.error, answer.last_number) for answer in answers] == [
        (CsError.OK, last),
        (CsError.NOT_EXIST, last),
    ]
    cluster.ring(1)
    assert node.notices() == []


def info(clm: Clm, nodeid: int, address_length: int = 8) -> bytes:
    node = clm._member(nodeid)._replace(address_length=address_length)
    return CLM_NODE_INFO.pack(ClmNodeInfo(clm.header(NODE_INFO, CLM_NODE_INFO.size), 1, nodeid, node))


def test_impossible_descriptions_are_rejected() -> None:
    cluster = Cluster()
    cluster.start(1, 2)
    cluster.ring(1, 2)
    clm = cluster.nodes[1].clm
    for sender, message in (
        (2, info(clm, 3)),  # not a member
        (2, info(clm, 1)),  # describes itself
        (2, info(clm, 2, address_length=65)),
    ):
        with pytest.raises(AnomalyError):
            clm.messages()[NODE_INFO].handler(sender, message)
