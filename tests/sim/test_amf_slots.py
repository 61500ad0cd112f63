"""Tests the bound on the starts and monitors that a node runs at once."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.services.failover.amf.drivers import slots
from aisexec.services.failover.amf.drivers.serial_actions import SerialActions
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import Failover
from tests.harness.simulated import FAST

COUNT = 8


@pytest.fixture(autouse=True)
def two_slots(monkeypatch):
    monkeypatch.setattr(slots, "SLOTS_MAX", 2)


def services(lines):
    return "".join(f"service s{number} {{\n{lines.format(number)}\n}}\n" for number in range(COUNT))


def alone(lines):
    return Failover(services(lines), 1, settings=replace(FAST, token=3.0, consensus=3.6))


def slow_units(cluster, seconds):
    units = [cluster.node("alpha").guard.kernel.systemd.unit(f"u{number}") for number in range(COUNT)]
    for unit in units:
        unit.start_time = seconds
    cluster.start()
    assert cluster.wait(lambda: begun(units), 30)
    return units


def begun(units):
    return sum(unit.state != "inactive" for unit in units)


def are_active(cluster):
    return all(map(cluster.engine().table.actives, range(COUNT)))


def test_slow_starts_free_their_slots_after_a_second_and_get_their_whole_timeout():
    cluster = alone("unit = u{}.service\nstart = 3s")
    units = slow_units(cluster, 2.5)
    assert not cluster.wait(lambda: begun(units) > 2, 0.8)
    assert cluster.wait(lambda: begun(units) == 4, 0.4)
    assert cluster.wait(lambda: are_active(cluster), 5)


def test_finished_start_frees_its_slot_at_once():
    cluster = alone("unit = u{}.service")
    slow_units(cluster, 0.1)
    assert cluster.wait(lambda: are_active(cluster), 0.9)


def test_stop_needs_no_slot_and_cancels_a_queued_start():
    cluster = alone("unit = u{}.service")
    units = slow_units(cluster, 20)
    assert begun(units[:1])
    for name in ("s0", "s7"):
        cluster.order(Operation.LOCK, name)
    assert cluster.wait(lambda: not begun(units[:1]), 0.3)
    assert not cluster.wait(lambda: begun(units[7:]), 6)
    assert begun(units) == COUNT - 2


def test_expired_lease_cancels_the_queued_starts(monkeypatch):
    monkeypatch.setattr(slots, "SLOT_TIME", 10.0)
    cluster = Failover(services("unit = u{}.service\nnodes = alpha beta"))
    units = slow_units(cluster, 25)
    for name in ("beta", "gamma"):
        cluster.node(name).end("crash")
    assert not cluster.wait(lambda: begun(units[2:]), 12)
    assert [unit.state for unit in units[:2]] == ["failed", "failed"], "the guard has killed them"


def test_hung_checks_run_in_turns_and_a_stop_cancels_a_queued_one(monkeypatch):
    cluster = alone("unit = u{}.service\ncheck = /bin/check\nevery = 5s\ncheck_timeout = 60s")
    units, checks = slow_units(cluster, 0), []
    assert cluster.wait(lambda: are_active(cluster), 2)
    monkeypatch.setattr(Software, "_run", lambda self, process: checks.append(process.component[-2:]))
    assert cluster.wait(lambda: checks, 6)
    assert not cluster.wait(lambda: len(checks) > 2, 0.8)
    units[7].stop_time = 8
    cluster.order(Operation.LOCK, "s7")
    assert not cluster.wait(lambda: "s7" in checks, 5)
    assert len(set(checks)) == COUNT - 1


def test_first_probes_of_agents_take_slots(monkeypatch):
    probes, run = [], SerialActions.run

    def hang_in_probes(self, number, component, command, timeout):
        if command.argv[-1] == "monitor":
            probes.append(cluster.now)
        else:
            run(self, number, component, command, timeout)

    monkeypatch.setattr(SerialActions, "run", hang_in_probes)
    cluster = alone("agent = ocf:sim:replica number={}")
    cluster.start()
    assert cluster.wait(lambda: len(probes) == COUNT, 10)
    assert [round(began - probes[0]) for began in probes] == [0, 0, 1, 1, 2, 2, 3, 3]
