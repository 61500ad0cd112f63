"""Tests of the runtime drop-ins, in a directory of their own and without systemd."""

import os

import pytest

from aisexec_guard.core.events import Exited
from aisexec_guard.core.host_needs import NEEDS_ENGINE, NEEDS_LIBVIRT
from aisexec_guard.core.unit_names import mount_unit
from aisexec_guard.kernel import drop_ins
from aisexec_guard.kernel.drop_ins import HOST_FAMILIES, RELOAD, SHOW_TARGET, TARGET, UNIT_VARIABLE, DropIns
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.protocol import Lease, Ran, Run, Start, Started
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, soon

pytestmark = pytest.mark.tier("test")

WITH_TARGET = "ActiveState=active\nBefore=shutdown.target corosync.service"


class Units:
    def __init__(self, directory):
        self.directory, self.reloads, self.lines, self.loop = directory, [], [], Loop()
        self.drop_ins = DropIns(
            self.loop, lambda *reload: self.reloads.append(reload), self.lines.append, lambda: None, directory
        )

    def files(self):
        found = (path for path in self.directory.glob("*.d/*") if path.parent.stem not in HOST_FAMILIES)
        return {path.parent.stem: path.read_text().splitlines()[1:] for path in found}

    def host_units(self):
        families = [family for family in HOST_FAMILIES if list(self.directory.glob(f"{family}.d/*"))]
        return {*self.files()[TARGET][1].removeprefix("After=").split(), *families}

    def answer(self, argv, output="", status=0):
        self.loop.run_once()
        effect, emit = self.reloads.pop()
        assert effect.argv == argv
        emit(Exited(effect.resource, status, output))

    def passes_after_one_reload(self, units, status=0):
        for component, unit in units.items():
            self.drop_ins.set(component, unit)
        self.loop.run_once()
        assert self.drop_ins.is_pending
        effect, emit = self.reloads.pop()
        emit(Exited(effect.resource, status))
        return not (self.reloads or self.drop_ins.is_pending)


@pytest.fixture
def units(tmp_path, monkeypatch):
    monkeypatch.setenv(UNIT_VARIABLE, "corosync.service")
    return Units(tmp_path)


def test_drop_in_is_loaded_before_the_start_and_unloaded_before_the_stop(units):
    assert units.passes_after_one_reload({"db": "db.service", "web": "web.socket"})
    assert units.files() == {
        "db.service": ["[Unit]", "Before=corosync.service", "[Service]", "Restart=no"],
        "web.socket": ["[Unit]", "Before=corosync.service"],
    }
    assert units.passes_after_one_reload({"db": "", "web": ""})
    assert not list(units.directory.iterdir())


def test_later_changes_do_not_delay_a_unit_whose_drop_in_has_been_read(units):
    units.drop_ins.set("db", "db.service")
    units.loop.run_once()
    units.drop_ins.set("web", "web.service")
    assert units.drop_ins.is_pending_for("db")
    effect, emit = units.reloads.pop()
    emit(Exited(effect.resource, 0))
    assert not units.drop_ins.is_pending_for("db")
    assert units.drop_ins.is_pending_for("web")


@pytest.fixture
def upgraded(units):
    units.drop_ins.refresh()
    units.answer(SHOW_TARGET)
    assert units.passes_after_one_reload({"db": "db.service"})
    before, resumed = units.files(), Units(units.directory)
    resumed.drop_ins.resume(units.drop_ins.snapshot())
    assert (resumed.files(), resumed.reloads) == (before, []), "the check of an upgrade must not act"
    resumed.answer(SHOW_TARGET, WITH_TARGET)
    resumed.answer(RELOAD)
    return resumed


def test_upgraded_guard_orders_everything_before_the_target(upgraded):
    assert upgraded.passes_after_one_reload({"disk": "srv.mount"})
    files = upgraded.files()
    assert "iscsid.service" in files.pop(TARGET)[1]
    assert [lines[1] for lines in files.values()] == [f"Before={TARGET}"] * 2
    upgraded.drop_ins.reset()
    assert [*upgraded.files()] == [TARGET]


def test_restart_of_the_daemon_needs_no_reload(upgraded):
    upgraded.drop_ins.refresh()
    upgraded.answer(SHOW_TARGET, WITH_TARGET)
    assert not upgraded.drop_ins.is_pending


@pytest.mark.parametrize("shown", ["ActiveState=active\nBefore=", WITH_TARGET.replace("=act", "=inact"), ""])
def test_without_the_target_everything_is_ordered_before_the_daemon(upgraded, shown):
    upgraded.drop_ins.refresh()
    upgraded.answer(SHOW_TARGET, shown)
    upgraded.answer(RELOAD)
    assert upgraded.files().keys() == {"corosync.service", "db.service"}
    assert "Before=corosync.service" in upgraded.files()["db.service"]


