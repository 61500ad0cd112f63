"""Checks that `aisctl rehearse` predicts the outage times of real nodes within 20 %."""

from __future__ import annotations

import os
import shlex
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from typing import NamedTuple

import pytest

from aisexec_tools.sim.rehearsal.failures import Failure
from aisexec_tools.sim.rehearsal.files import File, Files
from aisexec_tools.sim.rehearsal.scenario import Durations, Scenario, Setting, perform
from tests.conftest import need, variant
from tests.harness.answers import longest_outage
from tests.harness.shared.cluster.web_cluster import PORT, VIRTUAL, WebCluster

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

PROGRAM = shlex.join([sys.executable, "-I", "-S", str(Path(__file__).parents[1] / "harness/slow_server.py")])
START = 2.0
"""The program's start-up time, in seconds."""
SERVICE = f"""
service web {{
    run = {PROGRAM} serve {PORT} {START}
    check = {PROGRAM} check {PORT}
    every = 1s
    start = 20s
    stop = 3s
    address = {VIRTUAL}/24
}}
"""
TOLERANCE = 0.2
REPEATED = int(os.environ.get("AISEXEC_REHEARSED", "1"))
"""The number of times that each failure is injected on real nodes."""
PLAYED = 5
"""The number of simulated runs. Each injects the failure at a different moment."""


class Case(NamedTuple):
    """A simulated failure, the same failure on real nodes, and its repair."""

    failure: Failure
    do: Callable[[WebCluster, int, int], None]
    """This is called with the active node's id and the program's process id."""
    undo: Callable[[WebCluster, int], None] = lambda env, nodeid: None


def start_again(env: WebCluster, nodeid: int) -> None:
    for link in (0, 1):
        env.cluster.network.plug_in(nodeid, link)
    env.nodes[nodeid].start()


def cut_off(env: WebCluster, nodeid: int, pid: int) -> None:
    for link in (0, 1):
        env.cluster.network.unplug(nodeid, link)


def plug_in(env: WebCluster, nodeid: int) -> None:
    for link in (0, 1):
        env.cluster.network.plug_in(nodeid, link)


CASES = {
    "a node dies": Case(
        Failure("node", (1,)), lambda env, nodeid, pid: env.lose_power(nodeid), start_again
    ),
    "a node is cut off": Case(Failure("cable", (1,)), cut_off, plug_in),
    "a node is restarted": Case(
        Failure("restart", (1,)), lambda env, nodeid, pid: env.nodes[nodeid].stop(), start_again
    ),
    "the program dies": Case(
        Failure("crash", service="web"), lambda env, nodeid, pid: os.kill(pid, signal.SIGKILL)
    ),
    "the program hangs": Case(
        Failure("hang", service="web"), lambda env, nodeid, pid: os.kill(pid, signal.SIGUSR1)
    ),
}


@pytest.fixture
def env(tmp_path: Path) -> Iterator[WebCluster]:
    """Provide a new cluster for each case, because an earlier failure would add a restart back-off."""
    need("aaa")
    env = WebCluster(tmp_path)
    for node in env.nodes.values():
        (node.directory / "amf.conf").write_text(SERVICE)
    try:
        yield env
    finally:
        env.close()


def predicted(env: WebCluster, failure: Failure) -> list[float]:
    configuration = env.nodes[1].configuration.read_bytes()
    files = Files(File("corosync.conf", configuration), File("amf.conf", SERVICE.encode()))
    setting = Setting(files, (Durations("web", START, 0.0),))
    plays = [Scenario((failure,), seed) for seed in range(1, PLAYED + 1)]
    return sorted(perform(setting, play).effects[0].downtime for play in plays)


def seen(env: WebCluster, case: Case) -> float:
    """Inject the failure and return the outage that a client sees, in seconds."""
    env.cluster.wait_formed()
    steady = env.wait_for().asked + 1
    before = env.wait_for(lambda answer: answer.asked > steady)
    nodeid = int(before.node.removeprefix("node"))
    case.do(env, nodeid, before.pid)
    after = env.wait_for(lambda answer: answer.pid != before.pid)
    answers = env._observer.answers(VIRTUAL)
    outage = longest_outage([one for one in answers if before.asked <= one.asked <= after.asked])
    if REPEATED > 1:
        case.undo(env, nodeid)
    return outage


@pytest.mark.tier("all")
@pytest.mark.alone
@pytest.mark.parametrize("name", [name if name.endswith("dies") else variant(name) for name in CASES])
def test_times_are_as_predicted(env: WebCluster, name: str) -> None:
    case = CASES[name]
    expected = predicted(env, case.failure)
    env.cluster.start()
    real = sorted(seen(env, case) for _ in range(REPEATED))
    figures = f"{name}: predicted {median(expected):.2f}, at worst {expected[-1]:.2f} s;"
    figures += f" seen {median(real):.2f}, at worst {real[-1]:.2f} s"
    print(figures)
    figures += f"\n{env.logs()}"
    assert expected[0] * (1 - TOLERANCE) <= real[0], figures
    assert real[-1] <= expected[-1] * (1 + TOLERANCE), figures
    assert abs(median(real) - median(expected)) <= TOLERANCE * median(expected) or REPEATED == 1, figures
