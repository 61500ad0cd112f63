"""A node of a test cluster: one executive in its host's namespace, stock corosync's or ours."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

from aisexec.host.guard_files import name_of
from aisexec.host.programs import OthersProcess
from aisexec_guard.executives import find_guard
from aisexec_guard.groups import own_cgroup, remove_cgroup
from aisexec_ipc.blackbox import ring_path
from tests.harness import next_corosync, process
from tests.harness.config_file import Settings, corosync_conf
from tests.harness.log_file import LogFile, Membership
from tests.harness.needs import MAIN_VARIABLE
from tests.harness.wait import wait_until
from tools.lab import Host

ROOT = Path(__file__).parents[2]
PATIENCE = 20.0
"""Seconds for a process to start or to end."""


def python_of(checkout: Path) -> Path:
    """The interpreter of its environment."""
    return checkout / ".venv" / "bin" / "python"


class Node(ABC):
    """Everything that can be done with a node; `log` keeps what several runs of it logged."""

    kind: str

    def __init__(
        self, nodeid: int, host: Host, directory: Path, settings: Settings, nodes: Mapping[int, str]
    ) -> None:
        self.nodeid = nodeid
        self.host = host
        self.directory = directory
        self.root = ROOT
        """Where the executive starts."""
        self.state_dir = directory / "state"
        self.state_dir.mkdir(parents=True)
        self.run_dir = directory / "run"
        """Its /run: as on a machine, it outlives the executive."""
        self.run_dir.mkdir()
        self.log = LogFile(directory / "log")
        self.configuration = directory / "corosync.conf"
        self.configuration.write_text(corosync_conf(settings, nodes, self.log.path, self.state_dir))
        self.started_at = 0
        """Position in the log where the present run begins."""
        self._process: subprocess.Popen[bytes] | None = None
        self._pids: list[int] = []
        self._programs: list[subprocess.Popen[str]] = []

    @abstractmethod
    def command(self) -> list[str]:
        """The executive's command line, in the foreground."""

    def __repr__(self) -> str:
        return f"<{self.kind} node {self.nodeid}>"

    # The executive.

    @property
    def pid(self) -> int:
        """Process id of the running executive."""
        assert self._process is not None, f"{self} was not started"
        return self._process.pid

    @property
    def running(self) -> bool:
        """Is the executive alive (stopped by SIGSTOP counts)?"""
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        """Start the executive; returns when it logs, long before it has found the others."""
        self.launch()
        wait_until(
            lambda: self.log.mark() > self.started_at or not self.running,
            PATIENCE,
            lambda: f"{self} logs\n{self.output()}",
        )
        assert self.running, f"{self} ended\n{self.output()}"

    def launch(self) -> None:
        """Start the executive and wait for nothing."""
        assert not self.running, f"{self} runs already"
        self.started_at = self.log.mark()
        self._process = subprocess.Popen(
            self.host.enter(self.command(), run=self.run_dir),
            cwd=self.root,
            env={**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(self.configuration)},
            stdin=subprocess.DEVNULL,
            stdout=(self.directory / "output").open("ab"),
            stderr=subprocess.STDOUT,
        )
        self._pids.append(self._process.pid)

    def signal(self, number: int) -> None:
        """Send the executive a signal."""
        os.kill(self.pid, number)

    def stop(self) -> int:
        """Ask it to leave the ring and end (SIGTERM); returns its exit status."""
        self.signal(signal.SIGTERM)
        return self.wait()

    def kill(self) -> None:
        """SIGKILL: the node is gone without a word."""
        self.signal(signal.SIGKILL)
        self.wait()

    def wait(self) -> int:
        """Wait for its end; the exit status, negative after a signal."""
        assert self._process is not None
        try:
            return self._process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self} does not end\n{self.output()}") from None

    def pause(self) -> None:
        """SIGSTOP; returns when it has stopped."""
        self.signal(signal.SIGSTOP)
        wait_until(lambda: process.state(self.pid) == "T", PATIENCE, f"{self} stopped")

    def resume(self) -> None:
        """SIGCONT."""
        self.signal(signal.SIGCONT)

    def membership(self) -> Membership | None:
        """The ring it is in, by its log."""
        return self.log.present_membership(self.started_at)

    def output(self) -> str:
        """The end of what it wrote to standard output and error, for a failure's text."""
        path = self.directory / "output"
        return path.read_text(errors="replace")[-4000:] if path.exists() else ""

    # Programs beside it.

    def popen(
        self,
        arguments: Sequence[str | Path],
        *,
        stdin: int | IO[str] = subprocess.DEVNULL,
        stdout: int | IO[str] = subprocess.PIPE,
        stderr: int | IO[str] | None = None,
    ) -> subprocess.Popen[str]:
        """Start a program on this host; it is killed at the end of the test at the latest."""
        program = subprocess.Popen(
            self.host.enter([str(argument) for argument in arguments]),
            cwd=ROOT,
            text=True,
            bufsize=1,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
        )
        self._programs.append(program)
        return program

    def run(self, arguments: Sequence[str | Path], timeout: float = PATIENCE) -> str:
        """Run a program to its end and return its output; AssertionError when it fails."""
        program = self.popen(arguments, stderr=subprocess.STDOUT)
        try:
            output, _ = program.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            program.kill()
            output, _ = program.communicate()
            raise AssertionError(f"{arguments[0]} does not end on {self}\n{output}") from None
        assert program.returncode == 0, f"{arguments[0]} on {self}: {program.returncode}\n{output}"
        return output

    def end_programs(self) -> None:
        """Kill what `popen` started and still runs."""
        for program in self._programs:
            if program.poll() is None:
                program.kill()
            program.wait(PATIENCE)
            for stream in (program.stdin, program.stdout):
                if stream is not None:
                    stream.close()
        self._programs.clear()

    def end_guard(self) -> None:
        """With all that it holds, if it has outlived the executive."""
        found = find_guard(self.run_dir / f"{name_of(str(self.state_dir))}.json")
        if found is not None:
            guard = OthersProcess(found[1])
            found[0].close()
            guard.send_signal(signal.SIGQUIT)
            guard.wait(PATIENCE)

    def close(self) -> None:
        """End everything on this host."""
        self.end_programs()
        if self.running:
            self.kill()
        for pid in self._pids:
            process.remove_shared_memory_of(pid)
        if self.state_dir.exists():
            self.end_guard()
            for group in own_cgroup(name_of(str(self.state_dir))):
                remove_cgroup(group)  # of a guard that was killed
            Path(ring_path(str(self.state_dir))).unlink(missing_ok=True)


