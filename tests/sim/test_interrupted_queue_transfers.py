"""A cut, a crash of the source or a deletion interrupts each transfer of queues at each of its steps."""

from typing import NamedTuple

import pytest

from aisexec.exit_limits import SETTLE_TIMEOUT
from aisexec.services.base.part_sender import PartSender
from aisexec.services.data.msg import merge_delays, transfer
from aisexec.services.data.msg.codec import Function
from aisexec.services.data.msg.engine import Msg
from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.run import EVENTS_MAX, run, simulation_of
from aisexec_tools.sim.durable import complete_state, two_disks
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.msg import jobs_kept
from aisexec_tools.sim.services.msg.deliveries import deliveries
from tests.conftest import variant

PUT_AT, RETURNS_AT, DELAY = 4.0, 12.0, 24.0
DELAYED_JOBS = 9
SLACK = 0.5
"""The seconds by which transfers may lengthen a delay. One that starts again is later by at least 8 s."""

TRANSFERS = {Function.BLOCKS, Function.STATE, Function.CONTENTS, Function.DELAY_STATUS, Function.DELAYS}

CLUSTER = f"""
seed 1
nodes 1 2 3
quorum provider=1
keys msg.partition=go
heal 22
0 start 1
0 start 2
0 start 3
3 use 2 21 msg
3 msg.work 2 21 jobs 1 60 0
{PUT_AT} msg.later 2 21 {DELAYED_JOBS} 20 {DELAY}
3 use 2 22 msg
3 msg.work 2 22 chores 1 60 0
{PUT_AT} msg.later 2 22 2 20 {DELAY}
10 msg.put 2 21 4 20
10 msg.put 2 22 4 20
11 use 3 31 msg
"""
"""Node 1 goes away at 5 s, and node 2 is its source when it returns."""

WORKERS = "".join(
    f"23 use {client} msg\n23 msg.work {client} {name} 20 60 0\n23 msg.take {client} 9 0 ack\n"
    for client, name in (("1 19", "jobs"), ("3 39", "chores"))
)

RETURNS = {
    "restart": f"5 leave 1\n{RETURNS_AT} start 1\n",
    "empty disk": f"5 lose 1\n{RETURNS_AT} start 1\n",
    "merge": f"5 partition 1/2,3 {RETURNS_AT - 5}\n8 use 1 11 msg\n8 msg.open 1 11 plain 1000 1\n"
    "8.5 msg.send 1 11 plain 1 20 1\n",
    "power cut": "".join(f"11 unplug {node}\n{RETURNS_AT} start {node}\n" for node in (1, 2, 3))
    + f"{RETURNS_AT} use 3 31 msg\n",
}

FAULTS = {
    "cut receiver": "{at} partition 1/2,3 4\n",
    "cut source": "{at} partition 2/1,3 4\n",
    "crash": "{at} crash 2\n19 start 2\n",
    "shutdown": "{at} leave 2\n19 start 2\n",
    "purge": "{at} msg.purge 3 31 jobs\n",
    "unlink": "{at} msg.unlink 3 31 jobs\n",
}
DELETIONS = ("purge", "unlink")
KEEP_JOBS = (jobs_kept.check, complete_state.check, two_disks.check)
"""The checkers for which only an ack removes a job."""


class Step(NamedTuple):
    at: float
    function: Function


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    """Let the transfers of a few jobs have several parts."""
    monkeypatch.setattr(merge_delays, "MSG_HEADS_MAX", 3)
    monkeypatch.setattr(transfer, "MSG_PART_BYTES", 400)


def steps_of(plan):
    """Return the moments just after node 1 has got a message of a transfer, once it has returned."""
    messages, steps = Msg.messages, []

    def noting(engine):
        def wrapped(function, entry):
            def handle(nodeid, message):
                if engine.context.nodeid == 1 and len(engine.context.members) > 1:
                    steps.append(Step(round(network.now + 1e-6, 6), Function(function)))
                entry.handler(nodeid, message)

            return entry._replace(handler=handle) if function in TRANSFERS else entry

        return {function: wrapped(function, entry) for function, entry in messages(engine).items()}

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Msg, "messages", noting)
        network = simulation_of(parse(plan), trace=False).network
        network.run(RETURNS_AT + 4, EVENTS_MAX)
        network.end()
    return sorted({step for step in steps if step.at > RETURNS_AT})