@pytest.mark.parametrize("status", [0, 1])
def test_start_of_a_daemon_without_the_target_waits_for_no_engine(units, status):
    units.drop_ins.refresh()
    units.answer(SHOW_TARGET, status=status)
    assert [path.parent.stem for path in units.directory.glob("*.d/*")] == ["corosync.service"]
    assert set(units.files()["corosync.service"][1].removeprefix("After=").split()) == {
        "blk-availability.service", "drbd.service", "iscsi.service", "iscsid.service", "lvm2-monitor.service",
        "multipathd.service", "open-iscsi.service", "rbdmap.service", "resource-agents-deps.target",
        "aisexec-gateway.service",
    }  # fmt: skip


def test_failed_query_keeps_the_target_also_after_an_upgrade(upgraded):
    before, resumed = upgraded.files(), Units(upgraded.directory)
    upgraded.drop_ins.refresh()
    resumed.drop_ins.resume(upgraded.drop_ins.snapshot())
    for units in (upgraded, resumed):
        units.answer(SHOW_TARGET, status=1)
        assert units.files() == before


def test_failed_query_is_repeated(units, monkeypatch):
    monkeypatch.setattr(drop_ins, "RETRY_DELAY", 0.0)
    units.drop_ins.refresh()
    units.answer(SHOW_TARGET, status=1)
    units.answer(SHOW_TARGET, WITH_TARGET)
    assert [*units.files()] == [TARGET]


def test_new_guard_leaves_only_the_storage_order(units):
    units.drop_ins.set("disk", mount_unit("/srv/my-db"))
    assert [*units.files()] == ["srv-my\\x2ddb.mount"]
    new = Units(units.directory)
    new.drop_ins.refresh()
    new.answer(SHOW_TARGET)
    new.drop_ins.reset()
    assert [*units.files()] == ["corosync.service"]
    assert "drbd.service" in units.files()["corosync.service"][1]
    assert (mount_unit("/"), mount_unit("/.a b/")) == ("-.mount", "\\x2ea\\x20b.mount")


def test_daemon_without_the_target_stops_before_the_gateway(units):
    units.drop_ins.refresh()
    units.answer(SHOW_TARGET)
    assert "aisexec-gateway.service" in units.files()["corosync.service"][1]


ENGINES = {"docker.service", "containerd.service", "libpod-.scope"}
LIBVIRT = {"libvirtd.service", "libvirt-guests.service", "virt-guest-shutdown.target"}


@pytest.mark.parametrize(("need", "ordered"), [(NEEDS_ENGINE, ENGINES), (NEEDS_LIBVIRT, LIBVIRT)])
def test_engines_and_libvirt_are_ordered_only_once_a_step_needs_them(upgraded, need, ordered):
    assert upgraded.host_units().isdisjoint(ENGINES | LIBVIRT)
    upgraded.drop_ins.keep("web", [need])
    assert upgraded.host_units() & (ENGINES | LIBVIRT) == ordered


def test_steps_wait_for_the_one_reload_that_their_need_costs(upgraded):
    drop_ins = upgraded.drop_ins
    drop_ins.keep("first", [NEEDS_ENGINE])
    upgraded.loop.run_once()
    drop_ins.keep("second", [NEEDS_ENGINE])
    assert [*filter(drop_ins.is_pending_for, ("first", "second", "db"))] == ["first", "second"]
    effect, emit = upgraded.reloads.pop()
    emit(Exited(effect.resource, 0))
    drop_ins.keep("third", [NEEDS_ENGINE])
    assert not drop_ins.is_pending
    drop_ins.set("db", "")
    assert not drop_ins.is_pending_for("third")


def test_upgrade_keeps_the_needs(upgraded):
    upgraded.drop_ins.keep("web", [NEEDS_ENGINE])
    upgraded.answer(RELOAD)
    resumed = Units(upgraded.directory)
    resumed.drop_ins.resume(upgraded.drop_ins.snapshot())
    resumed.answer(SHOW_TARGET, WITH_TARGET)
    assert resumed.host_units() > ENGINES
    assert not resumed.drop_ins.is_pending


def test_needs_that_follow_a_snapshot_of_2_1_0_are_ordered(units):
    units.drop_ins.resume({"units": {}, "is_stale": False})
    units.drop_ins.keep("guest", [NEEDS_LIBVIRT])
    units.answer(SHOW_TARGET, WITH_TARGET)
    units.answer(RELOAD)
    assert units.host_units() & (ENGINES | LIBVIRT) == LIBVIRT


def test_engines_and_podmans_scopes_stay_ordered_before_the_target(upgraded):
    upgraded.drop_ins.keep("web", [NEEDS_ENGINE])
    upgraded.drop_ins.reset()
    assert upgraded.host_units() > ENGINES
    (scopes,) = upgraded.directory.glob("libpod-.scope.d/*")
    assert scopes.read_text().splitlines()[1:] == ["[Unit]", f"Before={TARGET}"]


