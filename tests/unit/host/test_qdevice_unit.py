"""The stop command of corosync-qdevice.service, against a model of systemd on a virtual clock."""

from __future__ import annotations

import signal
from math import inf

import pytest

from aisexec.exit_limits import DAEMON_ANSWER_TIMEOUT, DEVICE_TIMEOUT, ORPHAN_TIMEOUT
from aisexec.host import qdevice_unit
from aisexec.host.qdevice_unit import DAEMON, DEVICE

DAEMON_PID, DEVICE_PID = 100, 200
CLIENT = r"my\x2dclient.service"


class Machine(qdevice_unit.Host):
    """A machine whose daemon and device need `daemon` and `device` seconds to exit after a signal."""

    def __init__(self, job="stop", *, daemon=25.0, device=0.0, answers=True):
        self.time = 0.0
        self.jobs = {DEVICE: ("stop", "running", inf)}
        """The type, the state and the end of each unit's job."""
        if job:
            self.jobs[DAEMON] = job, "waiting", inf
        self.main_pid = DAEMON_PID
        self.signals = []
        self.is_reset = False
        self._needs = {DAEMON_PID: daemon, DEVICE_PID: device}
        self._exits_at = {}
        self._answers = answers

    def now(self):
        return self.time

    def sleep(self, seconds):
        self.time += seconds
        assert self.time < 1000

    def kill(self, pid, number):
        if self.time >= self._exits_at.get(pid, inf):
            return False
        if number not in (0, signal.SIGCONT):
            self.signals.append((pid, number, pytest.approx(self.time, abs=0.5)))
            self._exits_at[pid] = self.time + (0.0 if number == signal.SIGKILL else self._needs[pid])
        return True

    def systemctl(self, *arguments):
        if arguments[0] == "list-jobs":
            jobs = ((unit, job) for unit, job in self.jobs.items() if self.time < job[2])
            return "".join(f"7 {unit} {kind} {state}\n" for unit, (kind, state, _) in jobs)
        if arguments[0] == "reset-failed":
            self.is_reset = not self.kill(DEVICE_PID, 0)
            return ""
        return {
            "--property=Before": f'{DEVICE} "my\\\\x2dclient.service" multi-user.target\n',
            "--property=MainPID": f"{self.main_pid}\n",
            "--property=ActiveState": "deactivating\n" if self._answers else "active\n",
        }[arguments[2]]

    def stop(self):
        qdevice_unit.stop(self, DEVICE_PID)
        return self.signals


@pytest.mark.parametrize(("job", "number"), [("stop", signal.SIGTERM), ("restart", signal.SIGRTMIN)])
def test_device_ends_after_the_daemon(job, number):
    machine = Machine(job, daemon=600.0)
    assert machine.stop() == [(DAEMON_PID, number, 0), (DEVICE_PID, signal.SIGTERM, 600)]
    assert machine.is_reset


@pytest.mark.parametrize("job", ["", "start", "reload"])
def test_device_ends_at_once_unless_the_daemon_stops(job):
    machine = Machine(job)
    assert machine.stop() == [(DEVICE_PID, signal.SIGTERM, 0)]
    assert not machine.is_reset


def test_daemon_that_has_crashed_gets_no_signal():
    machine = Machine("restart")
    machine.main_pid = 0
    assert machine.stop() == [(DEVICE_PID, signal.SIGTERM, 0)]


@pytest.mark.parametrize(("unit", "waits"), [(CLIENT, 60), ("unrelated.service", 0)])
def test_daemon_stops_after_the_units_that_are_ordered_after_it(unit, waits):
    machine = Machine()
    machine.jobs[unit] = "stop", "running", 60.0
    assert machine.stop()[0] == (DAEMON_PID, signal.SIGTERM, waits)


def test_unit_between_the_daemon_and_the_device_causes_no_deadlock():
    machine = Machine()
    machine.jobs[CLIENT] = "stop", "waiting", inf
    assert machine.stop()[0] == (DAEMON_PID, signal.SIGTERM, 2)


def test_cancelled_stop_leaves_the_daemon_running():
    machine = Machine()
    machine.jobs |= {CLIENT: ("stop", "running", 60.0), DAEMON: ("stop", "waiting", 5.0)}
    assert machine.stop() == [(DEVICE_PID, signal.SIGTERM, 5)]


def test_daemon_that_hangs_is_left_to_systemd():
    assert Machine(daemon=inf, answers=False).stop()[1] == (DEVICE_PID, signal.SIGTERM, DAEMON_ANSWER_TIMEOUT)


@pytest.mark.parametrize(("job", "timeout"), [("", DEVICE_TIMEOUT), ("restart", ORPHAN_TIMEOUT)])
def test_device_that_hangs_is_killed(job, timeout):
    assert Machine(job, daemon=0.0, device=inf).stop()[-1] == (DEVICE_PID, signal.SIGKILL, timeout)
