"""A node of a test cluster: a corosync or aisexec daemon in its own network namespace."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO

from aisexec.host.guard_files import name_of
from aisexec.host.programs import AdoptedProcess
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.executives import find_guard
from aisexec_ipc.blackbox import ring_path
from aisexec_tools.lab import Host
from tests.harness import forking, next_corosync, process
from tests.harness.config_file import Settings, corosync_conf
from tests.harness.log_file import LogFile, Membership
from tests.harness.needs import MAIN_VARIABLE
from tests.harness.wait import wait_until

ROOT = Path(__file__).parents[2]
TIMEOUT = 20.0
"""The timeout for a program to answer or exit, in seconds."""
GUARD_EXIT_TIMEOUT = 90.0
"""The guard runs the stop actions before it exits. An agent usually gets 60 seconds for that."""
START_TIMEOUT = 60.0
"""The timeout for a daemon to start, in seconds. Running daemons have real-time priority and can delay it."""
RESTART_TOKEN = 5000
"""The token timeout in milliseconds for tests in which a daemon must restart within its lease. The lease is
then 12 s, which is enough on a busy machine."""


def python_of(checkout: Path) -> Path:
    """Return the Python interpreter of a checkout's virtual environment."""
    return checkout / ".venv" / "bin" / "python"


class Node(ABC):
    """Controls a node's daemon and client programs. `log` covers all runs of the daemon."""

    kind: str

    def __init__(
        self, nodeid: int, host: Host, directory: Path, settings: Settings, nodes: Mapping[int, str]
    ) -> None:
        self.nodeid = nodeid
        self.host = host
        self.directory = directory
        self.root = ROOT
        """The daemon's working directory."""
        self.state_dir = directory / "state"
        self.state_dir.mkdir(parents=True)
        self.run_dir = directory / "run"
        """The node's /run. As on a real machine, it survives a restart of the daemon."""
        self.run_dir.mkdir()
        (self.run_dir / "resource-agents").mkdir()  # systemd-tmpfiles creates it on a real machine
        self.log = LogFile(directory / "log")
        self.configuration = directory / "corosync.conf"
        self.configuration.write_text(corosync_conf(settings, nodes, self.log.path, self.state_dir))
        self.wrap: Callable[[list[str]], list[str]] = list
        """Changes the daemon's command line, to run it under another program."""
        self.started_at = 0
        """The position in the log at which the current run starts."""
        self._process: subprocess.Popen[bytes] | None = None
        self._pids: list[int] = []
        self._programs: list[subprocess.Popen[str]] = []

    @abstractmethod
    def command(self) -> list[str]:
        """Return the command line that runs the daemon in the foreground."""

    def __repr__(self) -> str:
        return f"<{self.kind} node {self.nodeid}>"

    # The daemon.

    @property
    def pid(self) -> int:
        """The process id of the daemon."""
        assert self._process is not None, f"{self} was not started"
        return self._process.pid

    @property
    def running(self) -> bool:
        """True if the daemon's process exists, even if SIGSTOP has paused it."""
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        """Start the daemon and wait for its first log line, which comes before it joins a ring."""
        self.launch()
        wait_until(
            lambda: self.log.mark() > self.started_at or not self.running,
            START_TIMEOUT,
            lambda: f"{self} logs\n{self.output()}",
        )
        assert self.running, f"{self} exited\n{self.output()}"

    def launch(self) -> None:
        """Start the daemon without waiting."""
        assert not self.running, f"{self} is already running"
        self.started_at = self.log.mark()
        self._process = forking.start(
            self.host,
            self.wrap(self.command()),
            run=self.run_dir,
            nodeid=self.nodeid,
            cwd=self.root,
            env={**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(self.configuration)},
            stdin=subprocess.DEVNULL,
            stdout=(self.directory / "output").open("ab"),
            stderr=subprocess.STDOUT,
        )
        self._pids.append(self._process.pid)

    def signal(self, number: int) -> None:
        """Send a signal to the daemon. SIGSTOP is awaited, because a running process may still answer."""
        os.kill(self.pid, number)
        if number == signal.SIGSTOP:
            stat = Path(f"/proc/{self.pid}/stat")
            wait_until(lambda: stat.read_text().rpartition(")")[2].split()[0] in "TtZ", 10, "SIGSTOP works")

    def stop(self) -> int:
        """Stop the daemon cleanly with SIGTERM and return its exit status."""
        self.signal(signal.SIGTERM)
        return self.wait()

    def kill(self) -> None:
        """Kill the daemon with SIGKILL and wait for it."""
        self.signal(signal.SIGKILL)
        self.wait()

    def wait(self) -> int:
        """Wait for the daemon to exit and return its status, which is negative after a signal."""
        assert self._process is not None
        try:
            return self._process.wait(TIMEOUT)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self} did not exit\n{self.output()}") from None

    def pause(self) -> None:
        """Send SIGSTOP and wait until the daemon is paused."""
        self.signal(signal.SIGSTOP)
        wait_until(lambda: process.state(self.pid) == "T", TIMEOUT, f"{self} stopped")

    def resume(self) -> None:
        """Resume the paused daemon."""
        self.signal(signal.SIGCONT)

    def membership(self) -> Membership | None:
        """Return the node's current ring according to its log."""
        return self.log.current_membership(self.started_at)

    def output(self) -> str:
        """Return the end of the daemon's standard output and error, for failure messages."""
        path = self.directory / "output"
        return path.read_text(errors="replace")[-4000:] if path.exists() else ""

    # Client programs.

    def popen(
        self,
        arguments: Sequence[str | Path],
        *,
        stdin: int | IO[str] = subprocess.DEVNULL,
        stdout: int | IO[str] = subprocess.PIPE,
        stderr: int | IO[str] | None = None,
    ) -> subprocess.Popen[str]:
        """Start a program on this host. It is killed at the end of the test at the latest."""
        program = forking.start(
            self.host,
            [str(argument) for argument in arguments],
            cwd=ROOT,
            text=True,
            bufsize=1,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
        )
        self._programs.append(program)
        return program

    def run(self, arguments: Sequence[str | Path], timeout: float = TIMEOUT) -> str:
        """Run a program, assert that it succeeds, and return its output."""
        program = self.popen(arguments, stderr=subprocess.STDOUT)
        try:
            output, _ = program.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            program.kill()
            output, _ = program.communicate()
            raise AssertionError(f"{arguments[0]} did not exit on {self}\n{output}") from None
        assert program.returncode == 0, f"{arguments[0]} on {self}: {program.returncode}\n{output}"
        return output

    def end_programs(self) -> None:
        """Kill the programs that `popen` started."""
        for program in self._programs:
            if program.poll() is None:
                program.kill()
            program.wait(TIMEOUT)
            for stream in (program.stdin, program.stdout):
                if stream is not None:
                    stream.close()
        self._programs.clear()

    def end_guard(self) -> None:
        """Stop the node's guard and its services, if it has outlived the daemon."""
        found = find_guard(self.run_dir / f"{name_of(str(self.state_dir))}.json")
        if found is not None:
            guard = AdoptedProcess(found[1])
            found[0].close()
            guard.send_signal(signal.SIGQUIT)
            guard.wait(GUARD_EXIT_TIMEOUT)

    def close(self) -> None:
        """Kill the node's processes and remove their shared memory and cgroups."""
        self.end_programs()
        if self.running:
            self.kill()
        for pid in self._pids:
            process.remove_shared_memory_of(pid)
        if self.state_dir.exists():
            self.end_guard()
            for group in cgroups.own_cgroup(name_of(str(self.state_dir))):
                cgroups.remove(group)  # Left by a guard that was killed.
            Path(ring_path(str(self.state_dir))).unlink(missing_ok=True)


