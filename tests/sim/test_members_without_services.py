"""Members that keep no table or have yet to report: they vouch for nothing, and stop no healthy service."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.cluster import NOTHING
from aisexec.services.failover.amf.cluster import leftover_reports
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import Failover
from tests.harness.shared.sim.clusters import started
from tests.harness.shared.sim.configurations import VM_AGENT, VM_PROGRAM, one_step


def remove_file(cluster, *names):
    for node in map(cluster.node, names):
        node.options = replace(node.options, amf=NOTHING)
    return cluster


def ledger(cluster, name):
    return cluster.node(name).executive.services[Ledger.id]


def events(cluster, name):
    found = (one for one in cluster.history.records if isinstance(one, Notified))
    found = (one for one in found if one.event in ("runs", "ended") and one.content[0].endswith(f"={name}"))
    return [(one.event, one.incarnation[0]) for one in found]


def upgrade(cluster, name):
    cluster.node(name).guard.restart("upgrade")
    cluster.pass_time(3)


def test_outdated_table_among_voters_starts_nothing_that_an_absent_node_runs():
    text = one_step("vm", VM_AGENT, "beta alpha") + one_step("web", VM_PROGRAM, "beta alpha")
    cluster = remove_file(Failover(text, nodes=4), "gamma", "delta").start()
    cluster.pass_time(5)
    cluster.node("beta").guard.inject("slow", "vm", 1000)
    cluster.partition([2], [1, 3, 4])
    cluster.pass_time(15.5)
    assert cluster.running("web") == ["alpha"]
    cluster.partition([1], [2, 3, 4])
    assert cluster.wait(lambda: cluster.running("web") != ["alpha"], 20)
    assert cluster.running("web") == []
    assert cluster.runs("web", "beta", within=60)


def test_voter_and_a_node_with_the_table_continue_the_term():
    cluster = remove_file(Failover(one_step("web", VM_PROGRAM, "alpha beta")), "gamma").start()
    cluster.pass_time(5)
    lineage = ledger(cluster, "beta").decision.lineage
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta")
    cluster.node("alpha").start()
    cluster.settle([1, 2, 3])
    cluster.pass_time(1)
    decision = ledger(cluster, "beta").decision
    assert (decision.lineage, decision.claim(Use.SERVICES)) == (lineage, Claim.EVERYTHING)


@pytest.mark.tier("all")
def test_restarted_daemon_renews_its_lease_while_another_member_is_awaited(monkeypatch):
    # A member that can list its leftovers is not awaited.
    monkeypatch.setattr(leftover_reports, "REPORT_ENTRIES_MAX", 0)
    cluster = started(one_step("vm", VM_AGENT) + one_step("web", VM_PROGRAM, "gamma beta"))
    cluster.node("alpha").guard.inject("stuck", "vm", 12)
    cluster.reload(one_step("web", VM_PROGRAM, "gamma beta"))
    cluster.pass_time(1)
    upgrade(cluster, "gamma")
    cluster.pass_time(4)
    assert cluster.engine("gamma").status.awaited == {1}
    assert events(cluster, "web") == [("runs", 3)]
    cluster.partition([3], [1, 2])
    assert cluster.wait(lambda: ("ended", 3) in events(cluster, "web"), 5)
    assert events(cluster, "web")[:2] == [("runs", 3), ("ended", 3)]


def test_mismatched_node_is_leased_after_maintenance():
    cluster = started(one_step("web", VM_PROGRAM))
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    upgrade(remove_file(cluster, "gamma"), "gamma")
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    facts = ledger(cluster, "beta").facts
    assert cluster.wait(lambda: Use.SERVICES not in facts.memory.charters.proof_for(3), 5)
