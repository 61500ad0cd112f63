"""What operators do with two servers that both have quorum alone: other files, other names, orders."""

from dataclasses import replace

import pytest

from aisexec.icmap import text, u8, u32
from aisexec.services.amf.model import NOTHING
from aisexec.services.lck.engine import Lck
from aisexec.services.votequorum.options import QuorumOptions
from aisexec.sim.cluster.history import Heard, Regular
from aisexec.sim.cluster.run import run
from aisexec.sim.plans.plan import parse
from aisexec.sim.services.amf.holdings import hold
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.sa import pack_name
from tests.harness.failover import Failover, described
from tests.harness.simulated import Client

DB = "service db {\n run = /usr/bin/db\n}\n"
TWO = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
KEYS = {"quorum.expected_votes": u32(2), "quorum.two_node": u8(1)}
"""What votequorum reads at a reload."""


def on_beta(keys=()):
    cluster = Failover(DB, 2, {**KEYS, **dict(keys)}, quorum=TWO).start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.runs("db", "beta")
    cluster.pass_time(1)
    return cluster


def parted(cluster):
    cluster.partition([1], [2])
    for nodeid in cluster.nodes:
        cluster.settle([nodeid])
    cluster.pass_time(1)


def met(cluster):
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(2)


def test_who_has_another_file_than_its_partner_has_ended_all_when_that_takes_over():
    cluster = on_beta()
    cluster.node("beta").programs_held.trouble("stuck", "db", 30)
    cluster.reload(DB.replace("bin", "sbin"), "alpha")
    assert not cluster.wait(lambda: len(cluster.running("db")) > 1, 20.0)
    assert cluster.running("db") == ["alpha"]


def test_a_service_begins_under_its_new_name_when_it_has_ended_under_the_old_one():
    cluster = on_beta()
    cluster.node("beta").programs_held.trouble("stuck", "db", 3)
    cluster.reload(DB.replace("service db", "service pg"))
    assert not cluster.wait(lambda: cluster.running("db") and cluster.running("pg"), 30.0)
    assert (cluster.running("db"), cluster.running("pg")) == ([], ["alpha"])


def test_a_service_that_is_added_on_both_sides_of_a_pulled_cable_waits_until_they_meet():
    cluster = on_beta()
    parted(cluster)
    for name in ("alpha", "beta"):
        cluster.reload(DB + DB.replace("service db", "service web"), name, at=name)
    cluster.pass_time(20)
    assert (cluster.running("db"), cluster.running("web")) == (["beta"], [])
    met(cluster)
    assert (cluster.running("db"), cluster.running("web")) == (["beta"], ["alpha"])


def test_an_order_counts_when_they_meet_on_whichever_side_it_was_given():
    for name in ("alpha", "beta"):
        cluster = on_beta()
        parted(cluster)
        assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at=name) == "OK"
        met(cluster)
        assert [cluster.engine(each).table.maintenance for each in ("alpha", "beta")] == [{0}, {0}]
        assert cluster.running("db") == ["beta"]


def test_a_service_can_be_renamed_that_came_by_a_reload():
    cluster = Failover(DB, 2, KEYS, quorum=TWO)
    for node in cluster.nodes.values():
        node.options = replace(node.options, amf=NOTHING)
    cluster.start().reload(DB)
    assert cluster.runs("db", "alpha", within=60.0)
    cluster.node("alpha").programs_held.trouble("stuck", "db", 3)
    cluster.reload(DB.replace("service db", "service pg"))
    assert not cluster.wait(lambda: cluster.running("db") and cluster.running("pg"), 30.0)
    assert cluster.running("pg") == ["alpha"]


def asks_for_lock(cluster, name, flags):
    """What a new program is told."""
    program = cluster.let_in(cluster.node(name), 4100, lck.SERVICE_NAME, Client)
    size, create = lck.LCK_OPEN_REQUEST.size, lck.LckOpenFlag.CREATE
    opening = lck.LckOpenRequest(lck.LckRequest.RESOURCE_OPEN, size, 1, create, pack_name(b"disk"))
    assert program.error(lck.LCK_OPEN_REQUEST.pack(opening)) is CsError.OK
    size, mode = lck.LCK_LOCK_REQUEST.size, lck.LckMode.EXCLUSIVE
    wanted = lck.LckLockRequest(lck.LckRequest.LOCK, size, 1, 1, 1, 0, 10**9, mode, flags)
    return lck.LckStatus(lck.LCK_LOCK_RESPONSE.unpack(program.call(lck.LCK_LOCK_REQUEST.pack(wanted))).status)


def test_a_lock_that_is_to_stay_does_when_its_node_is_started_anew():
    cluster = on_beta()
    assert asks_for_lock(cluster, "beta", lck.LckFlag.ORPHAN) is lck.LckStatus.GRANTED
    cluster.node("beta").power_off()
    cluster.settle([1])
    cluster.node("beta").start()
    met(cluster)
    assert asks_for_lock(cluster, "alpha", lck.LckFlag.ORPHAN) is lck.LckStatus.ORPHANED


