"""How long a command waits while a step is stopping."""

from types import SimpleNamespace

import pytest

from aisexec_ipc.status.health import Health, RunningAction, ServiceHealth
from aisexec_tools.common.amf import deadline
from aisexec_tools.common.amf.admin_commands import COMMAND_TIMEOUT

STOP_TIME = 200


@pytest.mark.parametrize(
    ("timeout", "action", "gives_up_at"),
    [
        (COMMAND_TIMEOUT, "stop", STOP_TIME + 60),
        (COMMAND_TIMEOUT, "repeated check", STOP_TIME + 60),
        (COMMAND_TIMEOUT, "start", 60),
        (60.0, "stop", 60),
    ],
)
def test_only_the_default_timeout_waits_for_a_stop_and_none_for_its_retries(
    monkeypatch, timeout, action, gives_up_at
):
    now = 0

    def health():
        attempt = RunningAction("alpha", "unit", action, since=now - now % STOP_TIME)
        return SimpleNamespace(services=[ServiceHealth("db", Health.FAILED, actions=(attempt,))])

    monkeypatch.setattr(deadline, "time", SimpleNamespace(monotonic=lambda: now))
    until = deadline.Deadline(SimpleNamespace(health=health), timeout)
    while not until.has_passed() and now < 3 * STOP_TIME:
        now += 1
    assert now == pytest.approx(gives_up_at, abs=deadline.HEALTH_INTERVAL)


@pytest.mark.parametrize("timeout", [COMMAND_TIMEOUT, 60.0])
def test_waiting_command_names_a_slow_stop_once(monkeypatch, capsys, timeout):
    now = 0

    def health():
        stops = ("On alpha, its planned stop may take up to 15 min.",) if now > 30 else ()
        return SimpleNamespace(services=[ServiceHealth("db", Health.FAILED, slow_stops=stops)])

    monkeypatch.setattr(deadline, "time", SimpleNamespace(monotonic=lambda: now))
    until = deadline.Deadline(SimpleNamespace(health=health), timeout)
    while not until.has_passed():
        now += 1
    assert capsys.readouterr() == ("", "db: On alpha, its planned stop may take up to 15 min.\n")
