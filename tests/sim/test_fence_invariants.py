"""Each invariant of the ledger's fencing state can fail the simulator's check."""

import pytest

from aisexec.services.ledger.absent_nodes import AbsentNode
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import Facts
from aisexec_tools.sim.cluster.fence_invariants import broken_fence_invariants
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import WEB

MEMBER = 2
ABSENT = 9


@pytest.fixture(scope="module")
def ledger():
    cluster = Failover(WEB).start()
    assert cluster.runs("web", "alpha")
    return cluster.node("alpha").executive.services[Ledger.id]


@pytest.mark.parametrize(
    ("records", "targets", "text"),
    [
        ({ABSENT: AbsentNode()}, (), "empty record"),
        ({MEMBER: AbsentNode(lost_at=0.0)}, (), "recorded as absent"),
        ({MEMBER: AbsentNode(is_confirmed_off=True)}, (), "recorded as absent"),
        ({MEMBER: AbsentNode(restart_deadline=1.0)}, {MEMBER}, "without a failed stop"),
        ({ABSENT: AbsentNode(has_pending_proof=True)}, {ABSENT}, "a second time"),
        ({ABSENT: AbsentNode(is_cut_off=True)}, {ABSENT}, "a second time"),
    ],
)
def test_wrong_record_or_target_is_reported(ledger, monkeypatch, records, targets, text):
    monkeypatch.setattr(ledger.fences.absent, "_records", records)
    monkeypatch.setattr(ledger.fences, "_to_fence", targets)
    (problem,) = broken_fence_invariants(ledger)
    assert text in problem


def test_target_without_a_term_or_in_maintenance_is_reported(ledger, monkeypatch):
    monkeypatch.setattr(ledger.fences, "_to_fence", {ABSENT})
    assert broken_fence_invariants(ledger) == ()
    monkeypatch.setattr(ledger.fences, "decision", Decision())
    monkeypatch.setattr(Facts, "is_in_maintenance", lambda self, nodeid: True)
    assert broken_fence_invariants(ledger) == (
        "node 9 is to be fenced without a term",
        "node 9 is to be fenced in maintenance",
    )
