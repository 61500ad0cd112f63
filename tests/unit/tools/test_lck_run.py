"""All that a command has started ends with its lock, whoever dies; all else is as if it ran by itself."""

import os
import pty
import signal
import socket
import subprocess
import sys
import time
import uuid
from contextlib import suppress
from pathlib import Path

import pytest

from tests.harness.wait import wait_until
from tests.unit.guard.talk import PATIENCE, processes_with

ROOT = Path(__file__).parents[3]
NOBODY = 65534


class Job:
    """A command under a lock of ours."""

    def __init__(self, *argv, python=sys.executable, **options):
        self.executive, lock = socket.socketpair()
        self.executive.settimeout(PATIENCE)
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
        """The executive sees the connection closed."""
        self.executive.settimeout(0.001)
        with suppress(TimeoutError):
            return not self.executive.recv(1)
        return False


def shell(script):
    return ["/bin/sh", "-c", script]


@pytest.fixture
def user(request):
    """Options of Popen."""
    if not hasattr(request, "param"):
        return {}
    if os.geteuid() != 0:
        pytest.skip("needs root, to become somebody else")
    options = {"user": NOBODY, "group": NOBODY, "extra_groups": []}
    for python in (sys.executable, "/usr/bin/python3"):
        with suppress(OSError):
            program = [python, "-c", "import tools.lck_run"]
            if not subprocess.run(program, cwd=ROOT, capture_output=True, **options).returncode:
                return {**options, "python": python}
    pytest.skip("needs a Python of this version, and a checkout, that all may read")


@pytest.fixture
def job(user):
    """A script with children that have gone far: own sessions, no parent, nothing in their environment."""
    word = str(uuid.uuid4())
    waits = f"sh -c 'trap \"\" TERM HUP; while :; do sleep 1000; done' {word}"
    job = Job(*shell(f"{waits} & setsid {waits} & (setsid env -i {waits} &) ; {waits}"), **user)
    job.word = word
    wait_until(lambda: len(processes_with(word)) >= 4, PATIENCE, "all run")
    yield job
    job.process.kill()
    job.process.communicate()
    job.executive.close()
    wait_until(lambda: not processes_with(word), PATIENCE, "all have ended")


def ended(job):
    wait_until(lambda: not processes_with(job.word), PATIENCE, "all have ended")


AS_NOBODY = pytest.mark.parametrize("user", ["nobody"], indirect=True)


def test_who_holds_the_lock_is_killed(job):
    job.process.kill()
    wait_until(job.lock_is_free, PATIENCE, "the lock is free")
    assert not processes_with(job.word), "they had ended before"


@AS_NOBODY
def test_who_holds_the_lock_is_killed_and_is_not_root(job):
    test_who_holds_the_lock_is_killed(job)


def test_its_guard_is_killed(job):
    os.kill(job.guard(), signal.SIGKILL)
    assert "GuardKilledError" in job.process.communicate(timeout=PATIENCE)[1]
    assert job.process.returncode == 1
    assert not processes_with(job.word)


def test_the_lock_is_lost(job):
    began = time.monotonic()
    job.executive.send(b"x")
    assert "LostError" in job.process.communicate(timeout=PATIENCE)[1]
    assert time.monotonic() - began > 0.4, "they have a moment to end"
    assert not processes_with(job.word)


@AS_NOBODY
def test_the_lock_is_lost_by_who_is_not_root(job):
    test_the_lock_is_lost(job)


def test_the_lock_is_lost_while_its_holder_stands_still(job):
    os.kill(job.process.pid, signal.SIGSTOP)
    job.executive.send(b"x")
    ended(job)


def test_the_lock_is_lost_while_the_guard_stands_still(job):
    os.kill(job.guard(), signal.SIGSTOP)
    job.executive.send(b"x")
    job.process.wait(PATIENCE)
    assert not processes_with(job.word)


def test_a_signal_ends_the_command_and_what_it_has_started(job):
    job.process.terminate()
    assert job.process.wait(PATIENCE) == 128 + signal.SIGTERM
    assert not processes_with(job.word)


def run(*argv, **options):
    job = Job(*argv, **options)
    output, _ = job.process.communicate(timeout=PATIENCE)
    return job.process.returncode, output


def test_what_is_left_in_the_background_may_finish():
    assert run(*shell("(sleep 0.3; echo late) & echo here; exit 3")) == (3, "here\nlate\n")


def test_standard_input_environment_and_directory_are_the_callers(monkeypatch, tmp_path):
    monkeypatch.setenv("WORD", "from here")
    (tmp_path / "input").write_text("and there\n")
    with open(tmp_path / "input") as file:
        assert run(*shell('echo "$WORD"; cat; pwd'), stdin=file)[1] == f"from here\nand there\n{ROOT}\n"


def test_arguments_arrive_as_they_are():
    argv = ["", "a b", "\udcff\n", "'"]
    _, output = run("/usr/bin/printf", "[%s]", *argv, errors="surrogateescape")
    assert output == "".join(f"[{each}]" for each in argv)


def test_ignored_signals_stay_ignored():
    """As with nohup."""
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        assert run(*shell("kill -HUP $$; echo alive")) == (0, "alive\n")
    finally:
        signal.signal(signal.SIGHUP, before)


def test_the_terminal_is_the_commands():
    """Its line is edited by it, Ctrl-Z stops it with its shell's job, Ctrl-C ends it."""
    read, write = socket.socketpair()
    holder = f"{sys.executable} -m tests.unit.tools.lock_holder {read.fileno()}"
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
