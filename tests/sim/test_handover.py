"""How long the handover of a lost node's locks takes, and what remains after all nodes have stopped."""

from __future__ import annotations

import pytest

from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.errors import CsError
from aisexec_tools.sim.cluster.history import Answered
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse
from tests.harness.shared.sim.records import answer

LOCKED = """
seed 1
nodes 1 2 3
heal 12
0 start 1
0 start 2
0 start 3
1 use 3 13 lck
1 lck.open 3 13 one
1.1 lck.lock 3 13 exclusive 1
1 use 1 11 lck
1 lck.open 1 11 one
1.5 lck.lock 1 11 exclusive 60
"""
"""Return a plan in which node 1 waits for a lock that node 3 holds."""

ALL_STOP = """
seed 1
nodes 1 2
heal 6
0 start 1
0 start 2
1 use 1 11 lck
1 lck.open 1 11 one
1.1 lck.lock 1 11 exclusive 1
1 use 2 12 msg
1 msg.open 2 12 two 1000 end
1.2 msg.send 2 12 two 1 20 0
2 stop 1 0.1
2 stop 2 0.1
3 start 1
3 start 2
4 use 2 22 lck
4 lck.open 2 22 one
4.1 lck.lock 2 22 exclusive 0.5
4 use 1 21 msg
4 msg.open 1 21 two 1000 end
4.1 msg.get 1 21 1 0.5
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("trouble", "seconds"),
    [
        ("2 exit 3 13", (0.0, 0.05)),
        ("2 leave 3", (0.0, 0.2)),
        ("2 crash 3", (4.0, 4.4)),
        ("2 partition 1,2/3 9", (4.0, 4.4)),
    ],
)
def test_waiter_gets_the_lock_in_the_expected_time(trouble: str, seconds: tuple[float, float]) -> None:
    result = run(parse(f"{LOCKED}{trouble}\n"))
    assert not result.failed, result.what
    granted = answer(result.history, 11, "lck.lock")
    assert granted.error == CsError.OK
    assert seconds[0] <= granted.at - 2 <= seconds[1]


def test_no_state_remains_after_all_nodes_have_stopped() -> None:
    result = run(parse(ALL_STOP))
    assert not result.failed, result.what
    assert answer(result.history, 22, "lck.lock").error == CsError.OK
    assert answer(result.history, 21, "msg.get").error != CsError.OK


PAIR = """
seed 1
nodes 1 2
quorum provider=1 two_node=1
heal 20
0 start 1
0 start 2
1 use 1 11 lck
1 lck.open 1 11 one
1 use 1 12 lck
1 lck.open 1 12 one
1 use 2 13 lck
1 lck.open 2 13 two
1.2 lck.lock 1 11 exclusive 1
1.2 lck.lock 2 13 exclusive 1
2 {trouble}
10 lck.unlock 1 11
10.1 lck.lock 1 12 exclusive 1
10.5 lck.close 1 12
10.5 lck.open 1 12 {name}
10.6 lck.lock 1 12 exclusive 1
"""
"""Nodes 1 and 2 each hold a lock. After losing its peer, a node passes its own lock to another client."""


@pytest.mark.parametrize("trouble", ["crash 2", "partition 1/2 15"])
@pytest.mark.parametrize("name", ["two", "three"])
def test_two_node_halves_grant_only_what_they_held(trouble: str, name: str) -> None:
    result = run(parse(PAIR.format(trouble=trouble, name=name)))
    assert not result.failed, result.what
    answers = [r for r in result.history.records if isinstance(r, Answered) and r.pid == 12]
    assert answers[1].error == CsError.OK, "its own is passed on"
    assert answer(result.history, 12, "lck.lock").error == CsError.TIMEOUT, "nothing else is given out"


def test_locks_of_a_node_declared_down_are_taken_over() -> None:
    plan = parse(PAIR.format(trouble="crash 2", name="two"))
    simulation = Simulation(plan, trace=False)
    node = simulation.network.nodes[1]

    def say_so() -> None:
        assert node.executive.services[Ledger.id].fences.confirm_off(2)
        node.carry_out()

    simulation.network.later(9.0, say_so)
    result = simulation.run()
    assert not result.crash, result.crash
    assert answer(result.history, 12, "lck.lock").error == CsError.OK
