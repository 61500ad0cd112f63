"""Durable state when a ring changes at a bad moment."""

from __future__ import annotations

from aisexec.journal.recovery import recover
from aisexec.services.ckpt import keeping
from aisexec.services.ckpt.records import PREFIX, load_checkpoints
from aisexec.services.durable.engine import Durable
from aisexec.sim.cluster.run import Simulation
from aisexec.sim.plans.plan import parse
from aisexec_ipc.errors import CsError
from tests.sim.test_handover import answer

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


def at(simulation, moment, look):
    """What `look` finds then."""
    found = []
    simulation.network.later(moment, lambda: found.append(look()))
    assert not simulation.run().what
    return found[0]


def engine(simulation, nodeid):
    return simulation.network.nodes[nodeid].executive.services[Durable.id]


def checkpoints_on(node):
    return {key: value for key, value in recover(node.disk.read()).entries.items() if key.startswith(PREFIX)}


def test_what_ends_with_the_node_that_had_it_open_leaves_the_disks():
    simulation = Simulation(parse(THREE + "3 ckpt.unlink 1 11 one\n4 crash 1\n"), trace=False)
    assert not at(simulation, 10.0, lambda: checkpoints_on(simulation.network.nodes[2]))


def without_its_section(plan):
    simulation = Simulation(parse(plan), trace=False)
    entries = at(simulation, 3.0, lambda: checkpoints_on(simulation.network.nodes[2]))
    assert len(list(load_checkpoints(entries, 0.0))) == 1
    return {**entries, max(entries, key=len): b""}


def test_a_journal_opens_in_which_an_earlier_version_has_left_such_a_one():
    assert not list(load_checkpoints(without_its_section(THREE + "2.5 ckpt.unlink 1 11 one\n"), 0.0))


def test_a_node_whose_journal_lacks_a_section_takes_the_state_from_others(monkeypatch):
    lacking = without_its_section(THREE)
    monkeypatch.setattr(keeping, "load_checkpoints", lambda entries, now: load_checkpoints(lacking, now))
    simulation = Simulation(parse(THREE + "3 crash 2\n8 start 2\n"), trace=False)
    assert not at(simulation, 8.002, lambda: engine(simulation, 2)._saving.whole)
    assert engine(simulation, 2)._saving.whole


def test_a_full_disk_does_not_keep_a_node_that_was_away_from_helping():
    plan = "3 crash 3\n3 crash 2\n4 full 2 16\n4 start 2\n6 start 3\n9 ckpt.overwrite 1 11 a 1 20\n"
    simulation = Simulation(parse(THREE + plan), trace=False)
    assert at(simulation, 9.0, lambda: engine(simulation, 2).counters()["disk_failing"])
    written = answer(simulation.network.history, 11, "ckpt.overwrite")
    assert written.error == CsError.OK
    assert written.at < 10


def test_a_node_that_takes_its_state_from_others_does_not_say_that_it_has_gone_on():
    """It could go on alone with a quorum device, and so could those whose view it is no member of."""
    plan = "3 partition 1,2/3 4\n6 ckpt.overwrite 1 11 a 1 20\n6.9 stall 3 5\n"
    simulation = Simulation(parse(THREE + plan), trace=False)

    def as_if_it_had_not_missed_its_quorum():
        engine(simulation, 3)._unbroken = True
        engine(simulation, 3).quorum_changed = lambda: None

    simulation.network.later(6.95, as_if_it_had_not_missed_its_quorum)
    assert not at(simulation, 9.0, lambda: engine(simulation, 3)._unbroken)
