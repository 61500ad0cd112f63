"""Tests of watching, starting and stopping systemd units, on a private D-Bus with a mock systemd."""

import os
import shutil
import signal
import uuid
from contextlib import contextmanager

import pytest

from aisexec_guard.kernel.bus import OPEN_CALLS_MAX
from aisexec_guard.protocol import Clean, Ended, Lease, Ran, Run, Stop, Stopped, Unwatch, Watched, WatchUnit
from tests.harness.systemd_bus import Bus, Systemd, Unit
from tests.harness.wait import wait_until
from tests.unit.guard.client import GuardClient, soon

WEB = "web.service"
SYSTEMCTL = """\
#!/bin/sh
echo "$@" >>{log}
echo {answer}
exit {status}
"""

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.skipif(shutil.which("dbus-daemon") is None, reason="needs package dbus"),
]


@pytest.fixture
def bus(tmp_path, monkeypatch):
    bus = Bus(tmp_path)
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", bus.address)
    yield bus
    bus.stop()


@pytest.fixture
def systemd(bus):
    systemd = Systemd(bus.address, Unit(WEB))
    yield systemd
    systemd.disconnect()


@pytest.fixture
def called(tmp_path, monkeypatch):
    """Install a mock systemctl, and return the file in which it logs its arguments."""
    log = tmp_path / "called"
    log.touch()
    (tmp_path / "bin").mkdir()
    program = tmp_path / "bin" / "systemctl"
    program.write_text(SYSTEMCTL.format(log=log, answer="by systemctl", status=0))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{program.parent}:{os.environ['PATH']}")
    return log


@pytest.fixture
def guard(bus, called, tmp_path):
    client = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json")
    yield client
    client.close()


def systemctl(guard, *words, timeout=30.0):
    return guard.call(Run, "unit", ["systemctl", *words], {}, [], timeout, answer=Ran)


def watch(guard, unit=WEB):
    """Watch a unit and wait for the confirmation."""
    assert guard.call(WatchUnit, "unit", unit, answer=Watched).problem == ""


def test_unit_failure_is_reported_at_once(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard, "web")
    systemd.set_state(WEB, "deactivating")
    systemd.set_state(WEB, "failed", result="signal")
    assert guard.expect(Ended).output == "has ended: signal"


def test_unit_that_is_already_inactive_is_reported(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard)
    guard.call(WatchUnit, "unit", "other.service", answer=Watched)
    assert guard.expect(Ended).output == "has ended"


def test_automatic_restart_is_reported_as_a_failure(guard, systemd):
    """With Restart= in the unit file, the executive must still be able to count the failures."""
    systemd.units[WEB].state = "active"
    watch(guard)
    systemd.set_state(WEB, "activating", result="exit-code")
    assert guard.expect(Ended).output == "has ended: exit-code"


def test_manual_restart_is_not_reported(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard)
    for state, job in ("deactivating", 7), ("inactive", 7), ("activating", 7), ("active", 0):
        systemd.set_state(WEB, state, job)
    systemd.set_state(WEB, "failed", result="timeout")
    assert guard.expect(Ended).output == "has ended: timeout"


def test_unwatched_unit_is_not_reported(guard, systemd):
    systemd.units[WEB].state = "active"
    systemd.units["other.service"] = Unit("other.service", "active")
    number = guard.request(WatchUnit, "unit", WEB)
    guard.expect(Watched)
    watch(guard, "other")
    guard.send(Unwatch(number))
    assert systemctl(guard, "is-active", "--quiet", WEB).status == 0
    systemd.set_state(WEB, "failed")
    systemd.set_state("other.service", "failed")
    assert guard.expect(Ended).number == number + 1


def test_systemctl_commands_over_dbus_report_their_results(guard, systemd, called):
    watch(guard, "other.service")  # makes the guard connect to systemd
    guard.expect(Ended)
    assert systemctl(guard, "is-active", "--quiet", "web").status == 3
    assert systemctl(guard, "start", "web")[1:4] == (0, False, "")
    assert systemctl(guard, "is-active", "--quiet", "web").status == 0
    assert systemctl(guard, "stop", WEB)[1:4] == (0, False, "")
    unit = systemd.units[WEB]
    unit.job_result, unit.starts_as, unit.result = "failed", "failed", "exit-code"
    why = "failed (exit-code); see journalctl -u web.service"
    assert systemctl(guard, "start", WEB)[1:4] == (1, False, why)
    assert systemctl(guard, "start", "none.service")[1:4] == (1, False, "Unit none.service not found.")
    unit.is_slow = True
    assert systemctl(guard, "start", WEB, timeout=0.1).timed_out
    assert not called.read_text()


