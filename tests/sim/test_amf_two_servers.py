"""Reloads, renames and commands in small clusters, mostly of two nodes that each have quorum alone."""

from dataclasses import replace

import pytest

from aisexec.config.types.cluster import NOTHING
from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text, u8, u32
from aisexec.services.data.lck.engine import Lck
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.history import Notified, Regular
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf.cluster import MEMBERS
from aisexec_tools.sim.services.amf.snapshot import hold
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.amf_two_servers import KEYS, on_beta, partition
from tests.harness.shared.sim.configurations import DB, TWO
from tests.harness.simulated import Client


def heal(cluster):
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(2)


def test_each_loss_of_contact_is_logged_once():
    cluster = on_beta()
    for losses in (1, 2):
        cluster.node("alpha").pause()
        cluster.node("beta").pause()
        cluster.pass_time(20)
        cluster.node("beta").resume()
        cluster.node("beta").guard.kill("db")  # its restart needs the lease again
        cluster.pass_time(20)
        assert cluster.running("db") == ["beta"]
        assert sum("services keep running" in line for line in cluster.log(2)) == losses
        cluster.node("alpha").resume()
        heal(cluster)


def test_mismatched_node_stops_its_services_before_its_peer_takes_over():
    cluster = on_beta(own_files=True)
    cluster.node("beta").guard.inject("stuck", "db", 30)
    cluster.reload(DB.replace("bin", "sbin"), "alpha")
    assert not cluster.wait(lambda: len(cluster.running("db")) > 1, 20.0)
    assert cluster.runs("db", "alpha", within=20.0)


def test_renamed_service_starts_after_the_old_one_has_stopped():
    cluster = on_beta()
    cluster.node("beta").guard.inject("stuck", "db", 3)
    cluster.reload(DB.replace("service db", "service pg"))
    assert not cluster.wait(lambda: cluster.running("db") and cluster.running("pg"), 30.0)
    assert (cluster.running("db"), cluster.running("pg")) == ([], ["alpha"])


def test_service_added_in_both_partitions_waits_for_the_merge():
    cluster = on_beta()
    partition(cluster)
    for name in ("alpha", "beta"):
        cluster.reload(DB + DB.replace("service db", "service web"), name, at=name)
    cluster.pass_time(20)
    assert (cluster.running("db"), cluster.running("web")) == (["beta"], [])
    heal(cluster)
    assert (cluster.running("db"), cluster.running("web")) == (["beta"], ["alpha"])


def test_command_from_either_partition_survives_the_merge():
    for name in ("alpha", "beta"):
        cluster = on_beta()
        partition(cluster)
        assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at=name) == "OK"
        heal(cluster)
        assert [cluster.engine(each).table.maintenance for each in ("alpha", "beta")] == [{0}, {0}]
        assert cluster.running("db") == ["beta"]


def test_service_added_by_the_first_reload_can_be_renamed_safely():
    cluster = Failover(DB, 2, KEYS, quorum=TWO)
    for node in cluster.nodes.values():
        node.options = replace(node.options, amf=NOTHING)
    cluster.start().reload(DB)
    assert cluster.runs("db", "alpha", within=60.0)
    cluster.node("alpha").guard.inject("stuck", "db", 3)
    cluster.reload(DB.replace("service db", "service pg"))
    assert not cluster.wait(lambda: cluster.running("db") and cluster.running("pg"), 30.0)
    assert cluster.running("pg") == ["alpha"]


def request_lock(cluster, name, flags):
    """Request a lock from a new client, and return the status of the request."""
    program = cluster.admit(cluster.node(name), 4100, lck.SERVICE_NAME, Client)
    size, create = lck.LCK_OPEN_REQUEST.size, lck.LckOpenFlag.CREATE
    opening = lck.LckOpenRequest(lck.LckRequest.RESOURCE_OPEN, size, 1, create, pack_name(b"disk"))
    assert program.error(lck.LCK_OPEN_REQUEST.pack(opening)) is CsError.OK
    size, mode = lck.LCK_LOCK_REQUEST.size, lck.LckMode.EXCLUSIVE
    wanted = lck.LckLockRequest(lck.LckRequest.LOCK, size, 1, 1, 1, 0, 10**9, mode, flags)
    return lck.LckStatus(lck.LCK_LOCK_RESPONSE.unpack(program.call(lck.LCK_LOCK_REQUEST.pack(wanted))).status)