class StockNode(Node):
    """A node that runs Debian's corosync."""

    kind = "stock"

    def command(self) -> list[str]:
        return ["corosync", "-f", "-c", str(self.configuration)]


class AisexecNode(Node):
    """A node that runs aisexec from this checkout, or from the one that the settings name."""

    kind = "aisexec"

    def __init__(
        self, nodeid: int, host: Host, directory: Path, settings: Settings, nodes: Mapping[int, str]
    ) -> None:
        super().__init__(nodeid, host, directory, settings, nodes)
        self.install(settings.checkout)

    def install(self, checkout: Path | None) -> None:
        """Run this checkout's daemon from the next start on. None means the checkout under test."""
        self.root = checkout or ROOT
        self._python = str(python_of(checkout)) if checkout else sys.executable

    def command(self) -> list[str]:
        return [self._python, "-m", "aisexec.main", "-f", "-c", str(self.configuration)]


class MainNode(Node):
    """A node that runs corosync's main branch."""

    kind = "main"

    @staticmethod
    def program(name: str) -> list[str]:
        """Return the command line that runs one of the installation's programs with its libraries."""
        prefix = os.environ[MAIN_VARIABLE]
        return ["env", f"LD_LIBRARY_PATH={prefix}/lib", f"{prefix}/sbin/{name}"]

    def command(self) -> list[str]:
        return [*self.program("corosync"), "-f", "-c", str(self.configuration)]


class NextNode(Node):
    """A node that runs the development versions of corosync and libknet with default build options."""

    kind = "next"

    def command(self) -> list[str]:
        prefix = next_corosync.installed()
        program = ["env", f"LD_LIBRARY_PATH={prefix}/lib", f"{prefix}/sbin/corosync"]
        return [*program, "-f", "-c", str(self.configuration), "-l", str(self.directory / "pid")]


KINDS: Mapping[str, type[Node]] = {"s": StockNode, "a": AisexecNode, "m": MainNode, "n": NextNode}
"""The node class for each letter of a mix such as `ssa`."""
