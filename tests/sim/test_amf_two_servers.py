"""What operators do with two servers that both have quorum alone: other files, other names, orders."""

from aisexec.services.votequorum.options import QuorumOptions
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover

DB = "service db {\n run = /usr/bin/db\n}\n"
TWO = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)


def on_beta():
    cluster = Failover(DB, 2, quorum=TWO).start()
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
