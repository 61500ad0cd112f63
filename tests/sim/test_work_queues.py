"""Work queues under random faults, and the retention of durable queues."""

from __future__ import annotations

import pytest

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.msg.deliveries import deliveries

UNREAD = """
seed 1
nodes 1 2
quorum provider=1
keys msg.durable=*
heal 12.0
0.0 start 1
0.0 start 2
4.0 use 1 5001 msg
4.0 use 2 5002 msg
4.0 msg.open 1 5001 unread 1000 1
4.0 msg.open 2 5002 empty 1000 1
5.0 msg.send 1 5001 unread 2 20 1
6.0 msg.close 1 5001
6.0 msg.close 2 5002
"""

TWO_OF_THREE = """
seed 2
nodes 1 2 3
quorum provider=1
heal 12.0
0.0 start 1
0.0 start 2
4.0 use 1 5001 msg
4.0 msg.work 1 5001 chores 1 30 0
5.0 msg.put 1 5001 1 20
5.0 msg.take 1 5001 1 0 ack
"""


@pytest.mark.tier("all")
@pytest.mark.tier("all", from_seed=6)
@pytest.mark.parametrize("seed", [1, 4, 6])
def test_workers_compete_for_jobs_under_faults(seed: int) -> None:
    result = run(make_plan(seed, nodes=3, profile="jobs"))
    assert not result.failed, result.what
    assert any(one.event.content[-1] > 1 for one in deliveries(result.history)), "no job was delivered again"


@pytest.mark.parametrize("third", ["", "0.0 corosync 3\n0.0 start 3"], ids=["never seen", "corosync"])
def test_work_queue_needs_no_third_aisexec_node(third: str) -> None:
    result = run(parse(TWO_OF_THREE + third))
    assert not result.failed, result.what
    assert [one.settled_at < 12 for one in deliveries(result.history)] == [True]


def test_durable_queue_expires_only_when_it_is_empty() -> None:
    result = run(parse(UNREAD))
    assert not result.failed, result.what
    ends = snapshots_of(result.history, "msg", "end")
    left = [[(queue.name, len(queue.messages)) for queue in end.content.queues.values()] for end in ends]
    assert left == [[("unread", 2)]] * 2


def backlog_in_the_final_snapshots(seed: int) -> int:
    cluster = "nodes 1 2 3\nquorum provider=1\nnetwork latency=0.004\n0 start 1\n0 start 2\n0 start 3\n"
    jobs = "2 use 1 11 msg\n2 msg.work 1 11 q 1 30 0\n" + 9 * "2.5 msg.put 1 11 100 20\n"
    result = run(parse(f"seed {seed}\n{cluster}{jobs}3 msg.loop 1 11 900 0.001\nheal 3\n"))
    assert not result.failed, result.what
    ends = snapshots_of(result.history, "msg", "end")
    backlogs = [len(queue.messages) for end in ends for queue in end.content.queues.values()]
    assert backlogs == 3 * backlogs[:1]
    return backlogs[0]


@pytest.mark.tier("all")
def test_final_snapshots_agree_while_a_worker_has_a_backlog() -> None:
    """Whether a run ends before the worker has finished depends on its timing, so several seeds run."""
    backlogs = [backlog_in_the_final_snapshots(seed) for seed in range(1, 9)]
    assert any(0 < backlog < 900 for backlog in backlogs)