@pytest.mark.parametrize(("unit", "entry"), [("docker.service",) * 2, ("drbd@r0.service", "drbd@.service")])
def test_unit_of_a_step_is_left_out_until_a_search_after_its_release(upgraded, unit, entry):
    upgraded.drop_ins.keep("web", [NEEDS_ENGINE])
    everything = upgraded.host_units()
    assert upgraded.passes_after_one_reload({"engine": unit})
    upgraded.drop_ins.leave_out([])
    assert not upgraded.drop_ins.is_pending
    assert everything - upgraded.host_units() == {entry}
    assert upgraded.passes_after_one_reload({"engine": ""})
    assert everything - upgraded.host_units() == {entry}
    upgraded.drop_ins.leave_out([])
    upgraded.answer(RELOAD)
    assert upgraded.host_units() == everything


def test_upgrade_keeps_a_unit_left_out(upgraded):
    upgraded.drop_ins.keep("guest", [NEEDS_LIBVIRT])
    upgraded.drop_ins.leave_out(["libvirtd.service"])
    upgraded.answer(RELOAD)
    resumed = Units(upgraded.directory)
    resumed.drop_ins.resume(upgraded.drop_ins.snapshot())
    resumed.answer(SHOW_TARGET, WITH_TARGET)
    assert "libvirtd.service" not in resumed.host_units()
    assert not resumed.drop_ins.is_pending


def test_failed_reloads_block_nothing_and_are_logged_once(units):
    assert units.passes_after_one_reload({"db": "db.service"}, status=1)
    assert units.passes_after_one_reload({"db": ""}, status=1)
    assert len(units.lines) == 1


def test_nothing_is_written_outside_a_unit(tmp_path, monkeypatch):
    monkeypatch.delenv(UNIT_VARIABLE, raising=False)
    units = Units(tmp_path)
    units.drop_ins.refresh()
    units.drop_ins.reset()
    units.drop_ins.set("db", "db.service")
    units.drop_ins.keep("db", [NEEDS_ENGINE])
    assert not units.drop_ins.is_pending
    assert (units.files(), units.reloads) == ({}, [])


def guard_with_systemctl(tmp_path, monkeypatch, script):
    (tmp_path / "systemctl").write_text(script)
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv(UNIT_VARIABLE, "corosync.service")
    own_run = 'mount -t tmpfs none /run && mkdir -p /run/systemd/system && exec "$@"'
    enter = ("unshare", "--mount", "sh", "-c", own_run, "sh")
    return GuardClient(f"reload-{os.getpid()}", tmp_path / "record", enter)


@pytest.mark.tier("ci")
@pytest.mark.needs("mounts")
def test_program_starts_only_after_systemd_has_read_the_order_that_it_needs(tmp_path, monkeypatch):
    read = tmp_path / "read"
    reload = f"order=$(cat /run/systemd/system/{TARGET}.d/*); sleep 0.5; echo $order >{read}"
    script = f"#!/bin/sh\nif [ $1 = daemon-reload ]; then {reload}; else echo '{WITH_TARGET}'; fi\n"
    guard = guard_with_systemctl(tmp_path, monkeypatch, script)
    try:
        wait_until(read.exists, TIMEOUT, "the guard reloads systemd")
        guard.call(Start, "web", ["sleep", "1000"], {}, ["true"], answer=Started)
        assert "docker.service" in read.read_text()
    finally:
        guard.close()


@pytest.mark.tier("ci")
@pytest.mark.needs("mounts")
def test_slow_reload_needs_no_lease(tmp_path, monkeypatch):
    """A new guard reloads systemd before its node has any work, and so before it has a lease."""
    reloading = tmp_path / "reloading"
    script = f"#!/bin/sh\n[ $1 = daemon-reload ] || exit 0\ntouch {reloading}\nexec sleep {TIMEOUT}\n"
    guard = guard_with_systemctl(tmp_path, monkeypatch, script)
    try:
        wait_until(reloading.exists, TIMEOUT, "the guard reloads systemd")
        guard.send(Lease(soon(-1)))
        for _ in range(2):  # A report that the lease has expired would come before the second answer.
            assert guard.call(Run, "probe", ["true"], {}, [], TIMEOUT, False, False, answer=Ran).status == 0
    finally:
        guard.close()


def test_template_orders_login_sessions_before_the_target(upgraded):
    template = upgraded.directory / "corosync-session@.target"
    assert f"Before={TARGET}" in template.read_text().splitlines()


def test_extended_start_timeout_waits_for_a_reload_and_ends_with_one(upgraded):
    plain = upgraded.files()
    upgraded.drop_ins.set_start_timeout("db", 3690.0)
    assert upgraded.files()["db.service"] == [*plain["db.service"], "TimeoutStartSec=3690"]
    assert not upgraded.drop_ins.is_pending
    upgraded.drop_ins.set_start_timeout("db", 0.0)
    upgraded.answer(RELOAD)
    assert upgraded.files() == plain


def test_stop_forgets_an_extended_start_timeout(upgraded):
    plain = upgraded.files()
    upgraded.drop_ins.set_start_timeout("db", 3690.0)
    assert upgraded.passes_after_one_reload({"db": ""})
    assert upgraded.passes_after_one_reload({"db": "db.service"})
    assert upgraded.files() == plain
