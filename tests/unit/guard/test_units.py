"""Units of systemd: watched, started and ended over D-Bus; the bus and systemd are our own."""

import os
import shutil
import uuid

import pytest

from aisexec_guard.lines import encode
from aisexec_guard.protocol import Ended, Ran, Run, Stop, Stopped, Unwatch, Watched, WatchUnit
from tests.harness.systemd_bus import Bus, Systemd, Unit
from tests.harness.wait import wait_until
from tests.unit.guard.talk import Talk

WEB = "web.service"
SYSTEMCTL = """\
#!/bin/sh
echo "$@" >>{log}
echo {answer}
exit {status}
"""

pytestmark = pytest.mark.skipif(shutil.which("dbus-daemon") is None, reason="needs package dbus")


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
    systemd.go()


@pytest.fixture
def called(tmp_path, monkeypatch):
    """What systemctl was called for: it says that it is not systemd."""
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
    talk = Talk(f"test-{uuid.uuid4()}", tmp_path / "record.json")
    yield talk
    talk.close()


def systemctl(guard, *words, timeout=30.0):
    return guard.ask(Run, "unit", ["systemctl", *words], {}, [], timeout, answer=Ran)


def watch(guard, unit=WEB):
    """Once it is watched."""
    assert guard.ask(WatchUnit, "unit", unit, answer=Watched).problem == ""


def test_it_is_told_at_once_that_a_unit_has_ended(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard, "web")
    systemd.becomes(WEB, "deactivating")
    systemd.becomes(WEB, "failed", result="signal")
    assert guard.hear(Ended).output == "has ended: signal"


def test_one_that_is_down_already_has_ended(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard)
    guard.ask(WatchUnit, "unit", "other.service", answer=Watched)
    assert guard.hear(Ended).output == "has ended"


def test_one_that_systemd_starts_again_has_ended(guard, systemd):
    """Restart= in its file: whoever counts failures has to know."""
    systemd.units[WEB].state = "active"
    watch(guard)
    systemd.becomes(WEB, "activating", result="exit-code")
    assert guard.hear(Ended).output == "has ended: exit-code"


def test_one_that_somebody_restarts_has_not_ended(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard)
    for state, job in ("deactivating", 7), ("inactive", 7), ("activating", 7), ("active", 0):
        systemd.becomes(WEB, state, job)
    systemd.becomes(WEB, "failed", result="timeout")
    assert guard.hear(Ended).output == "has ended: timeout"


def test_nobody_is_told_of_one_that_is_not_watched_any_more(guard, systemd):
    systemd.units[WEB].state = "active"
    systemd.units["other.service"] = Unit("other.service", "active")
    number = guard.say(WatchUnit, "unit", WEB)
    guard.hear(Watched)
    watch(guard, "other")
    guard.tell(Unwatch(number))
    assert systemctl(guard, "is-active", "--quiet", WEB).status == 0
    systemd.becomes(WEB, "failed")
    systemd.becomes("other.service", "failed")
    assert guard.hear(Ended).number == number + 1


def test_jobs_say_what_became_of_them(guard, systemd, called):
    watch(guard, "other.service")  # from now on systemd is known
    guard.hear(Ended)
    assert systemctl(guard, "is-active", "--quiet", "web").status == 3
    assert systemctl(guard, "start", "web")[1:] == (0, False, "")
    assert systemctl(guard, "is-active", "--quiet", "web").status == 0
    assert systemctl(guard, "stop", WEB)[1:] == (0, False, "")
    unit = systemd.units[WEB]
    unit.job_result, unit.starts_as, unit.result = "failed", "failed", "exit-code"
    why = "failed (exit-code); journalctl -u web.service says more"
    assert systemctl(guard, "start", WEB)[1:] == (1, False, why)
    assert systemctl(guard, "start", "none.service")[1:] == (1, False, "Unit none.service not found.")
    unit.is_slow = True
    assert systemctl(guard, "start", WEB, timeout=0.1).timed_out
    assert not called.read_text()


def test_a_start_goes_on_while_systemd_is_executed_anew(guard, systemd, called):
    watch(guard, "other.service")
    guard.hear(Ended)
    systemd.units[WEB].is_slow = True
    number = guard.say(Run, "unit", ["systemctl", "start", WEB], {}, [], 30.0)
    wait_until(lambda: ("StartUnit", WEB, "replace") in systemd.heard, 20, "the call")
    systemd.go()
    systemd.units[WEB].is_slow = False
    systemd.come()
    assert guard.hear(Ran) == Ran(number, 0, False, "")
    assert not called.read_text()


def test_what_ended_while_systemd_was_away_is_found_out(guard, systemd):
    systemd.units[WEB].state = "active"
    watch(guard)
    systemd.go()
    systemd.units[WEB].state = "failed"
    systemd.come()
    assert guard.hear(Ended).output == "has ended"


def test_a_start_that_nobody_waits_for_any_more_does_not_last(guard, systemd):
    watch(guard, "other.service")
    guard.hear(Ended)
    systemd.units[WEB].is_slow = True
    start = Run(next(guard.numbers), "unit", ["systemctl", "start", WEB], {}, [], 30.0)
    guard.socket.sendall(encode(start) + encode(Stop(next(guard.numbers), "unit", 5.0)))  # before any answer
    assert guard.hear(Stopped).problem == ""
    wait_until(lambda: ("StopUnit", WEB, "replace") in systemd.heard, 20, "the call")


def test_without_a_bus_systemctl_is_asked(guard, systemd, bus, called):
    systemd.units[WEB].state = "active"
    watch(guard)
    systemd.units[WEB].is_slow = True
    number = guard.say(Run, "unit", ["systemctl", "stop", WEB], {}, [], 30.0)
    wait_until(lambda: ("StopUnit", WEB, "replace") in systemd.heard, 20, "the call")
    bus.stop()
    reports = {guard.hear((Ran, Watched)), guard.hear((Ran, Watched))}
    assert Ran(number, 0, False, "by systemctl") in reports
    assert any(getattr(report, "problem", "") == "the bus has ended" for report in reports)
    assert called.read_text() == f"stop {WEB}\n"
    bus.start()
    systemd.come()
    assert guard.hear(Watched).problem == ""
