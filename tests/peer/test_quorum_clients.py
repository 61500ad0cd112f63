"""Tests libais.quorum, libais.votequorum, corosync-quorumtool and aisexec-top on both kinds of nodes."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.conftest import NewCluster, need, variant
from tests.harness.node import ROOT, TIMEOUT, Node
from tests.harness.pair import Pair, two_rings
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TOOL = "corosync-quorumtool"
PYTHON = [sys.executable, "-m"]


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    need("sa")
    with two_rings(tmp_path_factory.mktemp("quorum")) as rings:
        yield rings


def run(node: Node, ours: bool, commands: Sequence[Sequence[str]]) -> list[dict[str, Any]]:
    """Run aisexec's or corosync's quorumtool once per command. ["=", TEXT] waits for TEXT in its status."""
    steps = []
    for arguments in commands:
        step = {"program": TOOL, "arguments": arguments, "ours": ours, "stdin": ""}
        if arguments[:1] == ["="]:
            wait = f"until {TOOL} -s | grep -q '{arguments[1]}'; do sleep 0.02; done"
            step |= {"program": "timeout", "arguments": ["5", "sh", "-c", wait], "ours": False}
        steps.append(step)
    runner = node.popen([*PYTHON, "tests.harness.command_runner"], stdin=subprocess.PIPE)
    output, _ = runner.communicate(json.dumps(steps), timeout=60)
    assert runner.returncode == 0
    results: list[dict[str, Any]] = json.loads(output)
    for result in results:
        result["out"] = re.sub(r"^(Date: +).*", r"\1*", result["out"], flags=re.M)
    return results


def document(node: Node, *arguments: str) -> tuple[int, Any]:
    """Run aisexec's quorumtool and return its exit status and JSON output."""
    result = run(node, True, [[*arguments, "--json"]])[0]
    return result["status"], json.loads(result["out"])


COMMANDS: list[list[str]] = [
    *([option] for option in ("-s", "-l", "-sp", "-lp", "-sH", "-lHi", "-sa", "-lai", "-oa", "-on", "-oi")),
    [],
    ["-l", "-o", "n", "operand"],
    ["-f"],
    ["-v", "2"],
    ["=", "Total votes:      3"],
    ["-s"],
    ["-e", "1"],
    ["-e", "99"],
    ["-e", "5"],
    ["=", "Expected votes:   5"],
    ["-s"],
    ["-e", "3"],
    ["=", "Expected votes:   3"],
    ["-v", "1", "-n", "1"],
    ["=", "Total votes:      2"],
    ["-e", "2"],
    ["=", "Expected votes:   2"],
    ["-v", "1", "-n", "99"],
    *(["-n", wrong] for wrong in ("0", "x", "1x", "", "4294967296", "99999999999999999999")),
    *(["-e", wrong] for wrong in ("0", "-1", "x", "2147483648", " ", "1 ")),
    *(["-v", wrong] for wrong in ("-1", "x", "2147483648")),
    ["-o", "x"],
    ["-o", ""],
    ["-Hn", "3", "-l"],
    ["--", "-V"],
]


@pytest.mark.tier("all")
def test_quorumtool_output_matches_corosync(pair: Pair) -> None:
    for cluster in pair:
        node = cluster[1]
        results = [run(node, side, COMMANDS) for side in (False, True)]
        for command, expected, result in zip(COMMANDS, *results, strict=True):
            assert (command, result) == (command, expected)


def test_wrong_options_are_refused_as_by_stock(pair: Pair) -> None:
    wrong = [["-x"], ["-e"], ["-lz"], ["-n", "5", "-q"]]
    stock, ours = (run(pair.stock[1], side, [*wrong, ["-h"]]) for side in (False, True))
    assert [(result["status"], result["err"]) for result in ours] == [
        (result["status"], result["err"]) for result in stock
    ]
    assert set(re.findall(r"^ +-(\w)", ours[-1]["out"], re.M)) == set(
        re.findall(r"^ +-(\w)", stock[-1]["out"], re.M)
    )


def test_tools_fail_without_a_daemon(pair: Pair) -> None:
    switch = pair.stock.network.switch
    for module in ("aisexec_tools.corosync.quorumtool", "aisexec_tools.monitoring.top.command"):
        arguments = ["--once"] if module == "aisexec_tools.monitoring.top.command" else []
        done = subprocess.run(
            switch.enter([*PYTHON, module, *arguments]), cwd=ROOT, capture_output=True, text=True, timeout=60
        )
        assert (done.returncode, done.stdout) == (1, "")
        assert "Cannot initialize CMAP service\n" in done.stderr or "no daemon offers" in done.stderr


