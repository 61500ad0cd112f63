"""Each invariant of the table and the inventory can fail the simulator's check."""

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import pytest

from aisexec.config.types.resources import UNKNOWN_KEY
from aisexec.services.failover.amf.runner.inventory import Origin, State
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, QUIESCED
from aisexec_ipc.layouts.amf import Admin, Entity
from aisexec_tools.sim.services.amf.invariants import broken_invariants
from tests.harness.failover import Failover

CONF = """
service web {
    nodes = alpha beta
    run = /bin/web
}
service db {
    nodes = beta alpha
    unit = db.service
}
"""


@pytest.fixture(scope="module")
def alpha():
    """The parts of the node that runs `web`, and is the standby of `db`."""
    cluster = Failover(CONF).start()
    engine = cluster.engine()
    table, inventory = engine.table, engine.local.inventory
    assert cluster.wait(lambda: sum(has.done for both in table.assignments for has in both.values()) == 4, 20)
    web = next(instance.number for instance in table.cluster.instances if instance.label == "web")
    active, standby = table.assignments[web].values()
    (running,) = (record for unit in inventory.occupied for record in unit.running.values())
    (stopped,) = inventory.probed
    return SimpleNamespace(
        engine=engine, table=table, node=table.nodes[1], active=active, standby=standby,
        inventory=inventory, running=running, stopped=stopped,
    )  # fmt: skip


# Each row has the part to corrupt, its field, a function that gives the wrong value, and the expected text.
CORRUPTIONS = [
    ("table", "awaited_leftovers", lambda _: {0: set()}, "the leftovers of no node"),
    ("table", "admin", lambda _: {(Entity.NODE, 1): Admin.UNLOCKED}, "the default administrative state"),
    ("table", "mismatched", lambda _: frozenset({1}), "both present and mismatched"),
    ("table", "plan", lambda node: {0: node.table.plan[1], 1: {}}, "a unit of another group"),
    ("table", "unit_assignments", lambda _: [{}] * 4, "missing from the index by unit"),
    ("table", "assignments", lambda _: [{}, {}], "an assignment that has been removed"),
    ("table", "last_serial", lambda _: 0, "yet to be issued"),
    ("node", "is_stuck", lambda _: True, "a stuck node has no fault"),
    ("standby", "role", lambda _: ACTIVE, "assigned ACTIVE twice"),
    ("standby", "role", lambda _: NONE, "kept after its removal"),
    ("standby", "serial", lambda node: node.active.serial, "the same serial"),
    ("active", "may_be_active", lambda _: False, "ACTIVE without may_be_active"),
    ("active", "role", lambda _: QUIESCED, "keeps may_be_active after its stop"),
    ("active", "unconfirmed", lambda _: {1}, "awaits a confirmation"),
    ("running", "state", lambda _: State.STOPPED, "among its unit's running steps"),
    ("running", "state", lambda _: State.STARTING, "no task starts it"),
    ("running", "state", lambda _: State.STUCK, "no task stops it"),
    ("running", "key", lambda _: UNKNOWN_KEY, "the key of another resource"),
    ("stopped", "state", lambda _: State.RUNNING, "among its unit's unowned steps"),
    ("stopped", "origin", lambda _: Origin.STARTED, "keeps its origin"),
    ("stopped", "component", lambda node: replace(node.stopped.component, attempts=9), "earlier definition"),
    ("inventory", "_counts", lambda _: Counter(), "index 'counts'"),
    ("inventory", "_holders", lambda _: {}, "index 'holders'"),
    ("inventory", "_probed", lambda _: {}, "index 'probed'"),
    ("inventory", "occupied", lambda _: {}, "index 'occupied'"),
    ("inventory", "leftovers", lambda node: {node.running: None}, "index 'leftovers'"),
    ("inventory", "orphans", lambda node: {"web": {node.running: None}}, "index 'orphans'"),
    ("inventory", "unowned", lambda node: {node.running: None}, "index 'unowned'"),
    ("inventory", "stuck", lambda node: {node.running: None}, "index 'stuck'"),
]


@pytest.mark.parametrize(("part", "field", "value", "text"), CORRUPTIONS, ids=[row[3] for row in CORRUPTIONS])
def test_corruption_is_found(alpha, monkeypatch, part, field, value, text):
    assert broken_invariants(alpha.engine) == ()
    monkeypatch.setattr(getattr(alpha, part), field, value(alpha))
    assert text in "; ".join(broken_invariants(alpha.engine))


def test_leftovers_without_a_ledger_are_found(alpha, monkeypatch):
    monkeypatch.setattr(alpha.table, "leftover_nodes", {2})
    assert broken_invariants(alpha.engine) == ()
    monkeypatch.setattr(alpha.table, "all_have_ledger", False)
    assert "a member has no ledger" in "; ".join(broken_invariants(alpha.engine))
