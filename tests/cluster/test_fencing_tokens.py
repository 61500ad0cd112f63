"""The fencing tokens of a real pair increase after a restart has put them ahead of the clock."""

import time

import pytest

from tests.harness.config_file import Settings
from tests.harness.released import released
from tests.harness.shared.cluster.lck import PROVIDER, connect, wait_for

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(180), pytest.mark.executed]

TIMEOUT = 60.0


def token(node, grants=1):
    """Return the last token of that many grants. Alternating names keep the node from retaking a lock."""
    with connect(node) as locks:
        for number in range(grants):
            with locks.exclusive("ab"[number % 2], TIMEOUT) as lock:
                last = lock.number
    return last


def restarted_pair(new_cluster, older=None):
    quorum = {**PROVIDER, "two_node": 1}
    cluster = new_cluster("aa", Settings("knet", quorum=quorum, extra="lck {\n two_node_takeover: yes\n}\n"))
    if older:
        cluster[older].install(released())
    cluster.start()
    cluster[1].stop()
    cluster[1].start()
    cluster.wait_formed()
    assert token(cluster[1]) > (time.time() + 300) * 1e6
    return cluster


def test_takeover_gets_a_higher_token_than_all_unheard_grants(new_cluster):
    cluster = restarted_pair(new_cluster)
    cluster.partition([1], [2])
    cluster.wait_formed([1])
    unheard = token(cluster[1], 5000)
    cluster[1].kill()
    assert token(cluster[2]) > unheard


@pytest.mark.parametrize("older", [1, 2])
def test_members_agree_on_the_tokens_beside_the_previous_release(new_cluster, older):
    cluster = restarted_pair(new_cluster, older)
    tokens = [token(cluster[nodeid]) for nodeid in (1, 2, 1, 2)]
    with connect(cluster[1]) as one, connect(cluster[2]) as two, one.exclusive("c", TIMEOUT) as lock:
        wait_for(lambda: [taken.number for taken in two.taken()] == [lock.number])
    cluster[older].stop()
    cluster.wait_formed([3 - older])
    tokens.append(token(cluster[3 - older], 100))
    cluster[older].start()
    cluster.wait_formed()
    tokens += [token(cluster[nodeid]) for nodeid in (older, 3 - older)]
    assert tokens == sorted(set(tokens))
