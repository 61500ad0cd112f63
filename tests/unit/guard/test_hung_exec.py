"""A process that hangs in exec(2) must not block the guard, which reads about it in /proc."""

import os
import shutil
import signal
import sys
from pathlib import Path

import pytest

from aisexec_guard.protocol import Clean, Lease, Run, Start, Started
from tests.harness.disk import made_disk
from tests.harness.sandbox import inner_pid, only_child
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, alive, soon
from tests.unit.guard.machine import Machine

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.needs("loop devices"),
    pytest.mark.skipif(
        not (shutil.which("bindfs") and os.path.exists("/dev/fuse")),
        reason="needs /dev/fuse and the package bindfs",
    ),
]

# exec(2) closes the file, and waits until the FUSE server has answered the flush.
PROGRAM = """\
import os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
file = open(sys.argv[1], "w")
signal.sigwait([signal.SIGUSR1])
os.execv("/bin/sleep", ["sleep", "1000"])
"""


@pytest.fixture
def machine(tmp_path):
    with made_disk(tmp_path) as disk:
        machine = Machine(tmp_path, disk)
        yield machine
        machine.close()


def start(guard, component, *argv):
    """Start a program, and return its pid."""
    assert guard.call(Start, component, argv, {}, [], answer=Started).problem == ""
    shims = Path(f"/proc/{guard.pid}/task/{guard.pid}/children").read_text().split()
    return only_child(int(shims[-1]))


def is_in_exec(pid):
    """Return True if exec(2) has begun to close the program's file, and has not loaded the new program yet.

    Most kernels flush after they have dropped the old program's code, and some block a reader of `wchan`
    there. Linux 7.3 flushes before that, when only the descriptor has gone.
    """
    size, _, _, code, *_ = map(int, Path(f"/proc/{pid}/statm").read_text().split())
    if size > 0 and code == 0:
        return True
    has_closed = set(os.listdir(f"/proc/{pid}/fd")) == {"0", "1", "2"}
    return has_closed and Path(f"/proc/{pid}/comm").read_text() != "sleep\n"


def test_other_programs_end_with_the_lease(machine):
    guard, source = machine.guard, machine.place.with_name("source")
    machine.path(source).mkdir()
    shell = machine.sleeper("sh", "-c", f"bindfs -f {source} {machine.place} & exec sleep 1000")
    server = only_child(shell.pid)
    wait_until(machine.mounted, TIMEOUT, "the file system is mounted")
    others = [start(guard, "first", "sleep", "1000")]
    hung = start(guard, "hung", os.path.realpath(sys.executable), "-c", PROGRAM, f"{machine.place}/file")
    others.append(start(guard, "last", "sleep", "1000"))
    waits_in = Path(f"/proc/{hung}/wchan").read_text
    wait_until(lambda: "sigtimedwait" in waits_in(), TIMEOUT, "the program has opened its file")
    # Not every kernel holds the lock of exec(2) during the flush, so a FIFO makes sure that a reader blocks.
    machine.call("mkfifo", source / "fifo")
    machine.call("mount", "--bind", source / "fifo", f"/proc/{inner_pid(hung)}/stat")
    os.kill(server, signal.SIGSTOP)
    try:
        os.kill(hung, signal.SIGUSR1)
        wait_until(lambda: is_in_exec(hung), TIMEOUT, "the program waits for the server")
        guard.send(Lease(soon(0)))
        wait_until(lambda: not any(map(alive, others)), TIMEOUT, "the other programs have ended")
    finally:
        os.kill(server, signal.SIGCONT)
    assert guard.expect(Clean).reason == "the lease expired"


def test_next_guard_does_not_wait_for_an_unkillable_check(machine):
    source = machine.place.with_name("source")
    machine.path(source).mkdir()
    shell = machine.sleeper("sh", "-c", f"bindfs -f {source} {machine.place} & exec sleep 1000")
    server = only_child(shell.pid)
    wait_until(machine.mounted, TIMEOUT, "the file system is mounted")
    argv = [os.path.realpath(sys.executable), "-c", PROGRAM, f"{machine.place}/file"]
    machine.guard.send(Run(1, "node_check=hung", argv, {}, ending=[], timeout=100, keeps=False, leased=False))
    wait_until(machine.path(source / "file").exists, TIMEOUT, "the check runs")
    hung = only_child(only_child(machine.guard.pid))
    waits_in = Path(f"/proc/{hung}/wchan").read_text
    wait_until(lambda: "sigtimedwait" in waits_in(), TIMEOUT, "the check has opened its file")
    os.kill(server, signal.SIGSTOP)
    try:
        os.kill(hung, signal.SIGUSR1)
        wait_until(lambda: is_in_exec(hung), TIMEOUT, "the check waits for the server")
        machine.guard.close()
        machine.guard = machine.start()  # this expects Clean
        assert alive(hung)
    finally:
        os.kill(server, signal.SIGCONT)
    wait_until(lambda: not alive(hung), TIMEOUT, "the check has died")
