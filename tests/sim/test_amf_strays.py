"""Strays: services that were started outside cluster control before the node joined."""

from __future__ import annotations

import pytest

from aisexec.services.votequorum.options import QuorumOptions
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover

TWO = QuorumOptions(expected_votes=2, two_node=True)
DB = """
service db {
    unit = db.service
}
"""


@pytest.mark.parametrize("name", ["alpha", "beta"])
def test_stray_is_stopped_before_the_service_starts(name):
    """This applies to the preferred node too, where the stray may be running without its file system."""
    cluster = Failover(DB)
    copies = cluster.node(name).guard.by_systemd
    copies["db.service"] = True
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "unit"), 10.0)
    assert not copies
    assert cluster.running("db", "unit") == ["alpha"]


def test_stray_that_cannot_be_stopped_becomes_the_active_unit():
    cluster = Failover(DB)
    beta = cluster.node("beta").guard
    beta.by_systemd["db.service"] = False
    cluster.start()
    cluster.pass_time(30)
    assert cluster.running("db", "unit") == ["beta"]


def test_of_two_stuck_strays_one_is_adopted_when_the_other_stops():
    cluster = Failover(DB)
    copies = {name: cluster.node(name).guard.by_systemd for name in ("beta", "gamma")}
    for each in copies.values():
        each["db.service"] = False
    cluster.start()
    cluster.pass_time(30)
    assert cluster.running("db", "unit") == []
    (other,) = (line.split()[0] for line in cluster.why("db") if "becoming quiesced" in line)
    copies[other]["db.service"] = True
    assert cluster.wait(lambda: not copies[other], 10.0)
    cluster.pass_time(5)
    assert cluster.running("db", "unit") == list(copies.keys() - {other})


def test_stuck_stray_does_not_let_one_of_two_nodes_start_the_rest_of_the_service():
    """The absent peer may be running the whole service."""
    cluster = Failover(DB.replace("unit =", "address = 192.0.2.10/24\n    unit ="), 2, quorum=TWO)
    cluster.node("beta").guard.by_systemd["db.service"] = False
    cluster.node("beta").start()
    cluster.pass_time(60)
    assert cluster.running("db", "address") == []
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "address") == ["beta"], 20.0)
