"""votequorum counts as corosync 3.1.7 does (votequorum(5), exec/votequorum.c)."""

from __future__ import annotations

import pytest

from aisexec.limits import LOG_INTERVAL
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.base.messages import (
    VOTE_NODE_INFO,
)
from aisexec.services.base.service import AnomalyError
from aisexec.services.corosync.votequorum.engine import (
    PARAM_CANCEL_WAIT_FOR_ALL,
    PARAM_EXPECTED_VOTES,
    PARAM_NODE_VOTES,
)
from aisexec.services.corosync.votequorum.state import Flag, NodeState
from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.types import RingId
from tests.harness.requests import Memory
from tests.harness.shared.unit.votequorum import Node
from tests.harness.simulated import FAST


@pytest.mark.parametrize(
    ("expected", "quorum"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4), (16, 9)]
)
def test_quorum_is_more_than_half_of_the_expected_votes(expected: int, quorum: int) -> None:
    node = Node(expected)
    for present in range(1, expected + 1):
        node.ring(*range(1, present + 1))
        assert node.state == (quorum, present >= quorum)
    for present in range(expected - 1, 0, -1):
        node.ring(*range(1, present + 1))
        assert node.state == (quorum, present >= quorum)


def test_surplus_votes_raise_expected_votes_permanently() -> None:
    node = Node(3)
    node.ring(1, 2, 3, 4, 5)
    assert node.ballot.us.expected_votes == 5
    assert node.state == (3, True)
    node.ring(1, 2)
    assert node.state == (3, False)


def test_votes_are_weighted() -> None:
    node = Node(5, votes=3)
    node.ring(1)
    assert node.state == (3, True)
    node.ring(1, 2, 3, votes=1)
    assert node.state == (3, True)


def test_two_nodes() -> None:
    node = Node(2, two_node=True)
    node.ring(1, 2)
    assert node.state == (1, True)
    node.ring(1)
    assert node.state == (1, True)
    node.ring(1, 2, 3)  # with a third node, two_node no longer applies
    assert node.state == (2, True)


def test_wait_for_all() -> None:
    node = Node(3, wait_for_all=True)
    assert node.announced() == Flag.FIRST | Flag.WAIT_FOR_ALL
    node.ring(1, 2)
    assert not node.quorum.quorate
    assert any("Current votes: 2 expected_votes: 3" in line for line in node.context.lines)
    assert node.announced() == Flag.WAIT_FOR_ALL
    node.ring(1, 2, 3)
    assert node.state == (2, True)
    assert node.announced() == Flag.QUORATE
    node.ring(1, 2)
    assert node.state == (2, True)
    node.ring(1)
    assert node.announced() == Flag.WAIT_FOR_ALL  # lost quorum: all are waited for again
    node.ring(1, 2)
    assert not node.quorum.quorate


def test_wait_for_all_ends_with_a_quorate_partition_that_has_seen_all() -> None:
    node = Node(3, wait_for_all=True)
    node.ring(1, 2, flags=Flag.QUORATE, expected=3)
    assert node.state == (2, True)


def test_wait_for_all_ends_beside_quorate_peers_once_the_votes_suffice() -> None:
    node = Node(5, wait_for_all=True)
    node.ring(1, 2)
    node.service.on_quorate_peers(True)
    assert node.announced() == Flag.WAIT_FOR_ALL
    node.info(2, votes=2)
    assert node.state == (3, True)


def test_wait_for_all_continues_if_the_peers_have_lost_quorum_meanwhile() -> None:
    node = Node(5, wait_for_all=True)
    node.ring(1, 2)
    node.service.on_quorate_peers(True)
    node.service.on_quorate_peers(False)
    node.info(2, votes=2)
    assert node.state == (3, False)


def test_quorate_peers_cause_a_count_after_a_node_info_has_ended_the_wait() -> None:
    node = Node(3, wait_for_all=True)
    node.ring(1, 2)
    node.info(2, flags=Flag.QUORATE)
    assert node.state == (2, False)  # as in corosync
    node.service.on_quorate_peers(True)
    assert node.state == (2, True)


def test_operator_can_cancel_wait_for_all() -> None:
    node = Node(3, wait_for_all=True)
    node.ring(1, 2)
    node.reconfigure(PARAM_CANCEL_WAIT_FOR_ALL, 0)
    assert node.state == (2, True)
    assert any("reset by user" in line for line in node.context.lines)


def test_leaving_node_lowers_quorum_by_count() -> None:
    node = Node(4)
    node.ring(1, 2, 3, 4)
    assert node.state == (3, True)
    node.info(4, flags=Flag.LEAVING | Flag.QUORATE)
    assert node.state == (2, True)
    assert node.ballot.us.expected_votes == 3
    node.info(3, flags=Flag.LEAVING | Flag.QUORATE)
    assert node.state == (2, True)
    node.ring(1, 2)
    assert node.state == (2, True)


