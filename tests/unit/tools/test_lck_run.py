"""A command's processes all stop when its lock ends. Otherwise it behaves as if it were run directly."""

import os
import pty
import shlex
import signal
import socket
import subprocess
import sys
import time
import uuid
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from aisexec_guard.foreground import ReportKind
from aisexec_tools.common.lck_run import Command
from tests.harness import abilities
from tests.harness.process import state
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, processes_with

pytestmark = pytest.mark.tier("ci")

ROOT = Path(__file__).parents[3]
NOBODY = 65534


class Job:
    """A command running under a fake lock."""

    def __init__(self, *argv, python=sys.executable, **options):
        self.executive, lock = socket.socketpair()
        self.executive.settimeout(TIMEOUT)
        holder = ["-m", "tests.unit.tools.lock_holder", str(lock.fileno())]
        self.process = subprocess.Popen(
            [python, *holder, *argv],
            pass_fds=[lock.fileno()],
            cwd=ROOT,
            text=True,
            **{"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options},
        )
        lock.close()

    def guard(self):
        pid = self.process.pid
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())

    def lock_is_free(self):
        """Check whether the daemon's end of the connection has seen it closed."""
        self.executive.settimeout(0.001)
        with suppress(TimeoutError):
            return not self.executive.recv(1)
        return False


def shell(script):
    return ["/bin/sh", "-c", script]


def is_paused(pid):
    return state(pid) == "T"


def pause(pid):
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: is_paused(pid), TIMEOUT, "the process is paused")


@pytest.fixture
def user(request):
    """Start the wrapper, passing any options on to Popen."""
    if not hasattr(request, "param"):
        return {}
    abilities.require("other users")
    options = {"user": NOBODY, "group": NOBODY, "extra_groups": []}
    for python in (sys.executable, "/usr/bin/python3"):
        with suppress(OSError):
            program = [python, "-c", "import aisexec_tools.common.lck_run"]
            if not subprocess.run(program, cwd=ROOT, capture_output=True, **options).returncode:
                return {**options, "python": python}
    pytest.skip("needs a Python of this version, and a checkout, that all may read")


@pytest.fixture
def job(user):
    """A script whose children have detached: own sessions, no parent and an empty environment."""
    word = str(uuid.uuid4())
    waits = f"sh -c 'trap \"\" TERM HUP; echo; while :; do sleep 1000; done' {word}"
    job = Job(*shell(f"{waits} & setsid {waits} & (setsid env -i {waits} &) ; {waits}"), **user)
    job.word = word
    assert job.process.stdout.read(4) == "\n" * 4, "all ignore SIGTERM"
    assert len(processes_with(word)) >= 4
    yield job
    job.process.kill()
    job.process.communicate()
    job.executive.close()
    wait_until(lambda: not processes_with(word), TIMEOUT, "all have ended")


def ended(job):
    wait_until(lambda: not processes_with(job.word), TIMEOUT, "all have ended")


AS_NOBODY = pytest.mark.parametrize("user", ["nobody"], indirect=True)


def test_killing_the_wrapper_stops_all_processes(job):
    job.process.kill()
    wait_until(job.lock_is_free, TIMEOUT, "the lock is free")
    assert not processes_with(job.word), "they had ended before"


@AS_NOBODY
def test_killing_an_unprivileged_wrapper_stops_all_processes(job):
    test_killing_the_wrapper_stops_all_processes(job)


def test_killing_the_guard_stops_all_processes(job):
    os.kill(job.guard(), signal.SIGKILL)
    assert "GuardKilledError" in job.process.communicate(timeout=TIMEOUT)[1]
    assert job.process.returncode == 1
    assert not processes_with(job.word)


def test_lock_loss_stops_all_processes(job):
    began = time.monotonic()
    job.executive.send(b"x")
    assert "LostError" in job.process.communicate(timeout=TIMEOUT)[1]
    assert time.monotonic() - began > 0.4, "they have a moment to end"
    assert not processes_with(job.word)


@AS_NOBODY
def test_lock_loss_stops_all_processes_without_root(job):
    test_lock_loss_stops_all_processes(job)


def test_lock_loss_while_the_wrapper_is_paused(job):
    pause(job.process.pid)
    job.executive.send(b"x")
    ended(job)
    os.kill(job.process.pid, signal.SIGCONT)
    assert "LostError" in job.process.communicate(timeout=TIMEOUT)[1]


