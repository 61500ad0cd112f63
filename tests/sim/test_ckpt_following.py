"""Reads and followers of durable checkpoints, under continuous writes and in partitions."""

from __future__ import annotations

import pytest

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse

HEAD = """
seed 1
nodes 1 2 3
quorum provider=1
keys ckpt.durable=*
heal {heal}
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2 ckpt.create 1 11 a 20 end
2.5 use 3 13 ckpt
2.5 ckpt.open 3 13 one end
"""

OVERLAPPING_WRITES = "".join(
    f"2.6 use {node} {pid} ckpt\n2.6 ckpt.open {node} {pid} one end\n"
    f"{3 + pid / 7000:.4f} ckpt.overwrite {node} {pid} a 100 20\n"
    for pid, node in enumerate((1, 2, 3, 1, 2, 3), 21)
)


def calls(steps, heal=6):
    """Run a plan with all checkers, and return the calls by request."""
    plan = parse(HEAD.format(heal=heal) + steps)
    assert not run(plan).failed
    found = {}
    for program in programs(Simulation(plan, trace=False).run().history, "ckpt"):
        for call in program.calls.values():
            found.setdefault(call.request.removeprefix("ckpt."), []).append(call)
    return found


@pytest.mark.parametrize("step", ["read 3 13 a", "changes 3 13 0"])
def test_call_finishes_under_overlapping_writes(step):
    made = calls(f"{OVERLAPPING_WRITES}3.05 ckpt.{step}\n")
    (call,) = made[step.split()[0]]
    overtaking = [write for write in made["overwrite"] if call.called.at < write.until < call.until]
    assert call.done
    assert len(overtaking) <= 12 < sum(write.until > call.until for write in made["overwrite"])


@pytest.mark.parametrize("step", ["read 3 13 a", "changes 3 13 0"])
def test_uncommitted_change_stays_invisible(step):
    stalls = "3 stall 1 2\n3 stall 2 2\n3 stall 3 2\n"
    made = calls(f"{stalls}3.1 ckpt.overwrite 1 11 a 1 20\n3.5 ckpt.{step}\n")
    assert made[step.split()[0]][0].until >= 5


def test_read_of_a_change_that_is_rolled_back_is_repeated():
    """Node 3 applies its own write, which no other node receives."""
    steps = "2.6 use 3 14 ckpt\n2.6 ckpt.open 3 14 one end\n3 stall 1 1\n3 stall 2 1\n"
    steps += "3.1 ckpt.overwrite 3 14 a 1 20\n3.3 ckpt.read 3 13 a\n3.5 partition 1,2/3 8\n"
    made = calls(steps + "9 ckpt.overwrite 1 11 a 1 30\n", heal=13)
    (read,) = made["read"]
    assert read.until > 11.5
    assert len(read.answer.result[0]) == 30


def test_follower_without_quorum_waits_even_with_nothing_to_report():
    made = calls("2.6 ckpt.changes 3 13 0\n3 partition 1,2/3 8\n9 ckpt.changes 3 13 0\n", heal=13)
    first, second = made["changes"]
    assert first.answer.result == (None,)
    assert second.done
    assert second.until > 11


def test_report_that_a_crash_delays_is_no_reset():
    """A reset would make a standby read everything just when it takes over."""
    steps = "2.6 ckpt.changes 3 13 0\n3 stall 2 1\n3 stall 3 1\n3.1 ckpt.overwrite 1 11 a 1 20\n"
    made = calls(steps + "3.3 ckpt.changes 3 13 0\n3.5 crash 1\n", heal=9)
    assert made["changes"][1].answer.result == ((b"a",),)
    assert made["changes"][1].until > 4


def test_follower_waits_for_a_change_or_its_timeout():
    steps = "2.6 ckpt.changes 3 13 0\n3 ckpt.changes 3 13 0.5\n4 ckpt.changes 3 13 end\n"
    _, idle, woken = calls(steps + "5 ckpt.delete 1 11 a\n")["changes"]
    assert idle.answer.result == ((),)
    assert idle.until == pytest.approx(3.5, abs=0.05)
    assert woken.answer.result == ((b"a",),)
    assert 5 < woken.until < 5.5


def test_checker_expects_nothing_of_partitions_without_a_quorum_provider():
    head = HEAD.format(heal=20).replace("provider=1", "provider=0")
    steps = """
3 partition 1,2/3 15
12 ckpt.create 1 11 b 20 end
13 ckpt.create 3 13 active 20 end
13 ckpt.changes 3 13 0
"""
    result = run(parse(head + steps))
    assert not result.failed, result.what
