"""What the charter decides when a member's own files, or its disk, say something else."""

from dataclasses import replace

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import u32
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.clusters import power_off, running
from tests.harness.shared.sim.configurations import FENCE, WEB
from tests.harness.shared.sim.nodes import ledger, stored


def with_voter(voter, *, can_fence):
    """Return two servers with a fence device and a voter without amf.conf. The first server runs `web`."""
    first, second = (name for name in NAMES[:3] if name != voter)
    cluster = Failover(f"service web {{\n run = /usr/sbin/nginx\n nodes = {first} {second}\n}}\n", 3, FENCE)
    node = cluster.with_own_files().node(voter)
    keys = {key: value for key, value in node.options.keys.items() if can_fence or key not in FENCE}
    node.options = replace(node.options, amf=ExecutiveOptions().amf, keys=keys)
    assert cluster.start().runs("web", first)
    cluster.pass_time(1)
    return cluster, first, second


@pytest.mark.parametrize("can_fence", [True, False])
@pytest.mark.parametrize("voter", ["alpha", "gamma"])
def test_voter_without_services_does_not_release_a_node_whose_fence_fails(voter, can_fence):
    cluster, first, second = with_voter(voter, can_fence=can_fence)
    cluster.fence_devices.fails = True
    power_off(cluster, first)
    cluster.pass_time(20)
    survivors = [cluster.node(name).nodeid for name in (voter, second)]
    cluster.partition(survivors[:1], survivors[1:])
    cluster.settle(survivors[:1])
    cluster.heal()
    cluster.settle(survivors)
    assert not cluster.wait(lambda: second in cluster.running("web"), 20)
    cluster.fence_devices.fails = False
    assert cluster.runs("web", second, within=120)


def test_voter_with_the_lowest_id_spares_a_node_until_its_maintenance_ends():
    cluster, _, second = with_voter("alpha", can_fence=True)
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at=second) == "OK"
    cluster.partition([2], [1, 3])
    assert not cluster.wait(lambda: cluster.fence_devices.switched, 30)
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at=second) == "OK"
    assert cluster.runs("web", second)
    assert cluster.fence_devices.switched[0] == ("2", "off")


def test_maintenance_ends_although_the_disk_of_one_member_is_full():
    cluster = running()
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.node("gamma").disk.fill(3600)
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    assert cluster.wait(lambda: not ledger(cluster, "beta").facts.memory.charters.is_changing, 10)
    power_off(cluster, "alpha")
    assert cluster.runs("web", "beta")


def test_maintenance_that_too_few_disks_have_is_not_acknowledged_while_a_ring_forms():
    cluster = running()
    for name in ("beta", "gamma"):
        cluster.node(name).disk.fill(3600)
    cluster.later(0.5, cluster.node("gamma").leave)
    cluster.later(1.0, cluster.node("gamma").start)
    cluster.profile = replace(cluster.profile, latency=0.01)  # the synchronisation outlasts a poll
    assert "not enough nodes have stored it" in cluster.order(Operation.MAINTENANCE_ON, "cluster")


@pytest.mark.parametrize("late", ["gamma", "delta"])
def test_three_intact_disks_of_five_serve_beside_a_new_one(late):
    cluster = running(5)
    cluster.node("delta").end("lost")
    power_off(cluster, *NAMES[:5])
    for name in sorted({*NAMES[:4]} - {late}):
        cluster.node(name).start()
    cluster.pass_time(15)
    cluster.node(late).start()
    assert cluster.runs("web", "alpha")
    assert not any(stored(cluster.node(name)).is_doubted for name in NAMES[:3])


def test_doubt_is_stored_only_on_the_new_disk():
    cluster = running()
    cluster.node("beta").end("lost")
    power_off(cluster, *NAMES[:3])
    for name in ("alpha", "beta"):
        cluster.node(name).start()
    assert not cluster.wait(lambda: cluster.running("web"), 20)
    assert [stored(cluster.node(name)).is_doubted for name in ("alpha", "beta")] == [False, True]


def keep_nodes(cluster, count, on):
    """Reload with only the first `count` nodes in the files of the nodes `on`."""
    for node in map(cluster.node, on):
        addresses = {nodeid: one for nodeid, one in node.options.addresses.items() if nodeid <= count}
        quorum = replace(node.options.quorum, expected_votes=count)
        node.options = replace(node.options, addresses=addresses, quorum=quorum)
    cluster.count = count
    cluster.reload(WEB)


def test_maintenance_that_has_ended_spares_no_node_although_an_outdated_disk_lists_it():
    cluster = running(3, {**FENCE, "amf.boot_time": u32(5000)})  # this device cannot report a node as off
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.node("gamma").leave()
    cluster.settle([1, 2])
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    cluster.pass_time(1)
    power_off(cluster, "alpha", "beta")
    for name in ("beta", "gamma"):
        cluster.node(name).start()
    assert cluster.runs("web", "beta")


def test_removed_node_blocks_nothing_when_a_disk_that_missed_its_removal_returns():
    cluster = running(5, FENCE)
    for name in ("delta", "epsilon"):
        cluster.node(name).leave()
    cluster.settle([1, 2, 3])
    cluster.fence_devices.fails = True
    keep_nodes(cluster, 4, on=NAMES[:3])
    assert cluster.wait(lambda: stored(cluster.node("alpha")).removed == {5}, 10)
    cluster.pass_time(1)
    power_off(cluster, *NAMES[:3])
    for name in NAMES[:4]:
        cluster.node(name).start()
    cluster.settle([1, 2, 3, 4])
    cluster.pass_time(1)
    keep_nodes(cluster, 4, on=NAMES[:4])  # delta gets the new corosync.conf only after it has joined
    assert cluster.runs("web", "alpha")
    assert ledger(cluster, "delta").decision.claim(Use.LOCKS) is Claim.EVERYTHING