def test_orphan_lock_survives_a_restart_of_its_node():
    cluster = on_beta()
    assert request_lock(cluster, "beta", lck.LckFlag.ORPHAN) is lck.LckStatus.GRANTED
    cluster.node("beta").power_off()
    cluster.settle([1])
    cluster.node("beta").start()
    heal(cluster)
    assert request_lock(cluster, "alpha", lck.LckFlag.ORPHAN) is lck.LckStatus.ORPHANED


def test_lock_service_learns_of_every_gone_command():
    """Between the two commands, the node was a member with a different amf.conf."""
    cluster = on_beta()

    def is_gone():
        cluster.node("beta").power_off()
        cluster.settle([1])
        assert cluster.order(Operation.GONE, "beta") == "OK"
        cluster.pass_time(10)

    is_gone()
    cluster.reload(DB.replace("bin", "sbin"), "alpha")
    cluster.node("beta").start()
    heal(cluster)
    is_gone()
    assert request_lock(cluster, "alpha", lck.LckFlag.NO_QUEUE) is lck.LckStatus.GRANTED


def rewrite(cluster, name, keys=(), **changes):
    """Change a node's corosync.conf, and reload on that node."""
    node = cluster.node(name)
    node.options = replace(node.options, keys={**node.options.keys, **dict(keys)}, **changes)
    cluster.reload(DB, name, at=name)


ONE_VOTE = {"quorum.expected_votes": u32(1), "quorum.two_node": u8(0)}


def test_two_node_set_through_cmap_takes_effect():
    """This is what corosync-cmapctl does."""
    cluster = Failover(DB, 2, {"quorum.expected_votes": u32(2)}).start()
    assert cluster.runs("db", "alpha")
    for node in cluster.nodes.values():
        node.executive.map.set("quorum.two_node", u8(1))
        node.carry_out()
    cluster.pass_time(1)
    partition(cluster)
    assert not cluster.wait(lambda: cluster.running("db") != ["alpha"], 20.0)
    for key, value in reversed(ONE_VOTE.items()):
        cluster.node("beta").executive.map.set(key, value)
        cluster.node("beta").carry_out()
    assert not cluster.wait(lambda: cluster.running("db") != ["alpha"], 20.0)


def test_lost_peer_that_missed_the_removal_of_two_node_is_waited_for():
    cluster = on_beta()
    partition(cluster)
    rewrite(cluster, "alpha", ONE_VOTE, quorum=QuorumOptions(expected_votes=1))
    assert not cluster.wait(lambda: cluster.running("db") != ["beta"], 20.0)
    cluster.node("beta").power_off()
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.runs("db", "alpha")


def test_enabling_two_node_takeover_after_the_loss_does_not_take_over():
    """The lost node still has the old setting, and so keeps its services without a lease."""
    cluster = on_beta()
    cluster.node("beta").power_off()
    cluster.pass_time(20)
    rewrite(cluster, "alpha", {"amf.two_node_takeover": text("yes")})
    assert not cluster.runs("db", "alpha", within=30.0)
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.runs("db", "alpha")


def with_a_fence_that_fails():
    cluster = Failover(DB, 3, {"quorum.expected_votes": u32(3), "amf.fence": text("/bin/off")})
    for node in cluster.nodes.values():
        node.options = replace(node.options, names={1: "alpha", 2: "beta", 3: "gamma"})
    assert cluster.start().runs("db", "alpha")
    cluster.fence_devices.fails = True
    cluster.node("alpha").power_off()
    assert not cluster.wait(lambda: cluster.running("db"), 20.0)
    return cluster


def test_disabling_fence_required_applies_once_the_lost_node_is_confirmed_off():
    """The lost node may be paused, and count on being fenced before a takeover."""
    cluster = with_a_fence_that_fails()
    for name in ("gamma", "beta"):
        rewrite(cluster, name, {"amf.fence_required": text("no")})
    assert not cluster.wait(lambda: cluster.running("db"), 10.0)
    assert "fencing of alpha" in cluster.why("db", at="beta")[-1]
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("db", "beta")
    assert cluster.wait(lambda: not cluster.engine("beta")._ledger.decision.requires_fence, 10.0)


