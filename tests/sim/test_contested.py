"""A node is cut off just as it is granted a lock, so the others cannot know whether it holds it."""

from __future__ import annotations

import pytest

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.lck.grants import grants
from tests.harness.shared.sim.records import answer

PLAN = """
seed 1
nodes 1 2 3
network latency=0.001 spread=0
quorum provider=1
heal 14
0 start 1
0 start 2
0 start 3
0.5 crash 2
0.6 start 2
3 use 3 13 lck
3 lck.open 3 13 one
3 use 1 11 lck
3 lck.open 1 11 one
3 use 2 12 lck
3 lck.open 2 12 one
3 use 3 23 lck
3 lck.open 3 23 two
3.5 lck.lock 2 12 exclusive 1
3.6 lck.lock 3 13 {mode} 20
4 lck.lock 3 23 exclusive 1
{unlock} lck.unlock 2 12
{cut:.4f} partition 1,2/3 {seconds}
"""
"""Node 2 restarts, so that fencing tokens run ahead of the clocks and follow each other closely.

It then releases the lock just after node 3's request for safe delivery, which its sender delivers first.
"""

USES = "".join(f"{4.5 + step / 4} lck.use {node} 1{node}\n" for step in range(24) for node in (1, 3))
WAITS = "4.2 lck.lock 1 11 exclusive 20\n"


def plan(cut, then=WAITS, mode="exclusive", seconds=8.0, unlock=4.002):
    return parse(PLAN.format(cut=cut, mode=mode, seconds=seconds, unlock=unlock) + then + USES)


def granted(result):
    assert not result.failed, result.what
    found = (one for program in programs(result.history, "lck") for one in grants(program))
    return sorted((one for one in found if one.program.connected.pid in (11, 13)), key=lambda one: one.since)


@pytest.fixture(scope="module")
def cut():
    """Find the moment at which node 3 holds the lock without any other node knowing."""
    moments = (4 + step / 1000 for step in range(4, 20))
    return next(at for at in moments if run(plan(at), mutation="ledger-start-clear").failed)


@pytest.mark.parametrize("mode", ["exclusive", "shared"])
def test_next_waiter_is_granted_after_the_lease_with_a_higher_token(cut, mode):
    first, second = granted(run(plan(cut, mode=mode)))
    assert (first.program.incarnation[0], second.program.incarnation[0]) == (3, 1)
    assert 4.0 <= second.since - cut <= 4.4
    assert first.number < second.number


def test_holder_that_returns_before_its_release_keeps_the_lock(cut):
    (only,) = granted(run(plan(cut, seconds=2.4)))
    assert only.program.incarnation[0] == 3


def test_shared_request_waits_for_the_lease_if_no_member_holds_the_lock(cut):
    """The lost node may hold anything, and no table shows that its lock is shared."""
    _, second = granted(run(plan(cut, WAITS.replace("exclusive", "shared"), mode="shared")))
    assert 4.0 <= second.since - cut <= 4.4


def test_no_wait_request_gets_try_again(cut):
    result = run(plan(cut, "6.8 lck.try 1 11 exclusive\n"))
    assert len(granted(result)) == 1
    assert answer(result.history, 11, "lck.lock").error == CsError.TRY_AGAIN


def test_lost_waiter_behind_a_surviving_holder_delays_no_grant():
    second, *_ = granted(run(plan(4.1, unlock=6.8)))
    assert second.program.incarnation[0] == 1
    assert second.since < 6.9
