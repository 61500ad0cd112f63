"""The order and number of events when quorum is lost before synchronisation completes."""

from __future__ import annotations

import pytest

from aisexec.config.types.quorum import DeviceOptions
from aisexec.services.base.service import Client
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.corosync.votequorum.state import Flag
from aisexec.totem.types import RingId
from aisexec_ipc.layouts import quorum, votequorum
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import QuorumEvent, QuorumModel, QuorumRequest, Track
from aisexec_ipc.layouts.votequorum import InfoFlag, VotequorumEvent, VotequorumRequest
from aisexec_ipc.votes import TieBreaker
from tests.harness.requests import pack
from tests.harness.shared.unit.votequorum import Node
from tests.unit.services.support import StageContext

CLIENT = Client(1, 100, 0, 0)


def track(service: Quorum) -> None:
    """Make CLIENT track changes with model V1."""
    for request, layout, value in (
        (QuorumRequest.MODEL_GETTYPE, quorum.MODEL_GETTYPE_REQUEST, QuorumModel.V1),
        (QuorumRequest.TRACKSTART, quorum.TRACKSTART_REQUEST, Track.CHANGES_ONLY),
    ):
        service.requests()[request].handler(CLIENT, pack(layout, request, layout.size, value))


def kinds(context: StageContext) -> list[int]:
    return [RESPONSE_HEADER.unpack(event).id for _, event in context.events]


def test_early_loss_follows_its_node_list_and_neither_is_repeated() -> None:
    context = StageContext(1)
    service = Quorum(context, provider=True)
    service.sync_init((), (1, 2), RingId(1, 4))
    service.sync_activate()
    service.set_quorum((1, 2), True, RingId(1, 4))
    track(service)
    expected = [QuorumEvent.V1_NODELIST_NOTIFICATION, QuorumEvent.V1_QUORUM_NOTIFICATION]

    service.sync_init((1,), (1,), RingId(1, 8))
    service.set_quorum((1,), False, RingId(1, 8))
    assert kinds(context) == expected
    service.sync_activate()
    service.set_quorum((1,), False, RingId(1, 8))
    assert kinds(context) == expected


def call(node: Node, request: VotequorumRequest, layout, *values) -> bytes:
    node.service.requests()[request].handler(CLIENT, pack(layout, request, layout.size, *values))
    return node.context.answers[-1][1]


def begin_ring(node: Node, members: tuple[int, ...], seq: int) -> None:
    """Install a ring, but deliver no message in it."""
    node.service.sync_init((1,), members, RingId(1, seq))
    node.context.pass_time(0.0)


def getinfo_says_quorate(node: Node) -> bool:
    answer = call(node, VotequorumRequest.GETINFO, votequorum.GETINFO_REQUEST, 0)
    return bool(votequorum.GETINFO_RESPONSE.unpack(answer).flags & InfoFlag.QUORATE)


def test_votequorum_client_hears_of_the_loss_at_the_start_of_the_ring_and_only_once() -> None:
    node = Node(3)
    node.ring(1, 2, 3)
    call(node, VotequorumRequest.TRACKSTART, votequorum.TRACKSTART_REQUEST, 0, Track.CHANGES_ONLY)
    expected = [VotequorumEvent.NODELIST_NOTIFICATION, VotequorumEvent.QUORUM_NOTIFICATION]
    begin_ring(node, (1,), 100)
    assert kinds(node.context) == expected
    assert not votequorum.unpack_quorum(node.context.events[-1][1])[0].quorate
    assert node.service.sync_process()
    node.service.sync_activate()
    assert kinds(node.context) == expected


def test_getinfo_denies_quorum_from_the_loss_until_a_count_finds_it_again() -> None:
    node = Node(3)
    node.ring(1, 2, 3)
    begin_ring(node, (1,), 6)
    assert not getinfo_says_quorate(node)
    begin_ring(node, (1, 2, 3), 7)
    assert not getinfo_says_quorate(node)
    node.ring(1, 2, 3)
    assert getinfo_says_quorate(node)


@pytest.mark.parametrize(
    ("expected", "options", "before", "after", "keeps_quorum"),
    [
        (5, {}, (1, 2, 3), (1, 4, 5), True),
        (5, {}, (1, 2, 3), (1, 4), False),
        (2, {"two_node": True}, (1, 2), (1,), True),
        (4, {"tie_breaker": TieBreaker.LOWEST}, (1, 2, 3, 4), (1, 2), True),
        (4, {"tie_breaker": TieBreaker.HIGHEST}, (1, 2, 3, 4), (1, 2), False),
        (4, {"tie_breaker": TieBreaker.LOWEST}, (1, 2, 3), (1, 4), True),
    ],
)
def test_early_verdict_agrees_with_the_count(expected, options, before, after, keeps_quorum) -> None:
    node = Node(expected, **options)
    node.ring(*range(1, expected + 1))
    node.ring(*before)
    begin_ring(node, after, 100)
    assert node.quorum.quorate is keeps_quorum
    for nodeid in after[1:]:
        node.info(nodeid)
    node.service.sync_activate()
    assert node.state[1] is keeps_quorum


def test_loss_is_announced_as_soon_as_an_unknown_node_has_sent_its_votes() -> None:
    node = Node(5)
    node.ring(1, 2, 3)
    begin_ring(node, (1, 4), 100)
    assert node.quorum.quorate
    node.info(4)
    assert not node.quorum.quorate


def test_loss_is_announced_as_soon_as_the_device_has_refused_its_vote() -> None:
    node = Node(3, device=DeviceOptions(votes=1))
    node.ring(1, 2)
    node.ballot.voters.device.votes = 1
    node.ballot.us.flags |= Flag.QDEVICE_REGISTERED | Flag.QDEVICE_ALIVE | Flag.QDEVICE_CAST_VOTE
    begin_ring(node, (1,), 100)
    assert not node.service.sync_process()
    assert node.quorum.quorate
    poll = VotequorumRequest.QDEVICE_POLL, votequorum.QDEVICE_POLL_REQUEST
    call(node, *poll, b"", False, 1, 100)
    node.service.sync_process()
    assert not node.quorum.quorate
