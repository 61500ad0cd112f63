"""A job whose deliveries fail does not block its queue, however they fail."""

from __future__ import annotations

import pytest

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.msg.deliveries import Delivery, deliveries

ONE = "seed 1\nnodes 1\nquorum provider=1\n0 start 1\n"
THREE = "seed 1\nnodes 1 2 3\nquorum provider=1\n0 start 1\n0 start 2\n0 start 3\n"
JOBS = "heal 40\n3 use 1 50 msg\n3 msg.work 1 50 {queue} 1 30 0\n4 msg.put 1 50 21 20\n"

FAILURES = {
    "exit": (THREE, 99, "{at} exit 1 {pid}"),
    "timeout": (THREE, 1, ""),
    "lost node": (THREE, 99, "{at} crash 1\n{later} start 1"),
    "only daemon crashes": (ONE, 99, "{at} crash 1\n{later} start 1"),
    "only node loses power": (ONE, 99, "{at} unplug 1\n{later} start 1"),
    "all nodes lose power": (
        THREE,
        99,
        "\n".join(f"{{at}} unplug {node}\n{{later}} start {node}" for node in (1, 2, 3)),
    ),
}
"""The cluster, the ack timeout, and the steps that end a delivery."""

STOPS = {
    "daemon stops": (THREE, 99, "{at} stop 1 0\n{later} start 1"),
    "daemon restarts": (THREE, 99, "{at} restart 1 2"),
    "only daemon stops": (ONE, 99, "{at} stop 1 0\n{later} start 1"),
    "only daemon restarts": (ONE, 99, "{at} restart 1 2"),
    "worker ends in the stop": (THREE, 99, "{at} stop 1 2\n{at}.5 exit 1 {pid}\n{later} start 1"),
}
"""The same for the planned ends of a delivery."""

LAST_WORKER = 29
"""The time at which a worker begins to acknowledge all jobs."""


def delivered(plan: str) -> list[Delivery]:
    result = run(parse(plan))
    assert not result.failed, result.what
    return sorted(deliveries(result.history), key=lambda one: one.event.at)


def worker(at: float, pid: int, options: str, take: str) -> str:
    return f"{at} use 1 {pid} msg\n{at} msg.patient 1 {pid} {options}\n{at} msg.take 1 {pid} {take}\n"


def after_failures(failure: str, times: int, queue: str = "jobs", backoff: int = 0) -> list[Delivery]:
    cluster, timeout, steps = (FAILURES | STOPS)[failure]
    plan = cluster + JOBS.format(queue=queue)
    for at in (5, 17)[:times]:
        plan += worker(at, 100 + at, f"{queue} 1 {timeout} 0 {backoff}", "1 0 keep")
        plan += steps.format(at=at + 2, later=at + 7, pid=100 + at) + "\n"
    # After a stop of all nodes, the back-off is that of the worker to which the job would have gone.
    own_backoff = backoff if failure.startswith(("only", "all")) else 0
    return delivered(plan + worker(LAST_WORKER, 200, f"{queue} 1 99 0 {own_backoff}", "21 0 ack"))


def numbers(some: list[Delivery]) -> list[tuple[int, int]]:
    """Return the index of each delivered job in the order of the puts, and the number of the delivery."""
    return [(one.message - some[0].message, one.event.content[-1]) for one in some]


OTHERS = [(index, 1) for index in range(1, 21)]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("failure", FAILURES)
def test_job_keeps_its_place_after_one_failure(failure: str) -> None:
    assert numbers(after_failures(failure, 1)) == [(0, 1), (0, 2), *OTHERS]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("failure", FAILURES)
def test_other_jobs_run_after_the_second_failure(failure: str) -> None:
    assert numbers(after_failures(failure, 2)) == [(0, 1), (0, 2), *OTHERS, (0, 3)]


@pytest.mark.parametrize("failure", ["exit", "timeout", "lost node"])
def test_job_of_a_volatile_queue_moves_too(failure: str) -> None:
    assert numbers(after_failures(failure, 2, "chores")) == [(0, 1), (0, 2), *OTHERS, (0, 3)]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("failure", FAILURES)
def test_failed_job_waits_for_the_backoff(failure: str) -> None:
    backoff = 8 if failure.startswith(("only", "all")) else 15
    some = after_failures(failure, 2, backoff=backoff)
    assert numbers(some) == [(0, 1), (0, 2), *OTHERS, (0, 3)]
    assert some[-1].event.at > max(some[1].event.at + backoff, LAST_WORKER + 2)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("stop", STOPS)
def test_planned_stop_counts_no_delivery(stop: str) -> None:
    assert numbers(after_failures(stop, 2)) == [(0, 1), (0, 1), (0, 1), *OTHERS]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("stop", STOPS)
