"""Two real nodes from `aisctl init`, whose fence devices are hosts on the same switch."""

from __future__ import annotations

import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from math import inf
from pathlib import Path

import pytest

from aisexec_tools.lab import command
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.node import ROOT, Node
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

TIMEOUT = 60.0
SYSTEM_PYTHON = "/usr/bin/python3"
IPMILAN = "/usr/sbin/fence_ipmilan"
CONTROLLER = str(ROOT / "tests/harness/controller.py")
FIRST_BOARD = 10
"""The board of node N is the host with this number plus N."""

MOCK = """#!/bin/sh
while IFS='=' read -r name value; do eval "$name=\\$value"; done
[ "$action" != metadata ] || exit 0
tries=20
until ping -n -q -c 1 -W 0.5 "$ip" >/dev/null 2>&1; do
    [ $((tries -= 1)) -gt 0 ] || { echo "Connection timed out" >&2; exit 1; }
    sleep 0.5
done
case $action in
    status) touch "$dir/$nodename.tested"; [ ! -e "$dir/$nodename.off" ] || exit 2 ;;
    off) touch "$dir/$nodename.asked"; until [ -e "$dir/$nodename.off" ]; do sleep 0.02; done ;;
esac
"""
"""An agent that repeats its request every second for 20 s."""

MOCK_OFF_TIME = 1.0
"""The seconds after which the mock's device acts on a request, even if the agent has been killed."""


def need_agent(agent: str) -> None:
    """Skip the test if this machine lacks what the agent `mock` or `ipmilan` needs."""
    found = {"iputils-ping": shutil.which("ping")}
    if agent == "ipmilan":
        has_pyghmi = Path("/usr/lib/python3/dist-packages/pyghmi").exists()
        found = {"fence-agents": Path(IPMILAN).exists(), "ipmitool": shutil.which("ipmitool")}
        found["python3-pyghmi"] = has_pyghmi
    if packages := [package for package, is_there in found.items() if not is_there]:
        pytest.skip(f"needs packages: {' '.join(packages)}")