def test_locks_hear_of_it_each_time_that_a_node_is_gone():
    """In between it was there with another amf.conf."""
    cluster = on_beta()

    def is_gone():
        cluster.node("beta").power_off()
        cluster.settle([1])
        assert cluster.order(Operation.GONE, "beta") == "OK"
        cluster.pass_time(10)

    is_gone()
    cluster.reload(DB.replace("bin", "sbin"), "alpha")
    cluster.node("beta").start()
    met(cluster)
    is_gone()
    assert asks_for_lock(cluster, "alpha", lck.LckFlag.NO_QUEUE) is lck.LckStatus.GRANTED


def rewrite(cluster, name, keys=(), **changes):
    """Its corosync.conf, and a reload there."""
    node = cluster.node(name)
    node.options = replace(node.options, keys={**node.options.keys, **dict(keys)}, **changes)
    cluster.reload(DB, name, at=name)


ONE_VOTE = {"quorum.expected_votes": u32(1), "quorum.two_node": u8(0)}


def test_two_node_counts_however_votequorum_has_got_it():
    """As with corosync-cmapctl."""
    cluster = Failover(DB, 2, {"quorum.expected_votes": u32(2)}).start()
    assert cluster.runs("db", "alpha")
    for node in cluster.nodes.values():
        node.executive.map.set("quorum.two_node", u8(1))
        node.carry_out()
    cluster.pass_time(1)
    parted(cluster)
    assert not cluster.wait(lambda: cluster.running("db") != ["alpha"], 20.0)
    for key, value in reversed(ONE_VOTE.items()):
        cluster.node("beta").executive.map.set(key, value)
        cluster.node("beta").carry_out()
    assert not cluster.wait(lambda: cluster.running("db") != ["alpha"], 20.0)


def test_a_partner_that_has_not_heard_of_the_end_of_two_node_is_waited_for():
    cluster = on_beta()
    parted(cluster)
    rewrite(cluster, "alpha", ONE_VOTE, quorum=QuorumOptions(expected_votes=1))
    assert not cluster.wait(lambda: cluster.running("db") != ["beta"], 20.0)
    cluster.node("beta").power_off()
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.runs("db", "alpha")


def test_a_takeover_that_is_allowed_long_after_the_loss_takes_place():
    cluster = on_beta()
    cluster.node("beta").power_off()
    cluster.pass_time(20)
    rewrite(cluster, "alpha", {"amf.two_node_takeover": text("yes")})
    assert cluster.runs("db", "alpha")


def with_a_fence_that_fails():
    cluster = Failover(DB, 3, {"quorum.expected_votes": u32(3), "amf.fence": text("/bin/off")})
    for node in cluster.nodes.values():
        node.options = replace(node.options, names={1: "alpha", 2: "beta", 3: "gamma"})
    assert cluster.start().runs("db", "alpha")
    cluster.outlets.fails = True
    cluster.node("alpha").power_off()
    assert not cluster.wait(lambda: cluster.running("db"), 20.0)
    return cluster


def test_a_fence_that_is_not_required_any_more_is_not_waited_for():
    cluster = with_a_fence_that_fails()
    for name in ("gamma", "beta"):
        rewrite(cluster, name, {"amf.fence_required": text("no")})
    assert cluster.runs("db", "beta")


@pytest.mark.parametrize("name", ["alpha", "1"])
def test_a_node_can_be_gone_that_is_not_in_the_nodelist_any_more(name):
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


def test_who_has_another_file_is_not_switched_off():
    cluster = on_beta({"amf.fence": text("/bin/off")})
    cluster.reload(DB.replace("bin", "sbin"), "beta")
    assert cluster.runs("db", "alpha")
    cluster.pass_time(20)
    assert not cluster.outlets.switched
    assert "this node has another amf.conf" in cluster.order(Operation.LOCK, "db", at="beta")


def test_who_had_another_file_does_not_go_on_by_its_old_orders_when_the_cable_is_pulled():
    cluster = on_beta()
    cluster.reload(DB.replace("bin", "sbin"), "beta")
    assert cluster.runs("db", "alpha")
    parted(cluster)
    assert not cluster.wait(lambda: cluster.running("db") != ["alpha"], 20.0)


def test_nodes_that_reload_one_after_the_other_know_the_same():
    cluster = on_beta()
    more = DB + DB.replace("service db", "service web")
    cluster.reload(more, "alpha")
    cluster.pass_time(0.3)
    cluster.reload(more, "beta")
    cluster.pass_time(20)
    assert cluster.order(Operation.SI_SWAP, "web", "beta", at="beta") == "OK"
    assert cluster.runs("web", "beta")
    assert hold(cluster.engine("alpha"), {}).facts == hold(cluster.engine("beta"), {}).facts


