"""A service that runs on one node of a real ring, as those see it who use it.

Its virtual address and the nodes' own are asked every 10 ms: two that answer would be seen.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.answers import Answer, Observer, actives, longest_silence
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.power import lose_power
from tests.harness.wait import wait_until
from tools.lab import Network

PORT = 8000
WEB = f"{sys.executable} -I -S {Path(__file__).parents[1] / 'harness' / 'web.py'}"
VIRTUAL = "10.77.0.100"
PATIENCE = 30.0

SERVICE = f"""
service web {{
    run = {WEB} serve {PORT}
    check = {WEB} check {PORT} CHECKED
    every = 500ms
    start = 10s
    address = {VIRTUAL}/24
}}
"""

TAKEOVER = 4.2
"""Seconds after a node was lost, as docs/operating/amf.md has it for a token time-out of 1 s."""


class Scene:
    """Nodes with two cables each, of which the ring has one; a host that asks by both."""

    def __init__(
        self,
        directory: Path,
        extra: str = "",
        mix: str = "aaa",
        quorum: dict[str, object] | None = None,
        token: int = 1000,
    ) -> None:
        settings = Settings(
            totem={"token": token, "token_coefficient": 0}, quorum=quorum or {}, extra=extra
        )
        self.cluster = Cluster(mix, directory, settings, Network(prefix(), links=2))
        self.nodes = self.cluster.nodes
        host = self.cluster.network.add_host(9)
        self._direct = [node.host.addresses[1] for node in self.nodes.values()]
        self._observer = Observer(host, [VIRTUAL, *self._direct], PORT, directory / "answers")
        self.checked = directory / "checked"
        """Which program has passed its check last."""
        self.checked.touch()
        for node in self.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE.replace("CHECKED", str(self.checked)))

    def close(self) -> None:
        self._observer.close()
        self.cluster.close()

    def wait_for(self, good: Callable[[Answer], bool] = lambda answer: True) -> Answer:
        """An answer by the virtual address, asked for from now on."""

        def wanted(answer: Answer) -> bool:
            return answer.address == VIRTUAL and good(answer)

        return self._observer.wait_for(wanted, PATIENCE, lambda: f"such an answer\n{self.logs()}")

    def answers_now(self) -> bool:
        """Has anybody answered in the last half second?"""
        return any(one.asked > time.monotonic() - 0.5 for one in self._observer.answers())

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in self.nodes.values())

    def answered(self, *nodes: str) -> None:
        """These, one after the other, and never two."""
        # Each address is asked by itself: a node's own may be behind.
        wait_until(lambda: nodes[-1] in actives(self._direct_answers()), PATIENCE, self.logs)
        answers = self._observer.answers()
        assert actives([one for one in answers if one.address == VIRTUAL]) == [*nodes], self.logs()
        assert actives(self._direct_answers()) == [*nodes], self.logs()

    def _direct_answers(self) -> list[Answer]:
        return [one for one in self._observer.answers() if one.address != VIRTUAL]

    def silence(self) -> float:
        """Seconds that users had to wait."""
        return longest_silence([one for one in self._observer.answers() if one.address == VIRTUAL])

    def lose_power(self, nodeid: int) -> None:
        """Everything on the machine ends at once, and nobody tidies up."""
        self.cluster.network.unplug(nodeid, 1)
        lose_power(self.cluster, self.nodes[nodeid])


@pytest.fixture
def extra() -> str:
    """Further sections of corosync.conf."""
    return ""


@pytest.fixture
def scene(tmp_path: Path, extra: str) -> Iterator[Scene]:
    need("aaa")
    scene = Scene(tmp_path, extra)
    try:
        scene.cluster.start()
        assert scene.wait_for().node == "node1"
        scene.answered("node1")
        yield scene
    finally:
        scene.close()


def test_a_program_that_dies_or_hangs_is_there_again_on_its_node(scene: Scene) -> None:
    first = scene.wait_for()
    os.kill(first.pid, signal.SIGKILL)
    second = scene.wait_for(lambda answer: answer.pid != first.pid)
    assert scene.silence() < 1
    # Who hangs before the first check has passed has not started, and another node has its turn.
    wait_until(lambda: scene.checked.read_text() == str(second.pid), PATIENCE, "a check that passes")
    os.kill(second.pid, signal.SIGSTOP)
    scene.wait_for(lambda answer: answer.pid not in (first.pid, second.pid))
    assert scene.silence() < 5
    scene.answered("node1")


def test_its_node_ends_in_good_order(scene: Scene) -> None:
    scene.nodes[1].stop()
    scene.wait_for(lambda answer: answer.node == "node2")
    scene.answered("node1", "node2")
    assert scene.silence() < 1


def test_its_node_dies(scene: Scene) -> None:
    scene.lose_power(1)
    scene.wait_for(lambda answer: answer.node == "node2")
    scene.answered("node1", "node2")
    assert scene.silence() < TAKEOVER + 1


class TestFencing:
    """With a command that switches lost nodes off."""

    @pytest.fixture
    def fence(self, tmp_path: Path) -> Fence:
        return Fence(tmp_path)

    @pytest.fixture
    def extra(self, fence: Fence) -> str:
        return fence.section

    def test_nobody_waits_for_the_lease(self, scene: Scene, fence: Fence) -> None:
        scene.lose_power(1)
        scene.wait_for(lambda answer: answer.node == "node2")
        assert fence.off == ["node1"]
        # The token's time-out, agreement on a new ring, and the start.
        assert scene.silence() < 3.5


def test_its_node_is_cut_off(scene: Scene) -> None:
    """It ends the program before another node starts it, and does not take it back."""
    scene.cluster.network.unplug(1)
    scene.wait_for(lambda answer: answer.node == "node2")
    scene.answered("node1", "node2")
    assert scene.silence() < TAKEOVER + 1
    scene.cluster.network.plug_in(1)
    scene.cluster.wait_formed()
    scene.wait_for()
    scene.answered("node1", "node2")


def test_only_the_executive_dies(scene: Scene) -> None:
    scene.nodes[1].kill()
    scene.wait_for(lambda answer: answer.node == "node2")
    scene.answered("node1", "node2")
    assert scene.silence() < TAKEOVER + 1
    scene.nodes[1].start()
    scene.cluster.wait_formed()
    scene.wait_for()
    scene.answered("node1", "node2")


@pytest.mark.more
def test_only_the_executive_hangs(scene: Scene) -> None:
    """Nobody renews the lease: the guard ends the program in time."""
    scene.nodes[1].pause()
    scene.wait_for(lambda answer: answer.node == "node2")
    scene.answered("node1", "node2")
    assert scene.silence() < TAKEOVER + 1
    scene.nodes[1].resume()
    scene.cluster.wait_formed()
    scene.wait_for()
    scene.answered("node1", "node2")


@pytest.mark.more
def test_only_the_guard_dies(scene: Scene) -> None:
    """The next one ends what is left; whoever stands by takes over."""
    os.kill(guard_of(scene.nodes[1].pid), signal.SIGKILL)
    scene.wait_for(lambda answer: answer.node == "node2")
    scene.answered("node1", "node2")
    assert scene.silence() < 2


def guard_of(executive: int) -> int:
    children = Path(f"/proc/{executive}/task/{executive}/children").read_text().split()
    (guard,) = (pid for pid in children if Path(f"/proc/{pid}/comm").read_text() == "aisexec-guard\n")
    return int(guard)


def test_services_come_and_go_with_a_reload(scene: Scene) -> None:
    for node in scene.nodes.values():
        (node.directory / "amf.conf").unlink()
    scene.nodes[1].run([sys.executable, "-m", "tools.corosync.cfgtool", "-R"])
    wait_until(lambda: not scene.answers_now(), PATIENCE, "nobody answers")
    scene.cluster.nodes[2].stop()
    scene.cluster.nodes[2].start()
    scene.cluster.wait_formed()
    for node in scene.nodes.values():
        (node.directory / "amf.conf").write_text(SERVICE.replace("address", "nodes = node2\n    address"))
    scene.nodes[1].run([sys.executable, "-m", "tools.corosync.cfgtool", "-R"])
    assert scene.wait_for().node == "node2", "which was started without an amf.conf"


@pytest.mark.more
def test_the_whole_cluster_is_restarted(scene: Scene) -> None:
    for node in scene.nodes.values():
        node.signal(signal.SIGTERM)
    for node in scene.nodes.values():
        assert node.wait() == 0
    scene.cluster.start()
    scene.wait_for()
    scene.answered("node1")


def test_operators_see_move_and_hold_it(scene: Scene) -> None:
    def amf(*words: str) -> tuple[int, str]:
        program = scene.nodes[3].popen([sys.executable, "-m", "tools.amf.command", *words])
        output, _ = program.communicate(timeout=PATIENCE)
        return program.returncode, output

    wait_until(lambda: amf("status")[0] == 0, PATIENCE, "all is well")
    assert amf("move", "web") == (0, "")
    assert scene.wait_for().node == "node2"
    assert scene.silence() < 0.5
    assert amf("move", "web", "node3") == (0, "")
    assert scene.wait_for().node == "node3"
    scene.answered("node1", "node2", "node3")
    first = scene.wait_for()
    assert amf("restart", "web") == (0, "")
    assert scene.wait_for().pid != first.pid
    assert amf("maintenance", "on") == (0, "")
    os.kill(scene.wait_for().pid, signal.SIGKILL)
    assert "Maintenance is on" in amf("why", "web")[1]
    assert amf("maintenance", "off") == (0, "")
    assert scene.wait_for().node == "node3"
    assert amf("lock", "web") == (0, "")
    assert "locked" in amf("status")[1]
    assert amf("unlock", "web") == (0, "")
    scene.wait_for()
    assert amf("move", "wbe")[0] == 1
    assert "moved" in amf("history", "web")[1]
