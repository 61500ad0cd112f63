"""A host with private system directories, users and processes, on which commands run with their defaults."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from aisexec_tools.lab import Host
from tests.harness.log_file import LogFile
from tests.harness.node import ROOT, START_TIMEOUT, TIMEOUT
from tests.harness.wait import wait_until

NEEDED = sorted({ROOT, Path(sys.prefix), Path(sys.base_prefix)})
"""The checkout and Python."""

CLOSED = sorted(
    {str(place)[1:] for needed in NEEDED for place in needed.parents if not place.stat().st_mode & 0o001}
)
"""The directories, such as /root, that hide those from other users. A machine replaces them by open ones."""

PRIVATE = tuple(dict.fromkeys(["etc", "run", "var/lib", "var/log", "root", *CLOSED, "tmp"]))
"""The directories that each machine has for itself. /tmp is mounted last, because it holds the others."""


def child_of(pid: int) -> int:
    """Return the process id of the only child of a process."""
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())


class Terminal:
    """A command that runs on a machine, with its input and its output."""

    def __init__(self, process: subprocess.Popen[str], output: Path) -> None:
        self.process = process
        self.output = LogFile(output)
        self._position = 0

    def expect(self, *patterns: str) -> None:
        """Wait for output that matches each pattern in turn, after the output that has already matched."""
        for pattern in patterns:
            match = self.output.wait_for(pattern, TIMEOUT, self._position)
            self._position += len(match.string[: match.end()].encode())

    def unread(self) -> str:
        """Return the lines after the one that matched last."""
        return self.output.text(self._position).partition("\n")[2]

    def type(self, line: str) -> None:
        """Send one line to the command's standard input."""
        assert self.process.stdin is not None
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the command itself, which is the child of nsenter."""
        os.kill(child_of(self.process.pid), number)

    def wait(self) -> int:
        """End the command's input, and return its exit status."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        wait_until(lambda: self.process.poll() is not None, START_TIMEOUT, self.output.text)
        return self.process.returncode


class Machine:
    """Adds mount and process namespaces to a host. All of its processes end with the test, even daemons.

    directory: holds the private directories, so the machine's /etc is `directory / "etc"`.
    users: the id of each user other than root. Each has a group of the same name and id.
    """

    def __init__(self, host: Host, directory: Path, users: Mapping[str, int]) -> None:
        self.host = host
        self.address = host.address
        self.directory = directory
        self._terminals: list[Terminal] = []
        self._create_files({"root": 0, **users})
        # cat is process 1 of the machine. It exits when the test closes the pipe, and the kernel then kills
        # the other processes. With SIGCHLD ignored, it leaves no zombies of daemons.
        script = " && ".join([*self._mounts(), "echo ready", "exec env --ignore-signal=CHLD cat"])
        unshare = ["unshare", "--mount", "--ipc", "--pid", "--kill-child", "--mount-proc"]
        self._holder = subprocess.Popen(
            host.enter([*unshare, "sh", "-c", script]), stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        assert self._holder.stdout is not None
        assert self._holder.stdout.readline() == b"ready\n", f"cannot mount the directories in {directory}"

    def _create_files(self, users: Mapping[str, int]) -> None:
        for name in (*PRIVATE, "etc/corosync", "terminals"):
            (self.directory / name).mkdir(parents=True, exist_ok=True)
        self.path("/tmp").chmod(0o1777)
        self.write("/etc/passwd", "".join(f"{name}:x:{n}:{n}::/tmp:/bin/sh\n" for name, n in users.items()))
        self.write("/etc/group", "".join(f"{name}:x:{n}:\n" for name, n in users.items()))
        self.write("/etc/hosts", "127.0.0.1 localhost\n")
        shutil.copy("/etc/ld.so.cache", self.path("/etc"))

    def _mounts(self) -> list[str]:
        # The daemon names its shared memory and its cgroup after its state directory, which is the same on
        # all machines.
        mounts = [["-t", "tmpfs", "none", place] for place in ("/dev/shm", "/sys/fs/cgroup")]
        # The checkout and Python must stay visible if they are below a private directory.
        for needed in NEEDED:
            if any(needed.is_relative_to(f"/{name}") for name in PRIVATE):
                self.path(str(needed)).mkdir(parents=True, exist_ok=True)
                mounts.append(["--bind", str(needed), str(self.path(str(needed)))])
        mounts += [["--rbind", str(self.path(name)), f"/{name}"] for name in PRIVATE]
        return [shlex.join(["mount", "--no-mtab", *arguments]) for arguments in mounts]

    def path(self, name: str) -> Path:
        """Return the path under which the test reaches a file in one of the machine's private directories."""
        return self.directory / name.lstrip("/")

    def write(self, name: str, text: str) -> None:
        """Create a file and its directory."""
        self.path(name).parent.mkdir(parents=True, exist_ok=True)
        self.path(name).write_text(text)

    def enter(self) -> list[str]:
        """Return the command that runs another one on the machine."""
        return ["nsenter", f"--target={child_of(self._holder.pid)}", "--mount", "--net", "--ipc", "--pid"]

    def start(self, command: str, user: str = "root") -> Terminal:
        """Start a command in /tmp. It is split into words as by a shell."""
        # AMF components must answer within 100 ms, even while other tests keep the processors busy.
        priority = [] if user == "root" else ["chrt", "--rr", "1"]
        become = ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]
        defaults = ["env", "--chdir=/tmp", "--default-signal"]
        environment = {name: value for name, value in os.environ.items() if name.startswith("PYTHON")}
        environment["PATH"] = f"{Path(sys.executable).parent}:/usr/sbin:/usr/bin:/sbin:/bin"
        path = self.directory / "terminals" / str(len(self._terminals))
        with path.open("a") as output:
            process = subprocess.Popen(
                [*self.enter(), *priority, *become, *defaults, *shlex.split(command)],
                env=environment,
                text=True,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        self._terminals.append(Terminal(process, path))
        return self._terminals[-1]

    def run(self, command: str, user: str = "root", status: int = 0) -> str:
        """Run a command, assert its exit status, and return its output."""
        terminal = self.start(command, user)
        assert terminal.wait() == status, f"{command} on {self.address}\n{terminal.output.text()[-4000:]}"
        return terminal.output.text()

    def close(self) -> None:
        """End all processes of the machine."""
        assert self._holder.stdin is not None
        self._holder.stdin.close()
        for terminal in self._terminals:
            # nsenter stops itself when its command is stopped, and must continue to collect the command.
            terminal.process.send_signal(signal.SIGCONT)
            terminal.wait()
        self._holder.wait(TIMEOUT)
        assert self._holder.stdout is not None
        self._holder.stdout.close()