def problem_of(plan, *, is_deleted=False, due=(PUT_AT + DELAY, PUT_AT + DELAY + SLACK)):
    """Run a plan. The durable delayed jobs must arrive within `due`, unless their queue is deleted."""
    checkers = [check for check in ALL if not (is_deleted and check in KEEP_JOBS)]
    result = run(parse(plan + WORKERS + f"{due[1] + 1} use 3 38 msg\n"), checkers=checkers)
    if result.failed:
        return result.crash or result.what
    ends = snapshots_of(result.history, "msg", "end")
    if behind := [end.incarnation for end in ends if end.content.is_catching_up]:
        return f"{behind} are still catching up"
    times = [one.event.at for one in deliveries(result.history) if one.queue == "jobs" and one.event.at > 24]
    if len(times) != (0 if is_deleted else DELAYED_JOBS) or not all(due[0] <= at <= due[1] for at in times):
        return f"the delayed jobs arrive at {times}"
    return ""


@pytest.mark.tier("all", after=1)
@pytest.mark.timeout(600)
@pytest.mark.parametrize("extent", [variant("sample", tier="ci"), variant("every step", tier="all")])
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("how", RETURNS)
def test_interrupted_transfer_keeps_the_jobs_and_their_times(how, fault, extent):
    plan = CLUSTER + RETURNS[how]
    steps = steps_of(plan)
    assert sum(step.function is Function.DELAYS for step in steps) > 2
    times = sorted({step.at for step in steps})
    if extent == "sample":
        times = [times[-1 - (list(FAULTS).index(fault) + 2 * list(RETURNS).index(how)) % len(times)]]
    options = {"is_deleted": fault in DELETIONS}
    if how == "power cut":
        options["due"] = PUT_AT + DELAY + 1, 22 + DELAY
    problems = {at: problem_of(plan + FAULTS[fault].format(at=at), **options) for at in times}
    assert not {at: problem for at, problem in problems.items() if problem}


OUTAGES = {
    "reload": "1 use 2 82 amf\n"
    + "".join(f"{{at}} edit {node} added\n" for node in (1, 2, 3))
    + "{at} reload 2\n",
    "power of the receiver": "{at} unplug 1\n19 start 1\n",
    "power of all": "".join(f"{{at}} unplug {node}\n19 start {node}\n" for node in (1, 2, 3)),
}


@pytest.mark.tier("all")
@pytest.mark.parametrize("fault", OUTAGES)
def test_power_cut_or_reload_during_the_transfer_of_times(fault):
    plan = CLUSTER + RETURNS["restart"]
    steps = steps_of(plan + OUTAGES[fault].format(at=18))
    at = [step.at for step in steps if step.function is Function.DELAYS][1]
    options = {"due": (PUT_AT + DELAY + 6, PUT_AT + DELAY + 8)} if fault == "power of all" else {}
    assert not problem_of(plan + OUTAGES[fault].format(at=at), **options)


def test_the_returns_cover_every_kind_of_transfer():
    assert {step.function for how in RETURNS.values() for step in steps_of(CLUSTER + how)} == TRANSFERS


TWO = f"""
seed 1
nodes 1 2
quorum provider=1 two_node=1 wait_for_all=1
heal 22
0 start 1
0 start 2
3 use 2 21 msg
3 msg.work 2 21 jobs 1 60 0
{PUT_AT} msg.later 2 21 {DELAYED_JOBS} 20 {DELAY}
5 leave 1
{RETURNS_AT} start 1
"""


def arrivals(plan):
    workers = "23 use 1 19 msg\n23 msg.work 1 19 jobs 20 60 0\n23 msg.take 1 19 9 0 ack\n47 use 1 18 msg\n"
    result = run(parse(plan + workers))
    assert not result.failed, result.what
    times = [one.event.at for one in deliveries(result.history)]
    assert len(times) == DELAYED_JOBS
    return times


def test_shutdown_of_the_only_node_with_the_times_waits_for_their_transfer(monkeypatch):
    """The transfer outlasts all other reasons for which a shutdown waits."""

    def continue_later(sender):
        sender._context.call_later(SETTLE_TIMEOUT, lambda: PartSender.on_delivered(sender))

    monkeypatch.setattr(transfer.Transfer, "on_delivered", continue_later)
    first = next(step for step in steps_of(TWO) if step.function is Function.DELAYS)
    assert max(arrivals(f"{TWO}{first.at} leave 2\n")) < PUT_AT + DELAY + SLACK


@pytest.mark.tier("all")
def test_shutdown_at_any_step_keeps_the_times_of_two_nodes():
    for step in steps_of(TWO):
        assert max(arrivals(f"{TWO}{step.at} leave 2\n19 start 2\n")) < PUT_AT + DELAY + SLACK, step


def test_delays_continue_when_the_only_node_with_their_times_is_back_from_a_crash():
    first = next(step for step in steps_of(TWO) if step.function is Function.DELAYS)
    times = arrivals(f"{TWO}{first.at} crash 2\n19 start 2\n")
    assert all(0 <= at - (PUT_AT + DELAY) <= 19 - RETURNS_AT + SLACK for at in times)