@pytest.mark.parametrize("name", ["alpha", "1"])
def test_node_removed_from_the_nodelist_can_be_declared_gone(name):
    cluster = with_a_fence_that_fails()
    for nodeid in (2, 3):
        node = cluster.nodes[nodeid]
        left = {other: address for other, address in node.options.addresses.items() if other != 1}
        amf = described(DB, 3, without="alpha")
        node.options = replace(node.options, addresses=left, names={2: "beta", 3: "gamma"}, amf=amf)
    cluster.node("beta").reload()
    cluster.pass_time(5)
    assert cluster.order(Operation.GONE, name, at="beta") == "OK"
    assert cluster.runs("db", "beta")


def test_mismatched_node_is_not_fenced():
    cluster = on_beta({"amf.fence": text("/bin/off")}, own_files=True)
    cluster.reload(DB.replace("bin", "sbin"), "beta")
    assert cluster.runs("db", "alpha")
    cluster.pass_time(20)
    assert not cluster.fence_devices.switched
    assert "amf.conf on this node differs" in cluster.order(Operation.LOCK, "db", at="beta")


def test_mismatched_node_does_not_resume_old_assignments_in_a_partition():
    cluster = on_beta(own_files=True)
    cluster.reload(DB.replace("bin", "sbin"), "beta")
    assert cluster.runs("db", "alpha")
    partition(cluster)
    assert not cluster.wait(lambda: cluster.running("db") != ["alpha"], 20.0)


def test_nodes_that_reload_one_after_the_other_end_with_the_same_table():
    cluster = on_beta(own_files=True)
    more = DB + DB.replace("service db", "service web")
    cluster.reload(more, "alpha")
    cluster.pass_time(0.3)
    cluster.reload(more, "beta")
    cluster.pass_time(20)
    assert cluster.order(Operation.SI_SWAP, "web", "beta", at="beta") == "OK"
    assert cluster.runs("web", "beta")
    assert hold(cluster.engine("alpha"), {}).entries == hold(cluster.engine("beta"), {}).entries


def test_new_service_waits_until_the_peer_has_reloaded():
    cluster = on_beta(own_files=True)
    more = DB + "service web {\n run = /usr/bin/web\n nodes = beta alpha\n}\n"
    cluster.node("beta").guard.inject("stuck", "web", 30)
    cluster.reload(more, "beta")
    cluster.pass_time(1.2)
    cluster.reload(more, "alpha")
    assert not cluster.wait(lambda: len(cluster.running("web")) > 1, 20.0)
    assert cluster.running("web")
    assert cluster.engine("beta").status.participates


def ended(cluster):
    return [one for one in cluster.history.records if isinstance(one, Notified) and one.event == "ended"]


def three(conf=DB, *, own_files=False):
    cluster = Failover(conf, 3, {"quorum.expected_votes": u32(3)})
    (cluster.with_own_files() if own_files else cluster).start()
    assert cluster.wait(lambda: cluster.running("db"), 20.0)
    cluster.pass_time(1)
    return cluster


def test_staggered_reloads_stop_nothing_while_a_node_is_off():
    cluster, more = three(own_files=True), DB + DB.replace("service db", "service web")
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    cluster.reload(more, "alpha")
    cluster.pass_time(0.3)
    cluster.reload(more, "beta")
    cluster.pass_time(20)
    assert cluster.running("web")
    assert not ended(cluster)


def test_node_lost_in_maintenance_is_waited_for_after_amf_conf_drops_it():
    cluster = three(DB.replace("}", " nodes = gamma alpha\n}"))
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.partition([1, 2], [3])
    cluster.settle([1, 2])
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    cluster.pass_time(1)
    cluster.reload(DB.replace("}", " nodes = alpha beta\n}"), "alpha", "beta")
    assert not cluster.wait(lambda: cluster.running("db") != ["gamma"], 20.0)
    cluster.node("gamma").power_off()
    assert cluster.order(Operation.GONE, "3") == "OK"
    assert cluster.runs("db", "alpha")


