"""Tests that the guard sleeps while it waits. At real-time priority it would starve what it waits for."""

import os
import resource
import signal
import socket
import subprocess
from contextlib import closing, contextmanager
from unittest.mock import Mock

import pytest

from aisexec_guard.core.effects import ResolveMount
from aisexec_guard.core.events import Connected, Executed, Exited
from aisexec_guard.kernel.child import STATUS
from aisexec_guard.kernel.executives import Executives
from aisexec_guard.kernel.jobs import Job, Jobs
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.mounts import PROMPT_CHANGES_MAX, Mounts
from aisexec_guard.kernel.output import Output
from aisexec_guard.kernel.watches import Watches
from aisexec_guard.protocol import SOCKET_SUFFIX, Ended, Watch

pytestmark = pytest.mark.tier("test")


class ManualLoop(Loop):
    """A loop whose timers run only on request."""

    def ready(self):
        return [fd for fd, _ in self._epoll.poll(0)]

    def run_ready(self):
        for fd in self.ready():
            self._readers[fd]()

    def run_all_timers(self):
        """Run the present timers, due or not, and return their number."""
        timers, self._timers = self._timers, []
        return len([timer.callback() for timer in timers if timer.callback])


def test_program_that_is_not_executed_yet_does_not_wake_the_guard():
    loop, events = ManualLoop(), []
    (errors, program), (statuses, shim) = os.pipe(), os.pipe()
    Job(loop, events.append, 1, 0, "", Output(loop, -1)).listen(errors, statuses)
    os.write(shim, STATUS.pack(100, 0))
    loop.run_ready()
    assert loop.ready() == []
    os.close(program)
    loop.run_ready()
    os.write(shim, STATUS.pack(100, 3))
    os.close(shim)
    while loop.ready():
        loop.run_ready()
    assert events == [Executed(1, ""), Exited(1, 3, "")]


def test_repeated_kills_of_stuck_leftovers_share_one_timer():
    loop = ManualLoop()
    jobs = Jobs(loop, Mock(), Mock(has_earlier_shims=True), "")
    jobs.adopt_leftovers(1)
    for _ in range(3):
        jobs.kill(1)
    assert [loop.run_all_timers() for _ in range(2)] == [1, 1]


def test_watch_keeps_one_timer_while_a_shim_is_slow_to_report():
    loop, reports = ManualLoop(), []
    watches = Watches(loop, reports.append, will_report=lambda pid: True)
    with subprocess.Popen(["sleep", "1000"]) as process:
        watches.add(Watch(1, "web", process.pid, 0))
        process.kill()
    loop.run_ready()
    assert [loop.run_all_timers() for _ in range(4)] == [1, 1, 1, 1]
    watches.on_reaped(process.pid, -signal.SIGKILL)
    assert reports == [Ended(1, -signal.SIGKILL, "")]


def test_short_lines_do_not_wake_the_guard_one_by_one():
    loop = ManualLoop()
    output, writer = Output.open(loop)
    with closing(output), open(writer, "wb", 0) as program:
        program.write(b"one\n")
        loop.run_ready()
        program.write(b"two\n")
        assert loop.ready() == []
        loop.run_all_timers()
        assert loop.ready() == [output.fd]
        assert output.text() == "one\ntwo"


@contextmanager
def no_free_descriptors():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_executive_that_cannot_be_accepted_yet_does_not_wake_the_guard(tmp_path, monkeypatch):
    loop, events = ManualLoop(), []
    executives = Executives(loop, tmp_path / "record.json", events.append)
    executives.listen()
    monkeypatch.chdir(tmp_path)
    with executives._listener, socket.socket(socket.AF_UNIX) as executive:
        executive.connect(f"record{SOCKET_SUFFIX}")
        with no_free_descriptors():
            loop.run_ready()
        assert loop.ready() == []
        loop.run_all_timers()
        loop.run_ready()
        assert list(map(type, events)) == [Connected]
        executives._channel.close()


def test_mount_is_answered_without_free_descriptors():
    events = []
    mounts = Mounts(ManualLoop(), events.append, {})
    assert mounts.table()
    with no_free_descriptors():
        mounts.resolve(ResolveMount(1, "none", ""))
    [answer] = events
    assert "cannot start a helper" in answer.problem
    assert "/" in [one.directory for one in answer.table]


def test_burst_of_mounts_is_reported_together_unless_the_guard_must_act(monkeypatch):
    monkeypatch.setattr("aisexec_guard.kernel.mounts.now", lambda: 1.0)
    loop, events = ManualLoop(), []
    mounts = Mounts(loop, events.append, {})
    for _ in range(100):
        mounts._on_change()
    assert len(events) == PROMPT_CHANGES_MAX
    mounts.report_change()
    assert len(events) == PROMPT_CHANGES_MAX + 1
    assert loop.run_all_timers() == 1