def test_lock_loss_while_the_guard_is_paused(job):
    os.kill(job.guard(), signal.SIGSTOP)
    job.executive.send(b"x")
    job.process.wait(TIMEOUT)
    assert not processes_with(job.word)


def test_signal_stops_the_command_and_its_children(job):
    job.process.terminate()
    assert job.process.wait(TIMEOUT) == 128 + signal.SIGTERM
    assert not processes_with(job.word)


def run(*argv, **options):
    job = Job(*argv, **options)
    output, _ = job.process.communicate(timeout=TIMEOUT)
    return job.process.returncode, output


def test_background_processes_may_finish():
    assert run(*shell("(sleep 0.3; echo late) & echo here; exit 3")) == (3, "here\nlate\n")


def test_end_of_a_command_leaves_other_tests_processes_paused():
    """This checks tests.harness.process_group, which matters where pytest runs without job control."""
    with subprocess.Popen(["sleep", "60"]) as paused:
        try:
            pause(paused.pid)
            run("/bin/true")
            assert is_paused(paused.pid)
        finally:
            paused.kill()


def test_stdin_environment_and_directory_are_inherited(monkeypatch, tmp_path):
    monkeypatch.setenv("WORD", "from here")
    (tmp_path / "input").write_text("and there\n")
    with open(tmp_path / "input") as file:
        assert run(*shell('echo "$WORD"; cat; pwd'), stdin=file)[1] == f"from here\nand there\n{ROOT}\n"


def test_arguments_are_passed_unchanged():
    argv = ["", "a b", "\udcff\n", "'"]
    _, output = run("/usr/bin/printf", "[%s]", *argv, errors="surrogateescape")
    assert output == "".join(f"[{each}]" for each in argv)


def test_ignored_signals_stay_ignored():
    """This is what nohup relies on."""
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        assert run(*shell("kill -HUP $$; echo alive")) == (0, "alive\n")
    finally:
        signal.signal(signal.SIGHUP, before)


def test_command_controls_the_terminal():
    """The command reads the terminal's input, Ctrl-Z suspends it with the shell's job, and Ctrl-C stops it.
    """
    read, write = socket.socketpair()
    holder = f"{shlex.quote(sys.executable)} -m tests.unit.tools.lock_holder {read.fileno()}"
    pid, terminal = pty.fork()
    if not pid:
        os.chdir(ROOT)
        os.set_inheritable(read.fileno(), True)
        os.execv("/bin/bash", ["bash", "--norc", "--noediting", "-i"])
    seen = b""

    def see(text):
        nonlocal seen
        while text not in seen:
            seen += os.read(terminal, 4096)
        seen = seen.partition(text)[2]

    def say(text):
        os.write(terminal, text.encode())

    script = 'trap "echo int-errupted; exit 4" INT; while read a; do echo got-$a-$$-; done'
    say(f"PS1=; {holder} sh -c '{script}'\n")
    say("one\n")
    see(b"got-one-")
    while b"-" not in seen:
        seen += os.read(terminal, 4096)
    state = Path("/proc", seen.partition(b"-")[0].decode(), "status")
    say("\x1a")
    see(b"Stopped")
    wait_until(lambda: "(stopped)" in state.read_text(), 20, "the command reads no more")
    say("fg\n")
    say("two\n")
    see(b"got-two")
    say("\x03")
    see(b"int-errupted")
    say("echo status-$?\n")
    see(b"status-4")
    say("exit\n")
    os.waitpid(pid, 0)
    os.close(terminal)
    read.close()
    write.close()


def test_signal_that_arrives_while_the_command_starts_ends_it_and_frees_the_lock():
    job = Job("/bin/sleep", "60", env={**os.environ, "SIGNAL_BEFORE_START": str(int(signal.SIGTERM))})
    job.process.communicate(timeout=TIMEOUT)
    assert job.process.returncode == 128 + signal.SIGTERM
    wait_until(job.lock_is_free, TIMEOUT, "the lock is free")


def test_exit_status_survives_a_signal_that_the_guard_has_not_read():
    """Ctrl-C reaches the command directly, so the guard may be exiting when the wrapper forwards it."""
    executive, connection = socket.socketpair()
    lock = SimpleNamespace(lost=False, fileno=connection.fileno)
    command = Command(["/bin/true"], {}, lock)
    with executive, connection, command._channel:
        with command._guard_end as guard:
            guard.send(bytes([ReportKind.ENDED]) + b"4")
            command.signal(signal.SIGINT)
        assert not command._receive_until_lost()
    assert command._status == 4
