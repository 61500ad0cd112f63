"""The README's quick start on real nodes: from nothing to a web server, and then changes of the cluster."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aisexec_tools.aisctl.init import configuration
from aisexec_tools.aisctl.new_nodes import parse_node
from tests.conftest import need
from tests.harness.answers import Observer
from tests.harness.cluster import Cluster
from tests.harness.node import Node
from tests.harness.pages import ROOT
from tests.harness.shared.cluster.web_cluster import PORT, TIMEOUT, VIRTUAL, WEB
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(300)
"""The tests start many commands, which is slow on a busy machine."""

AISCTL = Path(sys.executable).with_name("aisctl")
DUMMY = Path("/usr/lib/ocf/resource.d/pacemaker/Dummy")
UNKNOWN = 3
PAUSE = 2.0
SERVICE = f"service web {{\n    address = {VIRTUAL}/24\n    run = {WEB} serve {PORT}\n}}\n"


class Server:
    """A machine on which aisexec is installed but not configured. Its directory stands for /etc/corosync."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.word = f"node{node.nodeid}={node.host.address}"
        self.bin = node.directory / "bin"
        self.bin.mkdir()
        node.configuration.unlink()
        self._env = [
            "env",
            f"COROSYNC_MAIN_CONFIG_FILE={node.configuration}",
            f"COROSYNC_TOTEM_AUTHKEY_FILE={node.directory / 'authkey'}",
            f"STATE_DIRECTORY={node.state_dir}",
            f"PATH={self.bin}:/usr/sbin:/usr/bin:/sbin:/bin",
        ]
        command = [*self._env, *node.command()]
        node.command = lambda: command  # type: ignore[method-assign]

    def run(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        program = self.node.popen([*self._env, *words], stderr=subprocess.PIPE)
        out, err = program.communicate(timeout=2 * TIMEOUT)
        print(f"$ {shlex.join(map(str, words))}\n{err}{out}")
        return subprocess.CompletedProcess(words, program.returncode, out, err)

    def _decided(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        """Run aisctl, and repeat it when it says so: a new ring follows each change of the nodelist."""

        def attempt() -> subprocess.CompletedProcess[str] | None:
            done = self.run(AISCTL, *words)
            return None if re.search("changed during the check|change is in progress", done.stderr) else done

        return wait_until(attempt, 2 * TIMEOUT, self.node.output)

    def aisctl(self, *words: str | Path) -> Any:
        done = self._decided(*words, "--json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def refusal(self, *words: str | Path) -> str:
        done = self._decided(*words)
        assert done.returncode != 0
        return done.stderr

    def receive(self, steps: list[str]) -> None:
        """Carry out the scp command that aisctl has printed for this server."""
        (command,) = (step for step in steps if f" root@{self.node.host.address}:" in step)
        program, _, *sources, _ = shlex.split(command)
        assert program == "scp"
        for source in sources:
            shutil.copy2(source, self.node.directory)

    def file(self, name: str) -> str:
        path = self.node.directory / name
        return path.read_text() if path.exists() else ""

    def wait_for_service(self) -> None:
        def runs_here() -> bool:
            services = json.loads(self.run(AISCTL, "status", "--json").stdout).get("services", ())
            return any(f"node{self.node.nodeid}" in one["active"] for one in services)

        wait_until(runs_here, 2 * TIMEOUT, self.node.output, poll=0.5)

    def wait_for_members(self, count: int) -> None:
        def has_them() -> bool:
            report = self.run(sys.executable, "-m", "aisexec_tools.corosync.quorumtool", "-s").stdout.split()
            return f"Nodes: {count}" in " ".join(report) and "Quorate: Yes" in " ".join(report)

        wait_until(has_them, 2 * TIMEOUT, self.node.output, poll=0.5)  # each test starts a process


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[tuple[list[Server], Observer]]:
    need("aaa")
    with Cluster("aaa", tmp_path) as cluster:
        observer = Observer(cluster.network.add_host(9), [VIRTUAL], PORT, tmp_path / "answers")
        try:
            yield [Server(node) for node in cluster.nodes.values()], observer
        finally:
            observer.close()


def quick_start(servers: list[Server], observer: Observer, draft: Path) -> None:
    """Run the six commands, and wait until the virtual IP answers."""
    first = servers[0]
    steps = first.aisctl("init", *(one.word for one in servers))["next_steps"]
    for server in servers[1:]:
        server.receive(steps)
    for server in servers:
        server.node.launch()
    first.wait_for_members(len(servers))
    draft.write_text(SERVICE)
    applied = first.aisctl("config", "apply", draft, "--yes")
    assert [(one["service"], one["action"]) for one in applied["services"]] == [("web", "start")]
    observer.wait_for(lambda answer: answer.node == "node1", TIMEOUT, first.node.output)


@pytest.mark.skipif(not DUMMY.exists(), reason="needs the package pacemaker-resource-agents")
@pytest.mark.tier("ci")
def test_change_reloads_an_agent_and_adds_a_step_without_a_restart(
    lab: tuple[list[Server], Observer], tmp_path: Path
) -> None:
    (alpha, beta, _), observer = lab
    draft, state, pids = tmp_path / "draft.conf", tmp_path / "state", tmp_path / "pids"
    quick_start([alpha, beta], observer, draft)
    actions = tmp_path / "actions"
    (job := tmp_path / "job").write_text(f'#!/bin/sh\necho "$1 $$" >> {pids}\nexec sleep 600\n')
    job.chmod(0o755)

    def write(fake: str, *lines: str) -> None:
        agent = f"agent = ocf:pacemaker:Dummy state={state} envfile={actions} fake={fake}"
        steps = "\n".join(["nodes = node1", agent, f"run = {job} first", *lines])
        draft.write_text(f"{SERVICE}service db {{\n{steps}\n}}\n")

    write("1")
    alpha.aisctl("config", "apply", draft, "--yes")
    first = wait_until(lambda: pids.exists() and pids.read_text(), TIMEOUT, alpha.node.output)
    state.write_text("a stop would remove this")
    write("2", "stop = 50s", f"run = {job} second")
    assert "starts job-2; reloads Dummy; keeps job" in beta.run(AISCTL, "config", "check", draft).stdout
    assert [one["action"] for one in beta.aisctl("config", "apply", draft, "--yes")["services"]] == ["reload"]
    wait_until(lambda: "second" in pids.read_text(), TIMEOUT, alpha.node.output)
    assert "OCF_RESKEY_fake=2" in actions.read_text().partition("### reload-agent")[2]
    assert (pids.read_text().count("first"), state.read_text()) == (1, "a stop would remove this")
    assert Path("/proc", first.split()[1]).exists()


def test_six_commands_give_a_web_server_and_a_change_reaches_both_nodes(
    lab: tuple[list[Server], Observer], tmp_path: Path
) -> None:
    (alpha, beta, _), observer = lab
    draft = tmp_path / "draft.conf"
    quick_start([alpha, beta], observer, draft)
    assert beta.file("amf.conf") == SERVICE
    assert beta.aisctl("config", "apply", draft, "--yes")["changed"] is False

    changed = SERVICE + "service job {\n    run = job\n}\n"
    draft.write_text(changed)
    (alpha.bin / "job").write_text("#!/bin/sh\nexec sleep 600\n")
    (alpha.bin / "job").chmod(0o755)
    refusal = alpha.refusal("config", "apply", draft, "--yes")
    assert f"node2: {draft}:6: run: there is no program job on this node" in refusal
    assert "add --allow-missing" in refusal
    assert alpha.file("amf.conf") == SERVICE
    (alpha.node.directory / "amf.conf").write_text("# unfinished work\n")
    applied = beta.aisctl("config", "apply", draft, "--yes", "--allow-missing")
    assert applied["changed"] is True
    assert "edits that were never loaded" in applied["nodes"][0]["warnings"][-1]
    assert [path.read_text() for path in alpha.node.directory.glob("*.saved-*")] == ["# unfinished work\n"]
    assert [one.file("amf.conf") for one in (alpha, beta)] == [changed] * 2
    reloaded = alpha.run(sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R")
    assert reloaded.returncode == 0
    assert (
        f"node2: {beta.node.directory}/amf.conf:6: warning: run: there is no program job" in reloaded.stderr
    )

    alpha.node.stop()
    observer.wait_for(lambda answer: answer.node == "node2", TIMEOUT, beta.node.output)
    assert beta.aisctl("config", "rollback", "--yes")["absent"] == ["node1"]
    alpha.node.launch()
    wait_until(lambda: alpha.file("amf.conf") == SERVICE, 2 * TIMEOUT, alpha.node.output)
    assert alpha.file("amf.conf.previous") == changed


@pytest.mark.tier("all")
@pytest.mark.alone
def test_advice_against_false_alarms_outlasts_a_pause(
    lab: tuple[list[Server], Observer], tmp_path: Path
) -> None:
    servers, observer = lab
    alpha, _, gamma = servers
    draft = tmp_path / "draft.conf"
    quick_start(servers, observer, draft)
    first = alpha.file("corosync.conf")

    def apply(text: str) -> str:
        draft.write_text(text)
        preview = alpha.run(AISCTL, "config", "diff", draft).stdout
        alpha.aisctl("config", "apply", draft, "--yes")
        alpha.aisctl("status", "--wait")
        return " ".join(preview.split())

    def ring() -> str:
        report = alpha.run(sys.executable, "-m", "aisexec_tools.corosync.quorumtool", "-s").stdout
        return re.findall(r"Ring ID: +(\S+)", report)[0]

    def is_removed_by_a_pause() -> bool:
        before = ring()
        gamma.node.pause()
        time.sleep(PAUSE)
        gamma.node.resume()
        alpha.wait_for_members(3)
        alpha.aisctl("status", "--wait")
        return ring() != before

    assert "detection 0.7 s (early_token) 0.7 s (early_token)" in apply(first.replace(": 2500", ": 5000"))
    assert is_removed_by_a_pause()
    (advice,) = re.findall(r"`(early_token: \d+)`", (ROOT / "docs/operating/troubleshooting.md").read_text())
    assert "0.7 s (early_token) 2.5 s (early_token)" in apply(first.replace("early_token: 700", advice))
    assert not any(is_removed_by_a_pause() for _ in range(3))


@pytest.mark.tier("all")
def test_cluster_grows_from_one_node_to_three_and_shrinks_again_while_the_service_runs(
    lab: tuple[list[Server], Observer], tmp_path: Path
) -> None:
    (alpha, beta, gamma), observer = lab
    quick_start([alpha], observer, tmp_path / "draft.conf")
    files = [alpha.file("corosync.conf")]
    for count, new in ((2, beta), (3, gamma)):
        new.receive(alpha.aisctl("node", "add", new.word, "--yes")["next_steps"])
        files.append(alpha.file("corosync.conf"))
        assert ("two_node: 1" in files[-1]) is (count == 2)
        alpha.wait_for_members(count - 1)
        if count == 2:
            assert "all services would stop" in alpha.refusal("node", "add", gamma.word, "--yes")
        new.node.launch()
        new.wait_for_members(count)
    assert "node3 is running" in alpha.refusal("node", "remove", "node3", "--yes")
    (tmp_path / "draft.conf").write_text(SERVICE.replace("}", "    nodes = node1 node2 node3\n}"))
    gamma.aisctl("config", "apply", tmp_path / "draft.conf", "--yes")
    for count, old in ((2, gamma), (1, beta)):
        old.node.stop()
        alpha.wait_for_members(count)
        alpha.aisctl("node", "remove", f"node{old.node.nodeid}", "--yes")
        assert alpha.file("corosync.conf") == files[count - 1]
    alpha.wait_for_members(1)
    assert "nodes = node1\n" in alpha.file("amf.conf")
    assert len({answer.pid for answer in observer.answers()}) == 1, "the first process has served throughout"


def reboot(server: Server, observer: Observer) -> None:
    """Restart the daemon without a handover, and wait until a new process serves."""
    server.wait_for_service()
    before = {answer.pid for answer in observer.answers()}
    server.node.stop()
    server.node.launch()
    observer.wait_for(lambda answer: answer.pid not in before, 2 * TIMEOUT, server.node.output)


@pytest.mark.tier("ci")
def test_survivor_of_three_serves_after_removing_the_others_and_rebooting(
    lab: tuple[list[Server], Observer], tmp_path: Path
) -> None:
    (alpha, beta, gamma), observer = lab
    quick_start([alpha, beta, gamma], observer, tmp_path / "draft.conf")
    for lost in (beta, gamma):
        lost.node.kill()
    wait_until(
        lambda: alpha.run(AISCTL, "status").returncode == UNKNOWN, TIMEOUT, alpha.node.output, poll=0.5
    )
    lower = sys.executable, "-m", "aisexec_tools.corosync.quorumtool", "-e", "1"
    wait_until(lambda: alpha.run(*lower).returncode == 0, TIMEOUT, alpha.node.output, poll=0.5)
    alpha.aisctl("node", "remove", "node3", "--yes")
    nodes = [parse_node(one.word) for one in (alpha, beta)]
    assert alpha.file("corosync.conf") == configuration("cluster", nodes, takeover=False, device=None)
    alpha.aisctl("node", "remove", "node2", "--yes")
    reboot(alpha, observer)


@pytest.mark.tier("ci")
def test_survivor_of_two_takes_over_when_its_dead_peer_is_removed(
    lab: tuple[list[Server], Observer], tmp_path: Path
) -> None:
    (alpha, beta, _), observer = lab
    quick_start([alpha, beta], observer, tmp_path / "draft.conf")
    alpha.node.kill()
    alpha.node.end_guard()
    alpha.node.host.ip("link", "set", "eth0", "down")
    beta.wait_for_members(1)
    beta.aisctl("node", "remove", "node1", "--yes")
    reboot(beta, observer)
