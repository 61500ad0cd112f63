"""Find the aisexec and corosync daemons on this machine through /proc."""

from __future__ import annotations

import contextlib
import os
import signal
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.bench.figures import BenchError

PROC = Path("/proc")
TICKS = os.sysconf("SC_CLK_TCK")


class Executive(NamedTuple):
    """A running daemon. `kind` is "aisexec" or "corosync"."""

    pid: int
    kind: str

    def cpu(self) -> tuple[float, float]:
        """Return the daemon's (user, system) CPU seconds. Raise BenchError if it has exited."""
        return cpu_seconds(self.pid)

    @property
    def directory(self) -> Path:
        """The daemon's state directory, reached through /proc so that it works from any mount namespace."""
        return PROC / str(self.pid) / "cwd"

    def catches(self, number: signal.Signals) -> bool:
        """Return True if the daemon has a handler for the signal."""
        with contextlib.suppress(OSError):
            for line in (PROC / str(self.pid) / "status").read_text().splitlines():
                if line.startswith("SigCgt:"):
                    return bool(int(line.split()[1], 16) >> (number - 1) & 1)
        return False


def cpu_seconds(pid: int) -> tuple[float, float]:
    """Return a process's (user, system) CPU seconds. Raise BenchError if it has exited."""
    try:
        fields = (PROC / str(pid) / "stat").read_text().rpartition(")")[2].split()
    except OSError:
        raise BenchError(f"the daemon with process id {pid} has exited") from None
    return int(fields[11]) / TICKS, int(fields[12]) / TICKS


def kind_of(arguments: list[str], program: str) -> str:
    """Classify a process by its command line and executable as "aisexec", "corosync" or "" (neither)."""
    words = [Path(argument).name for argument in arguments[:4]]
    if words[:1] == ["corosync"]:  # aisexec uses this process name, too
        return "aisexec" if Path(program).name.startswith("python") else "corosync"
    python = bool(words) and words[0].startswith("python")
    module = "-m" in words and "aisexec.main" in words
    return "aisexec" if module or words[:1] == ["aisexec"] or (python and "aisexec" in words[1:2]) else ""


def executive_with_pid(pid: int) -> Executive | None:
    """Return the daemon with this process id, or None if the process is not one."""
    with contextlib.suppress(OSError):
        arguments = (PROC / str(pid) / "cmdline").read_bytes().decode(errors="replace").split("\0")
        if kind := kind_of(arguments, os.readlink(PROC / str(pid) / "exe")):
            return Executive(pid, kind)
    return None


def running() -> list[Executive]:
    """Return all daemons that are visible in /proc."""
    found = (executive_with_pid(int(entry.name)) for entry in PROC.iterdir() if entry.name.isdecimal())
    return [executive for executive in found if executive is not None]


def choose(wanted: str) -> Executive:
    """Return the daemon with the given process id, or the only one for "auto". Raise BenchError otherwise."""
    if wanted != "auto":
        executive = executive_with_pid(int(wanted))
        if executive is None:
            raise BenchError(f"process {wanted} is neither aisexec nor corosync")
        return executive
    there = running()
    if len(there) == 1:
        return there[0]
    if not there:
        raise BenchError("no daemon is running on this machine; start aisexec or corosync first")
    shown = ", ".join(f"{executive.pid} ({executive.kind})" for executive in there)
    raise BenchError(f"several daemons are running; select one with --profile PID: {shown}")
