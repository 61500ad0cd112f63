"""With wait_for_all, no member of a real ring stays without quorum while the others run services."""

from contextlib import ExitStack

import pytest

from libais import votequorum
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("all")

DEVICE = {"model": "net", "votes": 1, "timeout": 120_000}
"""One poll lasts for the whole test."""


def vote_for(handle):
    handle.trackstart()
    ring = next(one for one in handle.events(TIMEOUT) if isinstance(one, votequorum.NodeListChange))
    handle.qdevice_register("test")
    handle.qdevice_poll("test", True, ring.ring_id)


def test_member_stops_waiting_when_a_restarted_one_gets_quorum(new_cluster):
    """A daemon expects the device's vote only once it has seen all nodes. So node 2 waits for fewer votes."""
    totem = {"token": 1000, "token_coefficient": 0}
    cluster = new_cluster("aaa", Settings(totem=totem, quorum={"wait_for_all": 1}, device=DEVICE))
    cluster.start()
    cluster[1].kill()
    cluster[2].kill()
    cluster[2].start()
    cluster.wait_formed([2, 3])
    with ExitStack() as stack:
        handles = []
        for nodeid in (3, 2):
            with inside(cluster[nodeid]):
                handles.append(stack.enter_context(votequorum.Handle(retry_for=TIMEOUT)))
        assert [handle.getinfo().expected_votes for handle in handles] == [4, 3]
        for handle in handles:
            vote_for(handle)
        wait_until(
            lambda: all(handle.getinfo().flags & votequorum.InfoFlag.QUORATE for handle in handles),
            TIMEOUT,
            "both members have quorum",
        )
