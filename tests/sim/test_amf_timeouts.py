"""The start timeout of a systemd unit, and what the message of a timeout says."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.services.failover.amf.drivers.systemd import UNLIMITED_TIMEOUT, parse_timeout
from aisexec_guard.core.unit_members import SHOW_START_TIMEOUT
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import Failover
from tests.harness.simulated import FAST


def alone(lines):
    return Failover(f"service web {{\n{lines}\n}}", 1, settings=replace(FAST, token=3.0, consensus=3.6))


def slow_unit(lines, own_timeout, query_delays=()):
    cluster = alone(f"unit = web.service\n{lines}")
    machine, delays = cluster.node("alpha").guard.kernel, iter(query_delays)
    find_usual = machine.find_program

    def find(process):
        usual = find_usual(process)
        delay = next(delays, 0) if tuple(process.argv[:-1]) == SHOW_START_TIMEOUT else 0
        return (lambda process: process.after(delay, lambda: usual(process))) if delay else usual

    machine.find_program = find
    unit = cluster.node("alpha").guard.kernel.systemd.unit("web.service")
    unit.start_time, unit.start_timeout = 45.0, own_timeout
    return cluster.start()


def note(cluster):
    return cluster.engine().table.units[0].note


@pytest.mark.parametrize(
    ("output", "seconds"),
    [
        ("1min 30s\n", 90), ("2h 500ms", 7200.5), ("1.500000s", 1.5), ("infinity\n", UNLIMITED_TIMEOUT),
        ("", 0), ("inactive", 0),
    ],
)  # fmt: skip
def test_time_spans_of_systemctl(output, seconds):
    assert parse_timeout(output) == seconds


@pytest.mark.parametrize("own_timeout", ["1min 30s", "infinity"])
def test_unit_gets_its_own_start_timeout(own_timeout):
    cluster = slow_unit("", own_timeout)
    assert cluster.wait(lambda: cluster.engine().table.actives(0), 55)
    assert "timed out" not in note(cluster)


@pytest.mark.parametrize("query_delays", [[60], [15, 15, 15]])
def test_unit_gets_its_own_start_timeout_from_a_slow_systemd(query_delays):
    cluster = slow_unit("", "1min 30s", query_delays)
    assert cluster.wait(lambda: cluster.engine().table.actives(0) or "timed out" in note(cluster), 90)
    assert "timed out" not in note(cluster)


@pytest.mark.parametrize(("lines", "own_timeout", "seconds"), [("start = 20s", "1min", 20), ("", "40s", 40)])
def test_unit_that_is_too_slow_names_the_timeout_that_applied(lines, own_timeout, seconds):
    cluster = slow_unit(lines, own_timeout)
    text = f"systemctl timed out: the start took more than {seconds} s ('start' in amf.conf)"
    assert cluster.wait(lambda: text in note(cluster), 150), note(cluster)


AGENT = "agent = ocf:sim:replica\n"


@pytest.mark.parametrize(
    ("lines", "hangs", "text"),
    [
        ("run = /bin/a\nprepare = /bin/b\nstart = 2s", "/bin/b", "prepare took more than 2 s ('start'"),
        ("run = /bin/a\nstop = /bin/b\nstop = 2s", "/bin/b", "the stop took more than 2 s ('stop'"),
        (
            "run = /bin/a\ncheck = /bin/b\ncheck_timeout = 2s\nstart = 3s", "/bin/b",
            "3 s ('start' in amf.conf): /bin/b timed out: the check took more than 2 s ('check_timeout'",
        ),
        (f"{AGENT}start = 2s", "start", "action start took more than 2 s ('start'"),
        (f"{AGENT}check_timeout = 2s", "monitor", "action monitor took more than 2 s ('check_timeout'"),
    ],
)  # fmt: skip
def test_timeout_names_the_action_the_time_and_the_key(monkeypatch, lines, hangs, text):
    find = Software._find
    monkeypatch.setattr(
        Software, "_find", lambda self, one: (lambda _: None) if one.argv[-1] == hangs else find(self, one)
    )
    cluster = alone(lines).start()
    assert cluster.wait(lambda: text in note(cluster), 30), note(cluster)


def test_timeout_in_the_output_of_a_command_is_left_as_it_is():
    env = alone("run = /bin/a").start().engine().local.runners[0].unit.env
    problem = "curl exited with status 28: Connection timed out"
    assert env.explain_timeout(problem, "the check", 5, "check_timeout", timed_out=False) == problem
