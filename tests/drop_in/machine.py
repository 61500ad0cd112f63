"""A lightweight container with its own processes, mounts, IPC and network, which can lose power."""

from __future__ import annotations

import contextlib
import os
import pwd
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, ClassVar

from aisexec_tools.lab import Host
from tests.harness.installed import PROGRAMS, system_users
from tests.harness.machine import CLOSED, NEEDED
from tests.harness.wait import wait_until

ROOT = Path(__file__).parents[2]
TIMEOUT = 20.0
"""The timeout for a process to start or exit, in seconds."""

OWN = (
    "etc/corosync",
    "etc/pacemaker",
    "run",
    "var/lib/corosync",
    "var/lib/pacemaker",
    "var/log/corosync",
    "var/log/pacemaker",
)
"""These directories are private to a machine. They are stored below `Machine.directory`."""

FIRST_USER = 64900
"""The first id of the users that `add_users` creates. Debian leaves it unused."""

OF_PACEMAKER = ("blackbox", "cib", "cores", "pengine")
"""Pacemaker's subdirectories of /var/lib/pacemaker."""

# Process 1 must reap orphaned processes.
INIT = """\
import os, signal, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
print("up", flush=True)
while True:
    try:
        os.wait()
    except ChildProcessError:
        signal.sigtimedwait([signal.SIGCHLD], 0.2)
"""

BOOT = """\
set -e
name=$1 own=$2 prepare=$3
shift 3
mount --make-rprivate /
hostname "$name"
eval "$prepare"
for path in {own}; do
    # A host without Pacemaker lacks its directories.
    case $path in */pacemaker) [ -d "/$path" ] || continue ;; esac
    mount --bind "$own/$path" "/$path"
done
mount -t tmpfs -o mode=1777 none /dev/shm
exec "$@"
""".format(own=" ".join(OWN))