def test_service_removed_and_added_again_starts_after_the_old_one_has_stopped():
    cluster, web = on_beta(), DB.replace("service db", "service web")
    cluster.node("beta").guard.inject("stuck", "db", 3)
    cluster.reload(DB + web)
    cluster.reload(web)
    cluster.reload(DB + web)
    assert not cluster.wait(lambda: len(cluster.running("db")) > 1, 20.0)
    assert cluster.running("db") == ["alpha"]


def test_locks_of_a_leaving_node_are_held_until_its_services_have_stopped():
    """The lock's holder ignores callbacks, and could be one of those services."""
    cluster = on_beta()
    assert request_lock(cluster, "beta", 0) is lck.LckStatus.GRANTED
    locks = cluster.node("alpha").executive.services[Lck.id].table.locks
    assert cluster.wait(lambda: locks, 1.0)
    cluster.node("beta").guard.inject("stuck", "db", 4)
    cluster.node("beta").leave()
    assert cluster.wait(lambda: not locks, 20.0)
    assert "beta" not in cluster.running("db")


@pytest.mark.tier("all")
@pytest.mark.parametrize("drawn", [402500, 402509])
def test_comparing_configurations_does_not_split_the_ring(drawn):
    """Both nodes force a new ring, one just after the other."""
    plan = f"seed {drawn}\nnodes 2 9\nnetwork tail=0.01\nquorum provider=1 two_node=1\nheal 9\n"
    plan += "0 own-files\n"
    plan += "0 start 2\n0 start 9\n1 edit 9 changed\n1 reload 9\n4 edit 9 first\n4 use 2 11 amf\n7 reload 9\n"
    records = run(parse(plan)).history.records
    assert {one.members for one in records if isinstance(one, Regular) and one.at > 1} == {(2, 9)}


def test_outdated_table_of_a_mismatched_node_does_not_win_a_merge():
    cluster = on_beta(own_files=True)
    assert cluster.order(Operation.SI_SWAP, "db", "alpha") == "OK"
    assert cluster.runs("db", "alpha")
    cluster.pass_time(1)
    partition(cluster)
    cluster.node("beta").pause()  # this gives beta the newer ring, so its file wins
    cluster.pass_time(2)
    cluster.node("beta").resume()
    cluster.reload(DB.replace("bin", "sbin"), "beta", at="beta")
    heal(cluster)
    (active,) = cluster.running("db")
    partition(cluster)
    for name in ("alpha", "beta"):
        cluster.reload(DB.replace("bin", "sbin"), name, at=name)
    cluster.node(active).guard.inject("stuck", "db", 30)
    cluster.heal()
    assert not cluster.wait(lambda: len(cluster.running("db")) > 1, 20.0)


def test_duplicate_service_stops_after_a_merge_although_another_depends_on_it():
    shop = "service shop {\n run = /usr/bin/shop\n after = db\n copies = all\n}\n"
    cluster = Failover(DB + shop, 2, quorum=None).start()
    assert cluster.runs("shop", "alpha", "beta")
    partition(cluster)
    assert cluster.runs("db", "alpha", "beta")
    heal(cluster)
    assert cluster.wait(lambda: len(cluster.running("db")) == 1, 20.0)


REGISTRATIONS_CROSS_A_SPLIT = """seed 1
nodes 1 2
quorum provider=1 two_node=1
heal 20
0 start 1
0 start 2
4 use 1 11 amf
4 use 2 12 amf
8 cut 1 2 0.1
8.001 amf.register 1 11
8.05 amf.register 2 12
8.1 cut 2 1 11.9
8.4 cut 1 2 11.6
"""


@pytest.mark.tier("all")
def test_nodes_that_each_deliver_only_their_own_report_in_a_split_do_not_both_become_active():
    history = run(parse(REGISTRATIONS_CROSS_A_SPLIT)).history
    roles = [one for one in history.records if isinstance(one, Notified) and one.event == "role"]
    assert len([one for one in roles if one.content[0] == "active" and one.content[1].endswith(MEMBERS)]) == 1


def test_lone_node_with_two_node_takeover_starts_only_after_confirm_off():
    """The import from keepalived gives this advice."""
    cluster = on_beta({"amf.two_node_takeover": text("yes")})
    for name in ("alpha", "beta"):
        cluster.node(name).power_off()
    cluster.node("alpha").start()
    assert not cluster.wait(lambda: cluster.running("db"), 60)
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.runs("db", "alpha")
