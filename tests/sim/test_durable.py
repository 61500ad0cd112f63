"""The journal contents of simulated nodes with durable checkpoints."""

from __future__ import annotations

import cProfile
import pstats
from collections.abc import Callable

import pytest

from aisexec.journal.limits import COMMIT_BYTES_MAX
from aisexec.journal.recovery import recover
from aisexec.journal.steps import Commit, Step
from aisexec.services.data.ckpt import engine as ckpt
from aisexec.services.data.ckpt.records import PREFIX, load_checkpoints
from aisexec.services.durable.engine import Durable
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.history import Answered
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import Plan, parse
from tests.conftest import variant
from tests.unit.journal.disk import Disk as Files

PARTIAL_WRITES = """
seed 1
nodes 1 2 3
keys ckpt.durable=*
heal 30
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2 ckpt.create 1 11 a 3000 end
2 ckpt.create 1 11 b 20 end
3 ckpt.write 1 11 a 100 5 20
3 ckpt.write 1 11 a 2990 1 40
3 ckpt.delete 1 11 b
4 unplug 3
9 ckpt.write 1 11 a 0 1 20
12 start 3
20 ckpt.write 1 11 a 500 1 20
"""

PARTITIONED = """
seed 1
nodes 1 2 3 4 5
quorum provider=1
keys ckpt.durable=*
heal 20
0 start 1
0 start 2
0 start 3
0 start 4
0 start 5
2 use 4 11 ckpt
2 ckpt.open 4 11 one end
2 ckpt.create 4 11 a 20 end
2.5 use 5 12 ckpt
2.5 ckpt.open 5 12 one end
3 partition 1,2,3,4/5 5
7.99 ckpt.overwrite 4 11 a 60 20
8 partition 1,2,3/4,5 12
14 ckpt.read 5 12 a
"""

SLOW_DISK = """
seed 1
nodes 1 2 3
keys ckpt.durable=*
heal 20
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2 ckpt.create 1 11 a 3000 end
3 stall 3 10
3 ckpt.overwrite 1 11 a 800 2987
"""

NOTHING_DURABLE = """
seed 1
nodes 1 2 3
quorum provider=1
heal 10
0 start 1
0 start 2
0 start 3
2 connect 1 11
2 join 1 11 g
3 send 1 11 {messages} 60
"""


@pytest.mark.parametrize(
    "plan",
    [parse(PARTIAL_WRITES), *(variant(make_plan(seed, profile="power")) for seed in range(500, 510))],
    ids=lambda plan: f"{len(plan.steps)} steps",
)
def test_journal_matches_the_state_in_memory(plan: Plan) -> None:
    simulation = Simulation(plan, trace=False)
    simulation.run()
    compared = 0
    for node in simulation.network.nodes.values():
        durable = node.executive.services[Durable.id]
        assert isinstance(durable, Durable)
        writer = durable._writer
        if node.up and writer.complete and writer.is_compared:
            found = recover(node.disk.read())
            assert not found.damage
            assert {key: bytes(value) for key, value in found.entries.items()} == {
                key: bytes(writer.value_of(key)) for key in found.entries
            }
            compared += len(found.entries)
    assert compared


@pytest.mark.tier("all")
def test_slow_disk_never_holds_half_of_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    """A section that is newer than its head would silently differ from the copies on other nodes."""
    simulation = Simulation(parse(SLOW_DISK), trace=False)
    disk = simulation.network.nodes[3].disk
    files, carry_out, sizes = Files(), disk.perform, []

    def probe(step: Step, done: Callable[[str | None], None]) -> None:
        files.carry_out(step)
        sizes.append(len(step.data) if isinstance(step, Commit) else 0)
        entries = recover(files.stored()).entries
        for one in load_checkpoints({key: entries[key] for key in entries if key.startswith(PREFIX)}, 0.0):
            assert all(section.last_update == one.last_update for section in one.sections.values())
        carry_out(step, done)

    monkeypatch.setattr(disk, "perform", probe)
    assert not simulation.run().what
    assert sum(size > COMMIT_BYTES_MAX // 2 for size in sizes) > 1


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", range(5))
def test_compiled_and_python_overwrites_write_the_same_journal(seed: int, monkeypatch: pytest.MonkeyPatch):
    def simulate() -> tuple[object, ...]:
        simulation = Simulation(make_plan(seed, nodes=3, profile="power"), trace=False)
        records = simulation.run().history.records
        disks = [recover(node.disk.read()).entries for node in simulation.network.nodes.values()]
        assert any(key.startswith(PREFIX) for disk in disks for key in disk)
        return disks, [one for one in records if isinstance(one, Answered)]

    compiled = simulate()
    monkeypatch.setattr(ckpt, "OverwriteRequests", lambda *parts: parts[-1])
    monkeypatch.setattr(ckpt, "OverwriteMessages", lambda *parts: parts[-1])
    assert simulate() == compiled


def test_read_in_a_minority_waits_for_uncommitted_changes() -> None:
    """Node 4 may bring a change into the minority that the majority continues without."""
    history = Simulation(parse(PARTITIONED), trace=False).run().history
    (read,) = (
        call
        for program in programs(history, "ckpt")
        for call in program.calls.values()
        if call.request == "ckpt.read"
    )
    assert read.done
    assert read.until > 20


def is_for_durable_state(path: str, function: str) -> bool:
    """Return True if a profiled function belongs to durable state."""
    _, ours, module = path.rpartition("/aisexec/")
    is_durable = "durable/" in module or module.startswith("journal/")
    return bool(ours) and (is_durable or function in ("journal_written", "poll_journal"))


def calls_for_durable_state(messages: int) -> int:
    """Count the calls of durable-state code in a cluster that has no durable state."""
    profile = cProfile.Profile()
    simulation = Simulation(parse(NOTHING_DURABLE.format(messages=messages)), trace=False)
    profile.runcall(simulation.run)
    stats = pstats.Stats(profile).stats  # type: ignore[attr-defined]
    return sum(counts[0] for (path, _, name), counts in stats.items() if is_for_durable_state(path, name))


def test_unused_durable_state_adds_no_cost_per_message() -> None:
    assert calls_for_durable_state(1000) == calls_for_durable_state(10)


LARGE = "".join(f"5 ckpt.create 1 12 b{number} 20000 end\n" for number in range(6))
CAUGHT_UP_UNNOTICED = f"""
seed 1
nodes 1 2 3
timeouts token=1.0 consensus=1.2
quorum provider=1
keys ckpt.durable=*
heal 30
0 start 1
0 start 2
0 start 3
2 use 1 12 ckpt
2 ckpt.open 1 12 one end
2.5 ckpt.create 1 12 a 20 end
3 leave 2
{LARGE}7 leave 3
10 start 2
10.093 stall 2 2.5
10.5 ckpt.read 1 12 a
11 ckpt.overwrite 1 12 a 1 30
11.5 ckpt.read 1 12 a
12 unplug 1
12 crash 2
14 start 2
14 start 3
20 use 2 14 ckpt
20 ckpt.open 2 14 one end
20.5 ckpt.read 2 14 a
24 start 1
27 use 1 15 ckpt
27 ckpt.open 1 15 one end
28 ckpt.read 1 15 a
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize("stalls_at", [10.08, 10.093, 10.11])
def test_node_that_restarts_just_after_catching_up_is_no_source(stalls_at: float) -> None:
    result = run(parse(CAUGHT_UP_UNNOTICED.replace("10.093", str(stalls_at))))
    assert not result.failed, result.what