def test_json_and_what_if(pair: Pair) -> None:
    for cluster in pair:
        status, report = document(cluster[1], "-s")
        assert status == 0
        assert report["provider"] == "corosync_votequorum"
        assert (report["quorate"], report["local_nodeid"]) == (True, 1)
        assert [(node["nodeid"], node["name"], node["local"]) for node in report["nodes"]] == [
            (1, "node1", True),
            (2, "node2", False),
        ]
        assert report["votequorum"]["flags"] == ["quorate"]
        status, report = document(cluster[1], "--what-if", "node2")
        assert (status, report["remaining"]["quorate"], report["cut_off"]["quorate"]) == (2, False, False)
        status, report = document(cluster[1], "--what-if", "node2,nobody")
        assert status == 1
        assert "known nodes: node1 (1), node2 (2)" in report["error"]["text"]
        status, report = document(cluster[1], "-e", "99")
        assert (status, report["error"]["name"]) == (1, "CS_ERR_INVALID_PARAM")


def test_every_library_call_matches_corosync(pair: Pair) -> None:
    """This must be the last test on these rings, because it changes their votes."""
    programs = [cluster[1].popen([*PYTHON, "tests.harness.quorum_transcript"]) for cluster in pair]
    stock, ours = (program.communicate(timeout=60)[0].splitlines() for program in programs)
    assert [program.returncode for program in programs] == [0, 0]
    assert ours == stock
    assert len(stock) > 110


class Top:
    """Runs aisexec-top --json and reads its latest line."""

    def __init__(self, node: Node, path: Path) -> None:
        self.path = path
        with path.open("w") as output:
            command = [*PYTHON, "aisexec_tools.monitoring.top.command", "--json", "-i", "0.2"]
            self.process = node.popen(command, stdout=output)

    def latest(self) -> dict[str, Any]:
        lines = self.path.read_text().split("\n")[:-1]  # The last line may be incomplete.
        found: dict[str, Any] = json.loads(lines[-1]) if lines else {"events": []}
        return found

    def wait(self, text: str) -> dict[str, Any]:
        def report() -> bool:
            return any(text in event["text"] for event in self.latest()["events"])

        wait_until(report, TIMEOUT, lambda: f"{text!r} in {self.latest()}")
        return self.latest()


def wait_displays(paths: Sequence[Path], number: int) -> None:
    """Wait until each monitor has printed the status exactly `number` times.

    A monitor asks for the votes after it is notified, so the ring must not change before it has printed.
    """
    for path in paths:
        wait_until(lambda path=path: path.read_text().count("(local)") == number, TIMEOUT, path.read_text)


@pytest.mark.parametrize("mix", ["sa", variant("as")])
def test_top_and_monitor_follow_a_ring(mix: str, new_cluster: NewCluster, tmp_path: Path) -> None:
    """A node dies, rejoins and leaves cleanly. Then the monitored daemon exits."""
    need("sa")
    cluster = new_cluster(mix)
    cluster.start()
    top = Top(cluster[1], tmp_path / "top")
    top.wait("members: node1, node2")
    monitors = []
    ours = [*PYTHON, "aisexec_tools.corosync.quorumtool"]
    for name, command in (("stock", ["stdbuf", "-oL", TOOL]), ("ours", ours)):
        with (tmp_path / name).open("w") as output:
            monitors.append(cluster[1].popen([*command, "-m"], stdout=output, stderr=subprocess.STDOUT))
    texts = [tmp_path / name for name in ("stock", "ours")]
    wait_displays(texts, 1)
    cluster[2].kill()
    lost = top.wait("quorum LOST")
    assert "no response" in lost["nodes"][1]["left"]["why"]
    assert (lost["nodes"][1]["status"], lost["quorate"]) == ("left", False)
    wait_displays(texts, 2)
    cluster[2].start()
    cluster.wait_formed()
    back = top.wait("node2 joined")
    assert back["nodes"][1]["joins"] == 2
    wait_displays(texts, 3)
    cluster[2].stop()
    cluster.wait_formed([1])
    top.wait(f"node2 left: {'reason unknown' if mix[0] == 's' else 'clean shutdown'}")
    wait_displays(texts, 4)
    cluster[1].stop()
    top.wait("the daemon is not running")
    assert [monitor.wait(TIMEOUT) for monitor in monitors] == [1, 1]
    shown = [re.sub(r"^(Date: +).*", r"\1*", path.read_text(), flags=re.M) for path in texts]
    assert shown[1] == shown[0]
