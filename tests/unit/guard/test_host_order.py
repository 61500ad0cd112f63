"""The guard leaves out an order of the host's units that would close a cycle."""

from types import SimpleNamespace

import pytest

from aisexec_guard.core.events import Exited
from aisexec_guard.kernel import host_order
from aisexec_guard.kernel.drop_ins import AGENTS_TARGET, TARGET, host_unit
from aisexec_guard.kernel.host_order import (
    CHECK_INTERVAL,
    POLL_INTERVAL,
    SHOW_AGENTS_TARGET,
    START_AGENTS_TARGET,
    HostOrder,
)
from aisexec_guard.kernel.order_search import FAILURE_DELAY, SHOW

ORDERS = {
    "corosync.service": "shutdown.target multi-user.target",
    "docker.service": TARGET,
    "remote-fs.target": "libvirtd.service",
    "libvirtd.service": f"{AGENTS_TARGET} {TARGET}",
    TARGET: "corosync.service",
}
GFS2 = {"corosync.service": "dlm.service", "dlm.service": "mnt.mount", "mnt.mount": "remote-fs.target"}


class Systemd:
    def __init__(self):
        self.before, self.aliases = dict(ORDERS), {}
        self.target = "LoadState=not-found\nActiveState=inactive"
        self.commands, self.lines, self.left_out = [], [], set()
        self.now, self.reloads, self.status = 0.0, 0, 0
        loop = SimpleNamespace(call_later=lambda delay, action: setattr(self, "timer", action))
        self.drop_ins = SimpleNamespace(
            daemon="corosync.service", is_pending=False, leave_out=self.leave_out, unneeded=frozenset()
        )
        self.order = HostOrder(loop, self.run, self.drop_ins, self.lines.append)

    def leave_out(self, units):
        self.left_out = set(filter(host_unit, units))

    def show(self, unit):
        return f"Names={unit} {self.aliases.get(unit, '')}\nBefore={self.before.get(unit, '')}"

    def run(self, command, emit, output_max):
        self.commands.append(command.argv)
        shown = "\n\n".join(map(self.show, command.argv[len(SHOW) :]))
        output = self.target if command.argv == SHOW_AGENTS_TARGET else shown
        emit(Exited(command.resource, self.status, output))

    def after(self, seconds=POLL_INTERVAL):
        self.now += seconds
        self.commands = []
        self.timer()
        return self.left_out

    def after_reload(self, orders):
        self.before = ORDERS | orders
        self.reloads += 1
        return self.after()


@pytest.fixture
def systemd(monkeypatch):
    fake = Systemd()
    monkeypatch.setattr(host_order, "now", lambda: fake.now)
    monkeypatch.setattr(host_order, "_last_reload", lambda: fake.reloads)
    assert fake.after() == set()
    return fake


def test_quiet_host_is_rarely_searched(systemd):
    systemd.after()
    assert not systemd.commands
    systemd.after(CHECK_INTERVAL)
    assert systemd.commands


def test_cycle_is_left_out_and_reported_once_while_it_lasts(systemd):
    assert systemd.after_reload(GFS2) == {"libvirtd.service", AGENTS_TARGET}
    systemd.after(CHECK_INTERVAL)
    [warning] = systemd.lines
    assert "will stop libvirtd.service before" in warning
    assert "Add nofail to the options of mnt.mount," in warning
    assert systemd.after_reload(GFS2 | {"mnt.mount": ""}) == set()


def test_cycle_is_reported_only_once_a_step_needs_its_unit(systemd):
    systemd.drop_ins.unneeded = frozenset({"libvirtd.service"})
    assert systemd.after_reload(GFS2 | {"libvirtd.service": ""}) == {"libvirtd.service"}
    assert not systemd.lines
    systemd.drop_ins.unneeded = frozenset()
    systemd.after()
    [warning] = systemd.lines
    assert "will stop libvirtd.service before" in warning


def test_unneeded_unit_hides_no_needed_one_after_it(systemd):
    systemd.drop_ins.unneeded = frozenset({"libvirtd.service"})
    systemd.after_reload(GFS2 | {"libvirtd.service": "docker.service"})
    [warning] = systemd.lines
    assert "will stop docker.service before" in warning


def test_engine_after_the_boot_target_is_a_cycle(systemd):
    assert systemd.after_reload({"multi-user.target": "docker.service"}) == {"docker.service"}


def test_unit_is_left_out_under_all_its_names(systemd):
    systemd.aliases = {"open-iscsi.service": "iscsi.service"}
    left_out = systemd.after_reload({"corosync.service": "open-iscsi.service"})
    assert left_out == {"open-iscsi.service", "iscsi.service"}


def test_failed_search_changes_nothing_and_is_repeated(systemd):
    left_out = systemd.after_reload(GFS2)
    systemd.status = 1
    assert systemd.after_reload({}) == left_out
    systemd.status = 0
    assert systemd.after(FAILURE_DELAY) == set()


@pytest.mark.parametrize(
    ("load_state", "state", "is_started"),
    [("loaded", "inactive", True), ("loaded", "active", False), ("not-found", "inactive", False)],
)
def test_agents_target_is_started_once_it_is_installed(systemd, load_state, state, is_started):
    systemd.target = f"LoadState={load_state}\nActiveState={state}\nJob="
    systemd.after_reload({})
    assert (START_AGENTS_TARGET in systemd.commands) == is_started


def test_queued_start_of_the_agents_target_keeps_waiting_for_storage(systemd):
    systemd.target = "LoadState=loaded\nActiveState=inactive\nJob=112"
    systemd.after_reload({})
    assert START_AGENTS_TARGET not in systemd.commands
