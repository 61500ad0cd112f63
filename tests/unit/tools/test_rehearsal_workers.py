"""The workers of `aisctl rehearse`, which are forked from a cluster that has already started."""

from __future__ import annotations

import io
import multiprocessing
import os
import signal

import pytest

from aisexec_tools.sim.rehearsal import main
from aisexec_tools.sim.rehearsal.failures import Failure
from aisexec_tools.sim.rehearsal.main import UsageError, WorkerPool
from aisexec_tools.sim.rehearsal.rehearsal import Task
from aisexec_tools.sim.rehearsal.scenario import Durations, Run, Scenario, Setting, perform
from tests.harness.shared.sim.rehearsal import cluster

pytestmark = pytest.mark.tier("test")

SETTING = Setting(cluster("alpha beta", quorum="two_node: 1"))
FAILURES = Failure("crash", service="db"), Failure("move", service="db"), Failure("restart", (1,))


def tasks_of(setting: Setting = SETTING, seed: int = 1) -> list[Task]:
    return [(setting, Scenario((failure,), seed)) for failure in FAILURES]


def test_a_shared_start_changes_no_outcome(monkeypatch: pytest.MonkeyPatch) -> None:
    slow = SETTING._replace(durations=(Durations("db", start=2.0),))
    tasks = [*tasks_of(), *tasks_of(seed=2), *tasks_of(slow), (SETTING, Scenario(seed=3))]
    expected = {task: perform(*task) for task in tasks}
    starts, start = [], Run.start

    def count(run: Run) -> None:
        starts.append(run.scenario.seed)
        start(run)

    monkeypatch.setattr(Run, "start", count)
    monkeypatch.setattr(main, "STARTED_MAX", 2)
    pool = WorkerPool(2, 0, io.StringIO())
    assert pool.perform(tasks, "one failure") == expected
    assert pool.perform(tasks[:1], "two failures") == {tasks[0]: expected[tasks[0]]}
    assert starts == [1, 2, 1]


def test_the_time_limit_ends_running_workers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(main, "perform", lambda setting, scenario: signal.pause())
    before = multiprocessing.active_children()
    assert WorkerPool(3, 0.5, io.StringIO()).perform(tasks_of(), "remedies") == {}
    assert set(multiprocessing.active_children()) <= set(before)


def test_a_killed_worker_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(main, "perform", lambda setting, scenario: os.kill(os.getpid(), signal.SIGKILL))
    with pytest.raises(UsageError, match="a worker process was killed"):
        WorkerPool(3, 0, io.StringIO()).perform(tasks_of(), "one failure")


def test_an_exception_in_a_worker_ends_the_rehearsal(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(main, "perform", lambda setting, scenario: 1 / 0)
    with pytest.raises(RuntimeError, match="its traceback is above"):
        WorkerPool(1, 0, io.StringIO()).perform(tasks_of()[:1], "one failure")
    assert "ZeroDivisionError" in capfd.readouterr().err
