"""What somebody else has started on a node before it says that nothing runs there."""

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
def test_a_copy_is_ended_before_the_service_starts(name):
    """On the first choice, too: it may lack its disk."""
    cluster = Failover(DB)
    copies = cluster.node(name).programs_held.by_systemd
    copies["db.service"] = True
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "unit"), 10.0)
    assert not copies
    assert cluster.running("db", "unit") == ["alpha"]


def test_a_copy_that_cannot_be_ended_is_the_only_one():
    cluster = Failover(DB)
    beta = cluster.node("beta").programs_held
    beta.by_systemd["db.service"] = False
    cluster.start()
    cluster.pass_time(30)
    assert cluster.running("db", "unit") == ["beta"]


def test_of_two_that_cannot_be_ended_one_is_used_when_the_other_has_ended():
    cluster = Failover(DB)
    copies = {name: cluster.node(name).programs_held.by_systemd for name in ("beta", "gamma")}
    for each in copies.values():
        each["db.service"] = False
    cluster.start()
    cluster.pass_time(30)
    assert cluster.running("db", "unit") == []
    (other,) = (line.split()[0] for line in cluster.why("db") if "is to be quiesced" in line)
    copies[other]["db.service"] = True
    assert cluster.wait(lambda: not copies[other], 10.0)
    cluster.pass_time(5)
    assert cluster.running("db", "unit") == list(copies.keys() - {other})


def test_a_copy_that_cannot_be_ended_gives_one_of_two_nodes_no_right_to_the_rest():
    """Its partner may have all of it."""
    cluster = Failover(DB.replace("unit =", "address = 192.0.2.10/24\n    unit ="), 2, quorum=TWO)
    cluster.node("beta").programs_held.by_systemd["db.service"] = False
    cluster.node("beta").start()
    cluster.pass_time(60)
    assert cluster.running("db", "address") == []
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "address") == ["beta"], 20.0)