class StockNode(Node):
    """Debian's corosync."""

    kind = "stock"

    def command(self) -> list[str]:
        return ["corosync", "-f", "-c", str(self.configuration)]


class AisexecNode(Node):
    """Ours, of this checkout or of the one that the settings name."""

    kind = "aisexec"

    def __init__(
        self, nodeid: int, host: Host, directory: Path, settings: Settings, nodes: Mapping[int, str]
    ) -> None:
        super().__init__(nodeid, host, directory, settings, nodes)
        self.install(settings.checkout)

    def install(self, checkout: Path | None) -> None:
        """Whose executive runs from the next start on; None: this checkout's."""
        self.root = checkout or ROOT
        self._python = str(python_of(checkout)) if checkout else sys.executable

    def command(self) -> list[str]:
        return [self._python, "-m", "aisexec.main", "-f", "-c", str(self.configuration)]


class MainNode(Node):
    """corosync's main branch, which no distribution has yet."""

    kind = "main"

    @staticmethod
    def program(name: str) -> list[str]:
        """One of its commands with its own libraries."""
        prefix = os.environ[MAIN_VARIABLE]
        return ["env", f"LD_LIBRARY_PATH={prefix}/lib", f"{prefix}/sbin/{name}"]

    def command(self) -> list[str]:
        return [*self.program("corosync"), "-f", "-c", str(self.configuration)]


class NextNode(Node):
    """The next corosync as it is built by default, with the newest libknet."""

    kind = "next"

    def command(self) -> list[str]:
        prefix = next_corosync.installed()
        program = ["env", f"LD_LIBRARY_PATH={prefix}/lib", f"{prefix}/sbin/corosync"]
        return [*program, "-f", "-c", str(self.configuration), "-l", str(self.directory / "pid")]


KINDS: Mapping[str, type[Node]] = {"s": StockNode, "a": AisexecNode, "m": MainNode, "n": NextNode}
"""One letter for each kind, as in the mix `ssa`."""
