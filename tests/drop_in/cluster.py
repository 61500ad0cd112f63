"""A cluster of isolated machines, each of which runs corosync or aisexec."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from types import TracebackType
from typing import TypeVar

from aisexec_tools.lab import Network
from tests.drop_in.machine import Machine
from tests.harness.cluster import FORMATION_TIMEOUT, prefix
from tests.harness.config_file import Settings, corosync_conf
from tests.harness.faults import Faults
from tests.harness.reader import CONFIG, init_cluster
from tests.harness.wait import wait_until

LOG = Path("/var/log/corosync/corosync.log")
STATE = Path("/var/lib/corosync")
EXECUTIVES: Mapping[str, list[str]] = {
    "s": ["corosync", "-f"],
    "a": [sys.executable, "-m", "aisexec.main", "-f"],
}
"""The daemon's command line for each letter of a mix (see `tests.harness.node.KINDS`)."""

T = TypeVar("T")


class ClusterNode:
    """A machine that runs a cluster daemon. Both kinds of nodes use corosync's tools."""

    def __init__(self, nodeid: int, kind: str, machine: Machine) -> None:
        self.nodeid = nodeid
        self.kind = kind
        self.machine = machine
        self._executive: subprocess.Popen[str] | None = None

    def __repr__(self) -> str:
        return f"<node {self.nodeid} ({self.kind})>"

    @property
    def name(self) -> str:
        """The node's name in the nodelist, which is also its host name."""
        return self.machine.name

    def start(self) -> None:
        """Boot the machine if necessary, and start the daemon."""
        if not self.machine.up:
            self.machine.boot()
        self._executive = self.machine.daemon(EXECUTIVES[self.kind], "executive")

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Stop the daemon with a signal and return its exit status."""
        assert self._executive is not None
        return self.machine.end(self._executive, number)

    def kill(self) -> None:
        """Kill the daemon and leave the machine running."""
        assert self._executive is not None
        self.machine.end(self._executive, signal.SIGKILL)

    def wait_ended(self) -> int:
        """Wait for the daemon to exit and return its status."""
        assert self._executive is not None
        return self.machine.wait_end(self._executive)

    def quorum(self) -> dict[str, str]:
        """Return the `Name: value` lines of corosync-quorumtool, or {} if the daemon does not answer."""
        if not self.machine.up:
            return {}
        status, output = self.machine.call(["corosync-quorumtool", "-s"])
        # Status 0 means quorate, and 2 inquorate.
        if status not in (0, 2):
            return {}
        pairs = (line.split(":", 1) for line in output.splitlines() if ":" in line)
        return {name.strip(): value.strip() for name, value in pairs}

    def logged_errors(self) -> list[str]:
        """Return the errors and tracebacks that an aisexec daemon has logged."""
        if self.kind == "s":
            return []
        text = self.machine.path("var/log/corosync/executive").read_text(errors="replace")
        return re.findall(r"^.* (?:error|crit|alert|emerg) +\[.*|^Traceback.*", text, re.M)

    def log_end(self) -> str:
        """Return the ends of the node's logs, for failure messages."""
        parts = []
        for path in ("var/log/corosync/executive", "var/log/pacemaker/pacemaker.log"):
            file = self.machine.path(path)
            if file.exists():
                parts.append(f"--- {self.name} {path}\n{file.read_text(errors='replace')[-3000:]}")
        return "\n".join(parts)


class DropInCluster:
    """A context manager for nodes 1 to n, of the kinds in `mix`. It does not start them."""

    def __init__(self, mix: str, directory: Path, settings: Settings | None = None) -> None:
        self.mix = mix
        self.settings = settings or Settings()
        self.network = Network(prefix(), links=self.settings.links)
        self.nodes: dict[int, ClusterNode] = {}
        self._machines: list[Machine] = []
        try:
            hosts = {nodeid: self.network.add_host(nodeid) for nodeid in range(1, len(mix) + 1)}
            self._addresses = {nodeid: host.address for nodeid, host in hosts.items()}
            self._faults = {nodeid: Faults(host, self._addresses) for nodeid, host in hosts.items()}
            for nodeid, kind in enumerate(mix, start=1):
                machine = Machine(f"node{nodeid}", hosts[nodeid], directory / f"node{nodeid}")
                self._machines.append(machine)
                self.nodes[nodeid] = ClusterNode(nodeid, kind, machine)
            self.configure(self.nodes)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> DropInCluster:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Power off all machines and remove the network."""
        for machine in self._machines:
            machine.close()
        self.network.close()

    def __getitem__(self, nodeid: int) -> ClusterNode:
        return self.nodes[nodeid]

    def add_machine(self, number: int, name: str, directory: Path) -> Machine:
        """Add a machine without a cluster daemon to the network."""
        machine = Machine(name, self.network.add_host(number), directory / name)
        self._machines.append(machine)
        return machine

    def configure(self, nodeids: Iterable[int]) -> None:
        """Write a configuration that lists these nodes to all machines."""
        listed = {nodeid: self._addresses[nodeid] for nodeid in nodeids}
        text = corosync_conf(self.settings, listed, LOG, STATE)
        for node in self.nodes.values():
            node.machine.path("etc/corosync/corosync.conf").write_text(text)

    def init(self, command: str = "aisctl init", edit: Callable[[str], str] = str) -> None:
        """Boot the machines, and give them the files of `init_cluster`. They have no syslog daemon."""

        def edited(text: str) -> str:
            text = text.replace("to_stderr: no", "to_stderr: yes")
            return edit(text.replace("to_syslog: yes", "to_syslog: no"))

        machines = {node.name: node.machine for node in self.nodes.values()}
        for machine in machines.values():
            machine.path(CONFIG).unlink()
            if not machine.up:
                machine.boot()
        init_cluster(machines, command, edited)

    def start(self, nodeids: Iterable[int] | None = None) -> None:
        """Start these nodes (default: all) and wait until they form one ring."""
        wanted = sorted(self.nodes if nodeids is None else nodeids)
        for nodeid in wanted:
            self[nodeid].start()
        self.wait_together(wanted)

    def partition(self, *sides: Collection[int]) -> None:
        """Partition the network, so that each node receives only from its own side."""
        for side in sides:
            for nodeid in side:
                self._faults[nodeid].blocked_sources = set(self.nodes) - set(side)
                self._faults[nodeid].apply()

    def heal(self) -> None:
        """Remove all network faults."""
        for faults in self._faults.values():
            faults.clear()

    def wait_together(self, nodeids: Iterable[int]) -> None:
        """Wait until corosync-quorumtool on each of these nodes counts that many members."""
        expected = sorted(nodeids)
        self.wait_for(
            lambda: all(self[nodeid].quorum().get("Nodes") == str(len(expected)) for nodeid in expected),
            FORMATION_TIMEOUT,
            f"nodes {expected} together",
        )

    def wait_for(self, condition: Callable[[], T], timeout: float, what: str) -> T:
        """Call `wait_until`, and add the ends of all logs to its failure message."""

        def explain() -> str:
            return "\n".join([what, *(node.log_end() for node in self.nodes.values())])

        return wait_until(condition, timeout, explain)
