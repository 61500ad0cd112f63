"""What a rehearsal predicts of these files is what users of real nodes see, within a fifth."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from typing import NamedTuple

import pytest

from aisexec.sim.rehearsal.failures import Failure
from aisexec.sim.rehearsal.files import File, Files
from aisexec.sim.rehearsal.play import Habits, Play, Setting, perform
from tests.cluster.test_amf import PORT, VIRTUAL, Scene
from tests.conftest import need, variant
from tests.harness.answers import longest_silence

PROGRAM = f"{sys.executable} -I -S {Path(__file__).parents[1] / 'harness' / 'patient.py'}"
START = 2.0
"""Seconds until the program answers."""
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
"""How often each failure comes; the page about rehearsals has what came of three."""
PLAYED = 5
"""Each time at another moment."""


class Case(NamedTuple):
    """A failure in the simulator, the same on real nodes, and how that is undone."""

    failure: Failure
    do: Callable[[Scene, int, int], None]
    """With the node that has the service, and its program."""
    undo: Callable[[Scene, int], None] = lambda scene, nodeid: None


def start_again(scene: Scene, nodeid: int) -> None:
    for link in (0, 1):
        scene.cluster.network.plug_in(nodeid, link)
    scene.nodes[nodeid].start()


def cut_off(scene: Scene, nodeid: int, pid: int) -> None:
    for link in (0, 1):
        scene.cluster.network.unplug(nodeid, link)


def plug_in(scene: Scene, nodeid: int) -> None:
    for link in (0, 1):
        scene.cluster.network.plug_in(nodeid, link)


CASES = {
    "a node dies": Case(
        Failure("node", (1,)), lambda scene, nodeid, pid: scene.lose_power(nodeid), start_again
    ),
    "a node is cut off": Case(Failure("cable", (1,)), cut_off, plug_in),
    "a node is restarted": Case(
        Failure("restart", (1,)), lambda scene, nodeid, pid: scene.nodes[nodeid].stop(), start_again
    ),
    "the program dies": Case(
        Failure("crash", service="web"), lambda scene, nodeid, pid: os.kill(pid, signal.SIGKILL)
    ),
    "the program hangs": Case(
        Failure("hang", service="web"), lambda scene, nodeid, pid: os.kill(pid, signal.SIGUSR1)
    ),
}


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    """A new one, as in a rehearsal: a program that has failed before is started after a pause."""
    need("aaa")
    scene = Scene(tmp_path)
    for node in scene.nodes.values():
        (node.directory / "amf.conf").write_text(SERVICE)
    try:
        yield scene
    finally:
        scene.close()


def predicted(scene: Scene, failure: Failure) -> list[float]:
    configuration = scene.nodes[1].configuration.read_bytes()
    files = Files(File("corosync.conf", configuration), File("amf.conf", SERVICE.encode()))
    setting = Setting(files, (Habits("web", START, 0.0),))
    plays = [Play((failure,), seed) for seed in range(1, PLAYED + 1)]
    return sorted(perform(setting, play).effects[0].away for play in plays)


def seen(scene: Scene, case: Case) -> float:
    """Seconds for which a user got no answer."""
    scene.cluster.wait_formed()
    steady = scene.wait_for().asked + 1
    before = scene.wait_for(lambda answer: answer.asked > steady)
    nodeid = int(before.node.removeprefix("node"))
    case.do(scene, nodeid, before.pid)
    after = scene.wait_for(lambda answer: answer.pid != before.pid)
    answers = scene._observer.answers(VIRTUAL)
    silence = longest_silence([one for one in answers if before.asked <= one.asked <= after.asked])
    if REPEATED > 1:
        case.undo(scene, nodeid)
    return silence


@pytest.mark.alone
@pytest.mark.parametrize("name", [name if name.endswith("dies") else variant(name) for name in CASES])
def test_times_are_as_predicted(scene: Scene, name: str) -> None:
    case = CASES[name]
    expected = predicted(scene, case.failure)
    scene.cluster.start()
    real = sorted(seen(scene, case) for _ in range(REPEATED))
    figures = f"{name}: predicted {median(expected):.2f}, at worst {expected[-1]:.2f} s;"
    figures += f" seen {median(real):.2f}, at worst {real[-1]:.2f} s"
    print(figures)
    figures += f"\n{scene.logs()}"
    assert expected[0] * (1 - TOLERANCE) <= real[0], figures
    assert real[-1] <= expected[-1] * (1 + TOLERANCE), figures
    assert abs(median(real) - median(expected)) <= TOLERANCE * median(expected) or REPEATED == 1, figures