def test_planned_stop_makes_dead_letters_of_jobs_with_one_delivery(stop: str) -> None:
    cluster, _, steps = STOPS[stop]
    plan = cluster + JOBS.format(queue="jobs") + worker(5, 100, "jobs 3 99 1 0", "1 0 keep")
    plan += steps.format(at=7, later=12, pid=100) + "\n" + worker(17, 200, "jobs 21 99 1 0", "1 0 ack")
    some = delivered(plan + worker(19, 300, "jobs.dead 21 99 0 0", "1 0 ack"))
    assert numbers(some) == [(0, 1), *OTHERS, (0, 1), (1, 1), (2, 1)]
    assert [one.queue for one in some] == ["jobs"] * 21 + ["jobs.dead"] * 3


def test_stop_waits_until_a_slow_disk_has_the_dead_letter() -> None:
    """The delivery is neither a worker's first nor long, so its beginning is not stored."""
    plan = ONE + JOBS.format(queue="jobs") + worker(5, 100, "jobs 1 99 1 0", "1 0 ack")
    plan += "6.8 stall 1 0.8\n6.85 msg.take 1 100 1 0 nack\n"  # the disk is busy with this dead letter
    plan += "6.9 msg.take 1 100 1 0 keep\n7 stop 1 0\n12 start 1\n"
    some = delivered(plan + worker(17, 200, "jobs 1 99 1 0", "1 0 ack"))
    assert numbers(some) == [(0, 1), (1, 1), (2, 1), (3, 1)]


@pytest.mark.parametrize("most", [1, 2])
@pytest.mark.parametrize("outcome", ["ack", "nack"])
def test_worker_settles_its_job_while_the_services_stop(outcome: str, most: int) -> None:
    plan = THREE + "heal 20\n3 use 1 50 msg\n3 msg.work 1 50 jobs 1 30 0\n4 msg.put 1 50 1 20\n"
    plan += worker(5, 100, f"jobs 1 99 {most} 0", f"1 2 {outcome}")
    plan += "6 stop 1 2\n7.5 msg.put 1 50 1 20\n11 start 1\n"
    some = delivered(plan + worker(15, 200, f"jobs 1 99 {most} 0", "1 0 ack"))
    assert [number for _, number in numbers(some)] == [1, 1]
    assert (some[1].job == some[0].job) == (outcome == "nack" and most > 1)


@pytest.mark.parametrize("cluster", [ONE, THREE], ids=["one", "three"])
@pytest.mark.parametrize("queue", ["jobs", "chores"])
def test_stopping_daemon_answers_each_put_that_it_has_queued(cluster: str, queue: str) -> None:
    plan = cluster + f"heal 20\n3 use 1 50 msg\n3 msg.work 1 50 {queue} 1 30 0\n5.01 leave 1\n9 start 1\n"
    plan += "".join(f"{5 + 0.0005 * step:.4f} msg.put 1 50 1 20\n" for step in range(150))
    result = run(parse(plan + worker(14, 200, f"{queue} 200 99 0 0", "1 0 ack")))
    assert not result.failed, result.what
    events = [event for program in programs(result.history, "msg") for event in program.events]
    answered = {event.content[0] for event in events if event.event == "queued"}
    assert 0 < len(answered) < 150
    assert {one.message for one in deliveries(result.history)} <= answered


def test_backoff_of_a_job_that_was_put_with_a_delay_does_not_count_as_lateness() -> None:
    plan = THREE + "heal 20\n3 use 1 50 msg\n3 msg.work 1 50 jobs 1 30 0\n4 msg.later 1 50 1 20 1\n"
    plan += worker(6, 100, "jobs 1 1 0 15", "2 0 keep") + "12 leave 3\n14 start 3\n"
    assert numbers(delivered(plan)) == [(0, 1), (0, 2)]


def test_long_delivery_that_is_not_a_workers_first_counts_after_a_power_failure() -> None:
    plan = ONE + JOBS.format(queue="jobs") + worker(5, 100, "jobs 1 99 0 0", "1 0 ack")
    plan += "6 msg.take 1 100 1 0 keep\n7.2 unplug 1\n9 start 1\n"
    some = delivered(plan + worker(14, 200, "jobs 1 99 0 0", "1 0 ack"))
    assert numbers(some) == [(0, 1), (1, 1), (1, 2)]


def test_delivery_that_a_power_failure_ends_counts_towards_max_deliveries() -> None:
    plan = ONE + JOBS.format(queue="jobs") + worker(5, 100, "jobs 1 99 1 0", "1 0 keep")
    plan += "5.5 unplug 1\n9 start 1\n" + worker(14, 200, "jobs 1 99 1 0", "1 0 ack")
    some = delivered(plan + worker(16, 300, "jobs.dead 1 99 0 0", "1 0 ack"))
    assert [(one.queue, one.message - some[0].message) for one in some] == [
        ("jobs", 0),
        ("jobs", 1),
        ("jobs.dead", 0),
    ]