def test_inquorate_node_adopts_expected_votes_of_a_quorate_one() -> None:
    node = Node(7)
    node.ring(1, 2, flags=Flag.QUORATE, expected=3)
    assert node.state == (2, True)
    assert node.ballot.us.expected_votes == 3
    node.ring(1, 2, flags=Flag.QUORATE, expected=9)  # both are: the highest counts
    assert node.state == (5, False)


def test_reconfiguration_at_run_time() -> None:
    node = Node(3)
    node.ring(1, 2, 3)
    node.reconfigure(PARAM_EXPECTED_VOTES, 5)
    assert node.state == (3, True)
    node.reconfigure(PARAM_EXPECTED_VOTES, 0)  # 0 is ignored
    assert node.ballot.us.expected_votes == 5
    node.reconfigure(PARAM_EXPECTED_VOTES, 3)
    assert node.state == (2, True)
    node.reconfigure(PARAM_NODE_VOTES, 3, nodeid=2)
    assert node.ballot.us.expected_votes == 5
    assert node.state == (3, True)
    node.reconfigure(PARAM_NODE_VOTES, 3, nodeid=99)
    node.reconfigure(77, 3)
    assert node.state == (3, True)


def test_first_and_quorate_flags_are_announced() -> None:
    node = Node(1)
    assert VOTE_NODE_INFO.unpack(node.context.sent[0]).flags == Flag.FIRST | Flag.QUORATE
    node = Node(3)
    assert VOTE_NODE_INFO.unpack(node.context.sent[0]).flags == Flag.FIRST
    node.ring(1)
    assert node.announced() == Flag.FIRST
    node.ring(1, 2)
    assert node.announced() == Flag.QUORATE
    node.ring(1)
    assert node.announced() == Flag(0)


def test_forged_votes_do_not_break_anything() -> None:
    node = Node(3)
    node.ring(1, 2, 3)
    for nodeid in range(4, 385):
        node.info(nodeid, votes=0xFFFFFFFF, expected=0xFFFFFFFF, flags=0xFFFFFFFF)
    with pytest.raises(AnomalyError):
        node.info(1000)
    assert len(node.ballot.voters) == 384
    node.ring(1, 2)
    assert isinstance(node.announced(), Flag)


def test_node_cannot_announce_votes_of_another() -> None:
    node = Node(3)
    node.ring(1, 2)
    for nodeid in (1, 3):
        with pytest.raises(AnomalyError):
            node.info(nodeid, sender=2, votes=9)
    assert {voter.nodeid: voter.votes for voter in node.ballot.voters.members} == {1: 1, 2: 1}


def test_synchronisation_resumes_after_a_full_queue() -> None:
    node = Node(3)
    node.service.sync_init((), (1, 2), RingId(1, 9))
    node.context.sent.clear()
    node.context.room = 0
    assert not node.service.sync_process()
    node.context.room = 1
    assert not node.service.sync_process()
    node.context.room = 5
    assert node.service.sync_process()
    assert [VOTE_NODE_INFO.unpack(m).nodeid for m in node.context.sent] == [1, 0]


def test_votequorum_is_loaded_when_configured() -> None:

    assert 5 not in Executive(FAST, 1, 0, ExecutiveOptions(), Memory()).services
    assert 5 in Executive(FAST, 1, 0, ExecutiveOptions(votequorum=True), Memory()).services


def test_full_voter_list_evicts_a_dead_node() -> None:
    node = Node(3)
    node.context.options = ExecutiveOptions(addresses={2: "10.0.0.2"})
    node.ring(1, 2)
    for nodeid in range(3, PROCESSOR_COUNT_MAX + 1):
        node.info(nodeid)
    with pytest.raises(AnomalyError):  # all of them are alive
        node.info(1000)
    for voter in node.ballot.voters:
        voter.state = NodeState.MEMBER if voter.nodeid in (1, 1000) else NodeState.DEAD
    node.ballot.members = (1, 1000)
    node.info(1000)
    assert len(node.ballot.voters) == PROCESSOR_COUNT_MAX
    assert node.ballot.voters.get(1000) is not None
    assert node.ballot.voters.get(3) is None  # node 2 is configured
    assert node.ballot.voters.get(2) is not None


def test_wait_for_all_is_logged_once_per_vote_count() -> None:
    node = Node(3, wait_for_all=True)
    node.ring(1, 2)
    node.context.lines.clear()
    node.context.now += LOG_INTERVAL
    for turn in range(200):
        node.info(2, votes=turn % 2 + 1, expected=3 + turn)
    assert len([line for line in node.context.lines if "Waiting for all" in line]) < 20