class SwitchedPair:
    """A context manager for a pair that runs one service, and has tested its fence devices.

    `checkouts` has the release of each node, where None stands for this one.
    """

    def __init__(self, directory: Path, agent: str, checkouts: Sequence[Path | None] = (None, None)) -> None:
        self._directory = directory
        self._agent = agent
        self._checkouts = checkouts
        self._ends = threading.Event()
        self.powered_off: list[str] = []
        """The nodes that a device has powered off."""

    def __enter__(self) -> SwitchedPair:
        with ExitStack() as undo:
            self.cluster = undo.enter_context(Cluster("aa", self._directory, Settings()))
            self.nodes = self.cluster.nodes
            self._configure(self._start_boards(undo))
            thread = threading.Thread(target=self._carry_out_requests)
            thread.start()
            undo.callback(thread.join)
            undo.callback(self._ends.set)
            self.cluster.start()
            self.wait(self.starts)
            self.wait(lambda: all(self._file(nodeid, "tested").exists() for nodeid in self.nodes))
            self.wait(self.is_healthy)
            self._undo = undo.pop_all()
        return self

    def __exit__(self, *error: object) -> None:
        self._undo.close()

    def _start_boards(self, undo: ExitStack) -> dict[int, str]:
        addresses = {}
        for nodeid in self.nodes:
            host = self.cluster.network.add_host(FIRST_BOARD + nodeid)
            addresses[nodeid] = host.address
            if self._agent == "ipmilan":
                words = [CONTROLLER, host.address, str(self._file(nodeid, "off"))]
                board = subprocess.Popen(host.enter([SYSTEM_PYTHON, "-I", *words]), stdout=subprocess.PIPE)
                undo.enter_context(board)
                undo.callback(board.kill)
                assert board.stdout.readline() == b"listening\n"
        return addresses

    def _configure(self, boards: dict[int, str]) -> None:
        first = self.nodes[1]
        key = self._directory / "authkey"
        first.configuration.unlink()
        words = [f"node{nodeid}={node.host.address}" for nodeid, node in self.nodes.items()]
        first.run([*_environment(first, key), AISCTL, "init", *words])
        mock = self._directory / "fence_mock"
        mock.write_text(MOCK)
        mock.chmod(0o755)
        agent = f"{mock} dir={self._directory}"
        if self._agent == "ipmilan":
            agent = f"{IPMILAN} username=admin password=password lanplus=1"
        lines = "".join(f"node: node{nodeid} ip={address}\n" for nodeid, address in boards.items())
        text = first.configuration.read_text()
        text += f"amf {{\nfence_device {{\nname: board\nagent: {agent}\n{lines}}}\n}}\n"
        record = self._directory / "record"
        record.write_text(f'#!/bin/sh\necho "$$" >>{self._directory}/starts\nexec sleep 1000\n')
        record.chmod(0o755)
        for node, checkout in zip(self.nodes.values(), self._checkouts, strict=True):
            logging = f"to_syslog: no\nto_logfile: yes\nlogfile: {node.log.path}\ntimestamp: hires"
            node.configuration.write_text(text.replace("to_syslog: yes", logging))
            (node.directory / "amf.conf").write_text(f"service web {{\n    run = {record}\n}}\n")
            node.install(checkout)
            daemon = [*_environment(node, key), *node.command()]
            node.command = daemon.copy

    def is_healthy(self) -> bool:
        """Return True if both nodes are in one ring, and their status has no complaint."""
        rings = [node.membership() for node in self.nodes.values()]
        if not all(ring and ring.members == (1, 2) for ring in rings):
            return False
        return all(node.popen([AISCTL, "status"]).wait(TIMEOUT) == 0 for node in self.nodes.values())

    def _file(self, nodeid: int, what: str) -> Path:
        return self._directory / f"node{nodeid}.{what}"

    def _carry_out_requests(self) -> None:
        asked_at: dict[int, float] = {}
        while not self._ends.wait(0.01):
            for nodeid, node in self.nodes.items():
                if self._file(nodeid, "asked").exists():
                    asked_at.setdefault(nodeid, time.monotonic())
                is_due = time.monotonic() >= asked_at.get(nodeid, inf) + MOCK_OFF_TIME
                if (is_due or self._file(nodeid, "off").exists()) and f"node{nodeid}" not in self.powered_off:
                    self.powered_off.append(f"node{nodeid}")
                    lose_power(self.cluster, node)
                    self._file(nodeid, "off").touch()

    def lose_power(self, node: Node) -> None:
        """Cut the node's power, so that its board reports it off."""
        self._file(node.nodeid, "off").touch()

    def starts(self) -> int:
        """Return how often the service has been started."""
        path = self._directory / "starts"
        return len(path.read_text().split()) if path.exists() else 0

    @property
    def active(self) -> Node:
        """The node on which the service was started last."""
        pid = (self._directory / "starts").read_text().split()[-1]
        name = command("ip", "netns", "identify", pid).strip()
        return next(node for node in self.nodes.values() if node.host.name == name)

    def peer_of(self, node: Node) -> Node:
        return self.nodes[3 - node.nodeid]

    def set_switch(self, *, is_up: bool) -> None:
        """Let the switch forward frames, or drop them all."""
        for nodeid in self.nodes:
            (self.cluster.network.plug_in if is_up else self.cluster.network.unplug)(nodeid)

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-4000:]}" for node in self.nodes.values())

    def wait(self, condition: Callable[[], object], poll: float | None = None) -> None:
        wait_until(condition, TIMEOUT, self.logs, poll)


def _environment(node: Node, key: Path) -> list[str]:
    return [
        "env",
        f"COROSYNC_MAIN_CONFIG_FILE={node.configuration}",
        f"COROSYNC_TOTEM_AUTHKEY_FILE={key}",
        f"STATE_DIRECTORY={node.state_dir}",
    ]