class Machine:
    """PID, mount, UTS and IPC namespaces around a host of the test network.

    Killing process 1 makes the kernel kill all other processes at once, as in a power failure. The `OWN`
    directories persist across boots, except /run.
    """

    prepare: str = ""
    """Shell commands that make additional mounts. `$own` is the machine's directory."""

    environment: ClassVar[Sequence[str]] = ()
    """Arguments of env(1) for every program. By default, programs inherit this process's environment."""

    def __init__(self, name: str, host: Host, directory: Path) -> None:
        self.name = name
        self.host = host
        self.directory = directory
        self._unshare: subprocess.Popen[str] | None = None
        self._init = 0
        self._programs: list[subprocess.Popen[str]] = []
        for path in OWN:
            (directory / path).mkdir(parents=True)

    def __repr__(self) -> str:
        return f"<machine {self.name}>"

    def path(self, path: str | Path) -> Path:
        """Return the path on the host of a file in one of the `OWN` directories."""
        return self.directory / str(path).lstrip("/")

    @property
    def up(self) -> bool:
        """True if the machine is running."""
        return self._unshare is not None and self._unshare.poll() is None

    def boot(self) -> None:
        """Create the namespaces and start process 1."""
        assert not self.up, f"{self} is up"
        subprocess.run(["rm", "-rf", str(self.path("run"))], check=True)
        self.path("run").mkdir()
        self._own_by_hacluster()
        unshare = [
            *("unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--mount-proc", "--kill-child"),
            *("sh", "-c", BOOT, "boot", self.name, str(self.directory), self.prepare),
            *(sys.executable, "-SEc", INIT),
        ]
        errors = self.directory / "boot.errors"
        with errors.open("w") as stream:
            self._unshare = subprocess.Popen(
                self.host.enter(unshare),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=stream,
                text=True,
            )
        assert self._unshare.stdout is not None
        word = self._unshare.stdout.readline()
        assert word == "up\n", f"{self} does not boot: {errors.read_text()}"
        pid = self._unshare.pid
        self._init = int(Path(f"/proc/{pid}/task/{pid}/children").read_text())

    def _own_by_hacluster(self) -> None:
        """Create Pacemaker's directories with the owners and modes that its packages set."""
        try:
            pwd.getpwnam("hacluster")
        except KeyError:
            return  # Pacemaker is not installed
        state, logs = self.path("var/lib/pacemaker"), self.path("var/log/pacemaker")
        for name in OF_PACEMAKER:
            (state / name).mkdir(exist_ok=True)
        subprocess.run(["chown", "-R", "hacluster:haclient", str(state), str(logs)], check=True)
        for path in (*(state / name for name in OF_PACEMAKER), logs):
            path.chmod(0o750)

    def switch_off(self) -> None:
        """Kill all processes. Any thread may call this, and the booting thread must then call `cut_power`."""
        # Process 1 of a PID namespace can be killed only from outside.
        if self.up:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._init, signal.SIGKILL)

    def pause(self) -> None:
        """Stop all processes, as a hypervisor can."""
        self._signal_all(signal.SIGSTOP)

    def resume(self) -> None:
        """Continue after `pause`."""
        self._signal_all(signal.SIGCONT)
        self._continue_parents()

    def _continue_parents(self) -> None:
        """Continue each nsenter, which stops with its child and would then never reap it."""
        for program in self._programs:
            program.send_signal(signal.SIGCONT)

    def _signal_all(self, number: signal.Signals) -> None:
        # In the machine's PID namespace, -1 reaches no process of the host.
        script = f"import os; os.getppid() == 0 and os.kill(-1, {int(number)})"
        inside = ["nsenter", f"--target={self._init}", "--pid"]
        subprocess.run([*inside, sys.executable, "-SEc", script], check=True)

    def cut_power(self) -> None:
        """Kill all processes at once and wait for them."""
        if self._unshare is None:
            return
        self.switch_off()
        self._continue_parents()
        self._unshare.wait(TIMEOUT)
        for program in self._programs:
            program.wait(TIMEOUT)
            for stream in (program.stdin, program.stdout):
                if stream is not None:
                    stream.close()
        self._programs.clear()
        if self._unshare.stdout is not None:
            self._unshare.stdout.close()
        self._unshare = None

    close = cut_power

    @property
    def mounts(self) -> str:
        """The machine's /proc/mounts, or "" if it is off."""
        try:
            return Path(f"/proc/{self._init}/mounts").read_text() if self.up else ""
        except OSError:
            return ""

    def popen(
        self,
        arguments: Sequence[str | Path],
        *,
        stdout: int | IO[bytes] = subprocess.PIPE,
        environment: Mapping[str, str] | None = None,
    ) -> subprocess.Popen[str]:
        """Start a program on the machine, with standard error merged into standard output."""
        assert self.up, f"{self} has no power"
        inside = ["nsenter", f"--target={self._init}", "--mount", "--pid", "--net", "--uts", "--ipc"]
        settings = [f"{name}={value}" for name, value in (environment or {}).items()]
        program = subprocess.Popen(
            [*inside, f"--wd={ROOT}", "env", *self.environment, *settings, *map(str, arguments)],
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=subprocess.STDOUT,
        )
        self._programs.append(program)
        return program

    def daemon(
        self,
        arguments: Sequence[str | Path],
        log: str,
        environment: Mapping[str, str] | None = None,
    ) -> subprocess.Popen[str]:
        """Start a long-running program whose output goes to /var/log/corosync/`log`."""
        with self.path("var/log/corosync").joinpath(log).open("ab") as stream:
            return self.popen(arguments, stdout=stream, environment=environment)

    def call(self, arguments: Sequence[str | Path], timeout: float = TIMEOUT) -> tuple[int, str]:
        """Run a program and return its exit status and output."""
        program = self.popen(arguments)
        try:
            output, _ = program.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            os.kill(self.inner_pid(program), signal.SIGKILL)
            output, _ = program.communicate()
            raise AssertionError(f"{arguments[0]} did not exit on {self}\n{output}") from None
        finally:
            self._programs.remove(program)
        return program.returncode, output

    def run(self, arguments: Sequence[str | Path], timeout: float = TIMEOUT) -> str:
        """Run a program, assert that it succeeds, and return its output."""
        status, output = self.call(arguments, timeout)
        assert status == 0, f"{arguments[0]} on {self}: {status}\n{output}"
        return output

    def shell(self, script: str) -> str:
        """Run a shell script with this checkout's programs, like `run`."""
        return self.run(["env", f"PATH={PROGRAMS}:{os.environ['PATH']}", "sh", "-euc", script], 6 * TIMEOUT)

    def add_users(self) -> None:
        """From the next boot, give the machine the package's users, and let all users run this checkout."""
        mounts = []
        for name, line in (("passwd", "{0}:x:{1}:{1}::/:/bin/false\n"), ("group", "{0}:x:{1}:\n")):
            added = "".join(line.format(user, uid) for uid, user in enumerate(system_users(), FIRST_USER))
            self.path(name).write_text(added + Path("/etc", name).read_text())
            mounts.append(("--bind", self.path(name), f"/etc/{name}"))
        for needed in NEEDED:
            if any(needed.is_relative_to(f"/{closed}") for closed in CLOSED):
                self.path(f"open{needed}").mkdir(parents=True, exist_ok=True)
                mounts.append(("--bind", needed, self.path(f"open{needed}")))
        mounts += [("--rbind", self.path(f"open/{closed}"), f"/{closed}") for closed in CLOSED]
        self.prepare += "".join(f"\nmount {shlex.join(map(str, words))}" for words in mounts)

    def end(self, program: subprocess.Popen[str], number: signal.Signals = signal.SIGTERM) -> int:
        """Send a signal to a daemon, wait for it to exit, and return its status."""
        os.kill(self.inner_pid(program), number)
        return self.wait_end(program)

    def wait_end(self, program: subprocess.Popen[str]) -> int:
        """Wait for a daemon to exit and return its status."""
        try:
            return program.wait(TIMEOUT)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{program.args!r} did not exit on {self}") from None

    def inner_pid(self, program: subprocess.Popen[str]) -> int:
        """Return the host's process id of a started program, which is the child of nsenter."""
        children = Path(f"/proc/{program.pid}/task/{program.pid}/children").read_text().split()
        return int(children[0]) if children else program.pid

    def wait_file(self, path: str, text: str, timeout: float = TIMEOUT) -> None:
        """Wait until a file in one of the `OWN` directories contains `text`."""
        file = self.path(path)

        def content() -> str:
            return file.read_text(errors="replace") if file.exists() else ""

        wait_until(lambda: text in content(), timeout, lambda: f"{text!r} in {file}\n{content()[-3000:]}")