def test_a_new_service_is_not_started_before_the_partner_has_it_too():
    cluster = on_beta()
    more = DB + "service web {\n run = /usr/bin/web\n nodes = beta alpha\n}\n"
    cluster.node("beta").programs_held.trouble("stuck", "web", 30)
    cluster.reload(more, "beta")
    cluster.pass_time(1.2)
    cluster.reload(more, "alpha")
    assert not cluster.wait(lambda: len(cluster.running("web")) > 1, 20.0)
    assert cluster.running("web")
    assert cluster.engine("beta").takes_part


def ended(cluster):
    return [one for one in cluster.history.records if isinstance(one, Heard) and one.event == "ended"]


def three(conf=DB):
    cluster = Failover(conf, 3, {"quorum.expected_votes": u32(3)}).start()
    assert cluster.wait(lambda: cluster.running("db"), 20.0)
    cluster.pass_time(1)
    return cluster


def test_reloads_one_after_the_other_end_nothing_while_a_node_is_off():
    cluster, more = three(), DB + DB.replace("service db", "service web")
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    cluster.reload(more, "alpha")
    cluster.pass_time(0.3)
    cluster.reload(more, "beta")
    cluster.pass_time(20)
    assert cluster.running("web")
    assert not ended(cluster)


def test_nodes_that_do_not_count_reloads_are_not_taken_to_know_something_else(monkeypatch):
    """As those before 1.3.4."""
    cluster = three()
    for name in ("beta", "gamma"):
        monkeypatch.setattr(cluster.engine(name).meeting, "reloaded", lambda: None)
    cluster.engine("alpha").meeting.counting = {1}
    cluster.reload(DB + DB.replace("service db", "service web"))
    monkeypatch.setattr(cluster.engine("beta"), "_adopt", lambda version: pytest.fail("they merge"))
    cluster.node("gamma").power_off()
    cluster.pass_time(20)
    assert cluster.running("db") == ["alpha"]


def test_a_node_that_was_lost_in_maintenance_is_waited_for_when_amf_conf_has_forgotten_it():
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


def test_a_service_that_was_removed_is_added_again_when_it_has_ended():
    cluster, web = on_beta(), DB.replace("service db", "service web")
    cluster.node("beta").programs_held.trouble("stuck", "db", 3)
    cluster.reload(DB + web)
    cluster.reload(web)
    cluster.reload(DB + web)
    assert not cluster.wait(lambda: len(cluster.running("db")) > 1, 20.0)
    assert cluster.running("db") == ["alpha"]


def test_a_lock_stays_for_as_long_as_services_take_to_end():
    """Its program does not listen, and may be one of them."""
    cluster = on_beta()
    assert asks_for_lock(cluster, "beta", 0) is lck.LckStatus.GRANTED
    locks = cluster.node("alpha").executive.services[Lck.id].table.locks
    cluster.node("beta").programs_held.trouble("stuck", "db", 4)
    cluster.node("beta").leave()
    assert cluster.wait(lambda: not locks, 20.0)
    assert "beta" not in cluster.running("db")


@pytest.mark.parametrize("drawn", [402500, 402509])
def test_files_are_compared_without_parting_the_nodes(drawn):
    """Both ask for a new ring, one a moment after the other."""
    plan = f"seed {drawn}\nnodes 2 9\nnetwork tail=0.01\nquorum provider=1 two_node=1\nheal 9\n"
    plan += "0 start 2\n0 start 9\n1 edit 9 changed\n1 reload 9\n4 edit 9 first\n4 use 2 11 amf\n7 reload 9\n"
    records = run(parse(plan)).history.records
    assert {one.members for one in records if isinstance(one, Regular) and one.at > 1} == {(2, 9)}


def test_who_had_another_file_does_not_win_with_what_it_knew_before():
    cluster = on_beta()
    assert cluster.order(Operation.SI_SWAP, "db", "alpha") == "OK"
    assert cluster.runs("db", "alpha")
    cluster.pass_time(1)
    parted(cluster)
    cluster.node("beta").pause()  # so it has the newer ring, and its file counts
    cluster.pass_time(2)
    cluster.node("beta").resume()
    cluster.reload(DB.replace("bin", "sbin"), "beta", at="beta")
    met(cluster)
    (active,) = cluster.running("db")
    parted(cluster)
    for name in ("alpha", "beta"):
        cluster.reload(DB.replace("bin", "sbin"), name, at=name)
    cluster.node(active).programs_held.trouble("stuck", "db", 30)
    cluster.heal()
    assert not cluster.wait(lambda: len(cluster.running("db")) > 1, 20.0)


def test_one_of_two_copies_ends_when_parts_meet_though_another_service_comes_after_it():
    shop = "service shop {\n run = /usr/bin/shop\n after = db\n copies = all\n}\n"
    cluster = Failover(DB + shop, 2, quorum=None).start()
    assert cluster.runs("shop", "alpha", "beta")
    parted(cluster)
    assert cluster.runs("db", "alpha", "beta")
    met(cluster)
    assert cluster.wait(lambda: len(cluster.running("db")) == 1, 20.0)