def test_start_survives_a_reexec_of_systemd(guard, systemd, called):
    watch(guard, "other.service")
    guard.expect(Ended)
    systemd.units[WEB].is_slow = True
    number = guard.request(Run, "unit", ["systemctl", "start", WEB], {}, [], 30.0)
    wait_until(lambda: ("StartUnit", WEB, "replace") in systemd.calls, 20, "the call")
    systemd.disconnect()
    systemd.units[WEB].is_slow = False
    systemd.connect()
    assert guard.expect(Ran) == Ran(number, 0, False, "")
    assert not called.read_text()


def test_failure_while_systemd_was_unreachable_is_detected(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard)
    systemd.disconnect()
    systemd.units[WEB].state = "failed"
    systemd.connect()
    assert guard.expect(Ended).output == "has ended"


def test_stop_waits_until_systemd_has_answered_a_cancelled_start(guard, systemd, bus):
    """Until then systemd can show the unit as inactive, and still start it."""
    watch(guard, "other.service")
    guard.expect(Ended)
    systemd.units[WEB].is_slow = True
    bus.process.send_signal(signal.SIGSTOP)
    try:
        guard.request(Run, "unit", ["systemctl", "start", WEB], {}, [], 30.0)
        guard.request(Stop, "unit", 5.0)
        assert guard.call(Run, "other", ["true"], {}, [], 30.0, answer=Ran).status == 0
    finally:
        bus.process.send_signal(signal.SIGCONT)
    assert guard.expect(Stopped).problem == ""
    assert ("StartUnit", WEB, "replace") in systemd.calls


MANY = [f"many{number}.service" for number in range(160)]


@contextmanager
def backlog(guard, systemd, bus, verb):
    """Request a job for each of MANY, and run the body while the bus answers none of them."""
    systemd.units |= {name: Unit(name) for name in MANY}
    watch(guard, "other.service")
    guard.expect(Ended)
    systemd.calls.clear()
    bus.process.send_signal(signal.SIGSTOP)
    try:
        for name in MANY:
            guard.request(Run, name, ["systemctl", verb, name], {}, [], 30.0)
        flush(guard)
        yield
    finally:
        bus.process.send_signal(signal.SIGCONT)


def flush(guard):
    """Wait until the guard has executed the earlier requests."""
    assert guard.call(Run, "other", ["true"], {}, [], 30.0, False, False, answer=Ran).status == 0


@pytest.mark.parametrize("verb", ["start", "stop"])
def test_more_jobs_than_the_bus_allows_all_succeed(guard, systemd, bus, called, verb):
    with backlog(guard, systemd, bus, verb):
        assert not systemd.calls
    assert {guard.expect(Ran)[1:4] for _ in MANY} == {(0, False, "")}
    assert not called.read_text()


def test_stop_overtakes_queued_starts_and_cancels_that_of_its_unit(guard, systemd, bus):
    with backlog(guard, systemd, bus, "start"):
        guard.request(Run, MANY[-1], ["systemctl", "stop", MANY[-1]], {}, [], 30.0)
        assert guard.expect(Ran).status == -signal.SIGKILL
    assert {guard.expect(Ran).status for _ in MANY} == {0}
    assert systemd.calls[OPEN_CALLS_MAX] == ("StopUnit", MANY[-1], "replace")
    assert ("StartUnit", MANY[-1], "replace") not in systemd.calls


def test_expired_lease_cancels_queued_starts(guard, systemd, bus):
    with backlog(guard, systemd, bus, "start"):
        guard.send(Lease(soon(-1)))
        flush(guard)
    guard.expect(Clean)
    assert len(systemd.calls) == OPEN_CALLS_MAX


def test_replies_that_arrive_with_the_end_of_the_lease_release_no_queued_start(guard, systemd, bus):
    with backlog(guard, systemd, bus, "start"), guard.paused():
        bus.process.send_signal(signal.SIGCONT)
        wait_until(lambda: len(systemd.calls) == OPEN_CALLS_MAX, 20, "systemd has got the open calls")
        guard.send(Lease(soon(-1)))
    while isinstance(guard.expect(Clean | Ran), Ran):
        pass
    assert len(systemd.calls) == OPEN_CALLS_MAX


def test_guard_falls_back_to_systemctl_without_a_bus(guard, systemd, bus, called):
    systemd.units[WEB].state = "active"
    watch(guard)
    systemd.units[WEB].is_slow = True
    number = guard.request(Run, "unit", ["systemctl", "stop", WEB], {}, [], 30.0)
    wait_until(lambda: ("StopUnit", WEB, "replace") in systemd.calls, 20, "the call")
    bus.stop()
    reports = {guard.expect((Ran, Watched)), guard.expect((Ran, Watched))}
    assert Ran(number, 0, False, "by systemctl") in reports
    assert any(getattr(report, "problem", "") == "D-Bus closed the connection" for report in reports)
    assert called.read_text() == f"stop {WEB}\n"
    bus.start()
    systemd.connect()
    while problem := guard.expect(Watched).problem:  # the guard may have tried before the bus was back
        assert problem.startswith("cannot connect to D-Bus")
