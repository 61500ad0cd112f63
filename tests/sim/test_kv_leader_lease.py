"""The lease of `kv.leader_key` ends early only if its holder is proven to be powered off."""

from contextlib import nullcontext

import pytest

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.plans.mutations import MUTATIONS
from aisexec_tools.sim.rehearsal import software
from tests.harness.config_file import section
from tests.harness.shared.sim.kv_servers import FENCE, KEY, LEADER, NAMES, SETUPS, Servers, StoreClient

LEASE, OTHER_LEASE = 7, 8


@pytest.fixture(autouse=True)
def _store_client(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)


def lead(cluster, leader=1):
    for lease in LEASE, OTHER_LEASE:
        cluster.clients[leader].ask(kv.Grant(300, lease))
    cluster.write(leader, LEADER, NAMES[leader - 1].encode(), LEASE)
    return cluster


def has_lease(cluster, nodeid=2):
    """Wait until the store serves and any fence is over, and return whether the leader's lease exists."""
    cluster.write(nodeid, b"after", b"1")
    cluster.pass_time(3)
    leases = cluster.clients[nodeid].ask(kv.ListLeases()).leases
    assert OTHER_LEASE in leases
    return LEASE in leases


@pytest.mark.parametrize("leader", [1, 2])
def test_key_is_gone_when_the_store_resumes_after_the_fence(leader):
    cluster = lead(Servers(), leader)
    cluster.pause(leader)
    cluster.write(3 - leader, b"after", b"1")
    assert not cluster.nodes[leader].powered
    assert not cluster.clients[3 - leader].ask(kv.Range(LEADER)).entries
    assert not has_lease(cluster, 3 - leader)


@pytest.mark.parametrize(
    ("calls", "lasts"),
    [
        ([(1, kv.Renew(LEASE), False)], True),
        ([(2, kv.Renew(LEASE), True)], True),
        ([(2, kv.Renew(LEASE), True), (1, kv.Renew(LEASE), True)], False),
        ([(2, kv.Renew(LEASE), True), (1, kv.Grant(300, LEASE), True)], True),
        ([(1, kv.Put(LEADER, b"beta", LEASE), True)], True),
        ([(1, kv.Put(LEADER, b"alpha"), True)], True),
    ],
    ids=["remote", "other-node", "local-again", "refused-grant", "other-name", "no-lease"],
)
def test_last_renewal_and_the_name_decide(calls, lasts):
    cluster = lead(Servers())
    for nodeid, request, is_local in calls:
        cluster.clients[nodeid].ask(request, is_local)
    cluster.pass_time(0.5)
    cluster.nodes[1].power_off()
    assert has_lease(cluster) == lasts


@pytest.mark.parametrize("is_planted", [False, True])
def test_fence_that_outlasts_the_nodes_lease_deletes_the_key(monkeypatch, is_planted):
    monkeypatch.setattr(software, "FENCE_TIME", 3.0)
    optional = section("amf", {"fence": "/usr/local/sbin/power-off", "fence_required": "no"})
    with MUTATIONS["fence-ends-with-lease"].apply() if is_planted else nullcontext():
        cluster = lead(Servers(3, "", optional + KEY))
        cluster.pause(1)
        cluster.pass_time(7)
        assert bool(cluster.clients[2].ask(kv.Range(LEADER)).entries) == is_planted


def test_lease_lasts_without_the_option():
    cluster = lead(Servers(rest=FENCE))
    cluster.nodes[1].power_off()
    assert has_lease(cluster)


def test_timeout_is_no_proof_but_a_confirmation_is():
    cluster = lead(Servers(*SETUPS["three"]))
    cluster.nodes[1].power_off()
    cluster.pass_time(15)
    assert has_lease(cluster)
    cluster.nodes[3].confirm_off(1)
    assert not has_lease(cluster)


@pytest.mark.parametrize("milliseconds", range(4))
def test_remote_renewal_counts_although_only_the_lost_node_has_applied_it(milliseconds):
    cluster = lead(Servers())
    assert cluster.clients[1].ask(kv.Renew(LEASE), is_local=False).ttl
    cluster.pass_time(milliseconds / 1000)
    cluster.nodes[1].power_off()
    assert has_lease(cluster)


def test_local_renewal_in_doubt_does_not_delay_the_end():
    cluster = lead(Servers())
    cluster.clients[1].ask(kv.Renew(LEASE))
    cluster.nodes[1].power_off()
    assert not has_lease(cluster)
