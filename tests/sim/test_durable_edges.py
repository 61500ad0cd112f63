"""Durable state when the ring changes at an awkward moment."""

from __future__ import annotations

from aisexec.services.data.ckpt import persistence
from aisexec.services.data.ckpt.records import load_checkpoints
from aisexec.services.durable.engine import Durable
from aisexec_ipc.errors import CsError
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse
from tests.harness.shared.sim.nodes import checkpoints_on
from tests.harness.shared.sim.records import answer

THREE = """
seed 1
nodes 1 2 3
keys ckpt.durable=*
heal 20
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2 ckpt.create 1 11 a 20 end
"""


def at(simulation, moment, probe):
    """Run the simulation and return what `probe` returned at the given moment."""
    found = []
    simulation.network.later(moment, lambda: found.append(probe()))
    assert not simulation.run().what
    return found[0]


def engine(simulation, nodeid):
    return simulation.network.nodes[nodeid].executive.services[Durable.id]


def test_unlinked_checkpoint_leaves_the_journal_when_its_last_user_crashes():
    simulation = Simulation(parse(THREE + "3 ckpt.unlink 1 11 one\n4 crash 1\n"), trace=False)
    assert not at(simulation, 10.0, lambda: checkpoints_on(simulation.network.nodes[2]))


def without_its_section(plan):
    simulation = Simulation(parse(plan), trace=False)
    entries = at(simulation, 3.0, lambda: checkpoints_on(simulation.network.nodes[2]))
    assert len(list(load_checkpoints(entries, 0.0))) == 1
    return {**entries, max(entries, key=len): b""}


def test_journal_of_an_old_release_with_a_half_deleted_checkpoint_opens():
    assert not list(load_checkpoints(without_its_section(THREE + "2.5 ckpt.unlink 1 11 one\n"), 0.0))


def test_node_whose_journal_lacks_a_section_fetches_the_state(monkeypatch):
    lacking = without_its_section(THREE)
    monkeypatch.setattr(persistence, "take_checkpoints", lambda entries, now: load_checkpoints(lacking, now))
    simulation = Simulation(parse(THREE + "3 crash 2\n8 start 2\n"), trace=False)
    assert not at(simulation, 8.002, lambda: engine(simulation, 2)._writer.complete)
    assert engine(simulation, 2)._writer.complete


def test_full_disk_on_one_node_does_not_block_a_returning_node():
    plan = "3 crash 3\n3 crash 2\n4 full 2 16\n4 start 2\n6 start 3\n9 ckpt.overwrite 1 11 a 1 20\n"
    simulation = Simulation(parse(THREE + plan), trace=False)
    assert at(simulation, 9.0, lambda: engine(simulation, 2).counters()["disk_failing"])
    written = answer(simulation.network.history, 11, "ckpt.overwrite")
    assert written.error == CsError.OK
    assert written.at < 10


def test_node_outside_the_view_does_not_claim_to_have_kept_quorum():
    """Otherwise both it and the view's members could resume separately with a quorum device."""
    plan = "3 partition 1,2/3 4\n6 ckpt.overwrite 1 11 a 1 20\n6.9 stall 3 5\n"
    simulation = Simulation(parse(THREE + plan), trace=False)

    def pretend_quorum_was_kept():
        engine(simulation, 3)._lineage = 12345

    simulation.network.later(6.95, pretend_quorum_was_kept)
    assert at(simulation, 9.0, lambda: engine(simulation, 3)._lineage) is None
