"""With wait_for_all, no member of a real ring stays without quorum while the others run services."""

from contextlib import ExitStack
from functools import partial

import pytest

from libais import votequorum
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("all")

DEVICE = {"model": "net", "votes": 1, "timeout": 120_000}
"""One poll lasts for the whole test."""
SETTINGS = Settings(totem={"token": 1000, "token_coefficient": 0}, quorum={"wait_for_all": 1}, device=DEVICE)


def vote_for(handle):
    handle.trackstart()
    ring = next(one for one in handle.events(TIMEOUT) if isinstance(one, votequorum.NodeListChange))
    handle.qdevice_register("test")
    handle.qdevice_poll("test", True, ring.ring_id)


def has_quorum(handle):
    return bool(handle.getinfo().flags & votequorum.InfoFlag.QUORATE)


def await_quorum_after_votes(cluster, expected_votes):
    """Let the device vote for these nodes in turn. Node 2 gets quorum by itself."""
    with ExitStack() as stack:
        handles = []
        for nodeid in expected_votes:
            with inside(cluster[nodeid]):
                handles.append(stack.enter_context(votequorum.Handle(retry_for=TIMEOUT)))
        assert [handle.getinfo().expected_votes for handle in handles] == list(expected_votes.values())
        for nodeid, handle in zip(expected_votes, handles, strict=True):
            vote_for(handle)
            if nodeid == 2:
                wait_until(partial(has_quorum, handle), TIMEOUT, "node 2 has quorum")
        wait_until(lambda: all(map(has_quorum, handles)), TIMEOUT, "both members have quorum")


@pytest.mark.parametrize(
    ("waiting", "previous"),
    [(3, 0), (1, 0), *(pytest.param(3, nodeid, marks=pytest.mark.previous_release) for nodeid in (2, 3))],
    ids=["highest id", "lowest id", "restarted one is older", "waiting one is older"],
)
@pytest.mark.executed
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_member_stops_waiting_when_a_restarted_one_gets_quorum(new_cluster, waiting, previous):
    """A daemon expects the device's vote only once it has seen all nodes. So node 2 waits for fewer votes."""
    cluster = new_cluster("aaa", SETTINGS)
    if previous:
        cluster[previous].install(released())
    cluster.start()
    cluster[4 - waiting].kill()
    cluster[2].kill()
    cluster[2].start()
    cluster.wait_formed(sorted([2, waiting]))
    await_quorum_after_votes(cluster, {waiting: 4, 2: 3})


def test_member_stops_waiting_if_its_own_vote_comes_last(new_cluster):
    cluster = new_cluster("aaa", SETTINGS)
    cluster.start()
    cluster[3].kill()
    cluster[2].kill()
    cluster[2].start()
    cluster.wait_formed([1, 2])
    await_quorum_after_votes(cluster, {2: 3, 1: 4})


def test_member_with_the_lowest_id_stops_waiting_beside_corosync(new_cluster):
    cluster = new_cluster("aasa", SETTINGS)
    cluster.start()
    cluster[4].kill()
    cluster[2].kill()
    cluster[2].start()
    cluster.wait_formed([1, 2, 3])
    await_quorum_after_votes(cluster, {1: 5, 2: 4})
    cluster[4].start()
    cluster.wait_formed()
