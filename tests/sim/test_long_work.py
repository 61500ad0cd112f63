"""Faults interrupt long changes and their slices. The limits are so low that every change is a long one."""

from itertools import pairwise

import pytest

from aisexec.journal import journal
from aisexec.services.base import slices
from aisexec.services.data.ckpt import persistence, records
from aisexec.services.data.ckpt.records import load_checkpoints
from aisexec.services.data.msg import written
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import parse
from tests.harness.shared.sim.nodes import checkpoints_on

SECTIONS = 30

DELETION = f"""
seed 1
nodes 1 2
keys ckpt.durable=*
heal 12
0 start 1
0 start 2
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
{"".join(f"2 ckpt.create 1 11 s{number} 20 end{chr(10)}" for number in range(SECTIONS))}
4 ckpt.close 1 11
4 ckpt.unlink 1 11 one
4 ckpt.open 1 11 one end
4 ckpt.create 1 11 s0 30 end
"""


@pytest.fixture(autouse=True)
def low_limits(monkeypatch):
    monkeypatch.setattr(journal, "CHANGE_BYTES_MAX", 600)
    monkeypatch.setattr(journal, "PIECE_BYTES", 300)
    monkeypatch.setattr(journal, "FORGOTTEN_PER_STEP", 1)
    monkeypatch.setattr(records, "DATA_MAX", 100)
    monkeypatch.setattr(persistence, "DELETED_AT_ONCE", 1)
    monkeypatch.setattr(persistence, "DELETION_COST", 100)
    monkeypatch.setattr(written, "MSG_DELETED_SINGLY_MAX", 1)
    monkeypatch.setattr(slices, "FREED_PER_PIECE", 1)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("profile", ["power", "queues", "jobs"])
@pytest.mark.tier("all", from_seed=1)
@pytest.mark.parametrize("seed", range(8))
def test_checkers_pass(profile, seed):
    result = run(make_plan(seed, nodes=3, profile=profile))
    assert not result.failed, f"{result.what}\n{result.crash}"


@pytest.mark.parametrize(
    "fault", ["", "4.1 unplug 1\n4.1 unplug 2\n5 start 1\n5 start 2", "4.1 crash 2\n5 start 2"]
)
def test_deleted_checkpoint_stays_deleted_and_its_namesake_stays(fault):
    simulation, seen = Simulation(parse(DELETION + fault), trace=False), []

    def look():
        entries = checkpoints_on(simulation.network.nodes[1])
        sizes = [[one.size for one in found.sections.values()] for found in load_checkpoints(entries, 0.0)]
        seen.append((len(entries), sizes))

    for moment in 3.9, 4.09, 11.0:
        simulation.network.later(moment, look)
    result = simulation.run()
    assert not result.failed, result.what
    assert [sizes for _, sizes in seen] == [[[20] * SECTIONS], [[30]], [[30]]]
    assert all(earlier > later for (earlier, _), (later, _) in pairwise(seen)), "no fault has met the work"
    assert seen[-1][0] == 2
