"""Restarts and shutdowns by systemd do no harm to two servers with fencing."""

import time
from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.year.cluster import other
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import OUTLETS, PAIR, SPARE, Servers
from tests.failover import outlets
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.released import PREVIOUS
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

TIMEOUT = 60.0
TARGET = "corosync-services.target"

UNIT = f"""\
[Service]
ExecStartPre=/bin/sh -c "while [ -e /run/slow ]; do sleep 0.2; done; echo %H starts %N >>{OUTLETS}/jobs"
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c "[ %N != shop ] || sleep 1; echo %H stops %N >>{OUTLETS}/jobs"
"""
"""shop stops slowly, so that it would be the last if systemd stopped all units at once."""

SERVICES = """\
service db {
    unit = db.service
    run = /bin/sleep 100000
}
service shop {
    unit = shop.service
    with = db
    after = db
}
"""


class Pair:
    def __init__(self, servers, package):
        self.servers = servers
        self.jobs = servers.outlets.directory / "jobs"
        for name in PAIR:
            servers.install(name, package)
            for unit in ("db", "shop", "iscsid"):
                servers[name].path(f"/etc/systemd/system/{unit}.service").write_text(UNIT)
        init_cluster({name: servers[name] for name in PAIR}, edit=lambda old: with_fencing(old, outlets.NAME))
        for name in PAIR:
            servers[name].run("systemctl daemon-reload; systemctl start iscsid corosync")
        self.active = PAIR[0]
        self.wait_for("aisctl status")
        apply(self.machine, "amf.conf", SERVICES)
        self.wait_for(f"grep -q 'starts shop' {OUTLETS}/jobs; aisctl status")
        (self.active,) = (name for name in PAIR if f"{name} starts shop" in self.jobs.read_text())

    @property
    def machine(self):
        return self.servers[self.active]

    def wait_for(self, script):
        def succeeds():
            assert not self.servers.fenced
            return self.machine.call(script)[0] == 0

        evidence = "aisctl status || :; systemctl list-jobs; journalctl -n 60"
        wait_until(succeeds, TIMEOUT, lambda: f"{script}\n{self.machine.call(evidence)[1]}", poll=1.0)

    def replace_package(self, package):
        before = self.jobs.read_text()
        self.servers.install(self.active, package)
        self.wait_for("journalctl -u corosync | grep -q 'guard has upgraded itself'")
        self.wait_for(f"systemctl show --property=Before shop | grep -q {TARGET}; aisctl status")
        assert self.jobs.read_text() == before

    def check_restart_with(self, unit):
        """The unit's start lasts until the new daemon has joined, and so longer than any lease."""
        show_daemon = "systemctl show --value --property=InvocationID corosync"
        show_db = "systemctl show --property=MainPID db; pgrep -f '^/bin/sleep 100000'"
        daemon, db = self.machine.run(show_daemon).strip(), self.machine.run(show_db)
        self.machine.run(f"touch /run/slow; systemctl restart --no-block corosync.service {unit}")
        self.wait_for(f'[ "$({show_daemon})" != {daemon} ]; corosync-quorumtool -s | grep -q "Nodes: *2"')
        self.wait_for(f"systemctl is-active {unit} | grep -qx activating")
        self.machine.run("rm /run/slow")
        self.wait_for(f"systemctl is-active {unit}; aisctl status")
        assert self.machine.run(show_db) == db

    def check_shutdown(self):
        old, new = self.active, other(self.active)
        self.jobs.write_text("")
        self.servers.shut_down(old)
        self.active = new
        self.wait_for("systemctl is-active shop")
        jobs = self.jobs.read_text().splitlines()
        assert jobs[:2] == [f"{old} stops shop", f"{old} stops db"]
        jobs.remove(f"{old} stops iscsid")
        assert jobs[2:] == [f"{new} starts db", f"{new} starts shop"]
        assert not self.servers.is_outlet_off(old)


@pytest.fixture
def new_pair(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "nginx", undo)
        servers.cut_power(SPARE)
        yield lambda package=None: Pair(servers, package)


@pytest.mark.parametrize("is_upgraded", [False, True], ids=["installed", "upgraded"])
def test_restart_waits_for_no_unit_and_shutdown_keeps_the_order(new_pair, is_upgraded):
    pair = new_pair(released_package(PREVIOUS) if is_upgraded else None)
    if is_upgraded:
        pair.replace_package(None)
    assert pair.machine.call(f"systemctl stop {TARGET}")[0] != 0
    pair.check_restart_with("iscsid.service")
    pair.check_restart_with("shop.service")
    pair.check_shutdown()


def test_shutdown_keeps_the_order_after_a_downgrade(new_pair):
    pair = new_pair()
    pair.replace_package(released_package(PREVIOUS))
    pair.check_shutdown()


def test_reload_of_the_unit_fails_for_an_edited_file_and_stops_nothing(new_pair):
    pair = new_pair()
    jobs = pair.jobs.read_text()
    pair.machine.run("systemctl reload corosync; sed -i s/100000/200000/ /etc/corosync/amf.conf")
    assert pair.machine.call("systemctl reload corosync")[0] != 0
    pair.wait_for("journalctl -u corosync | grep -q 'corosync-cfgtool -R'")
    pair.wait_for("aisctl status | grep -q 'has not loaded the changes to /etc/corosync/amf.conf'")
    pair.machine.run("systemctl is-active corosync; aisctl status; pgrep -f '^/bin/sleep 100000'")
    assert pair.jobs.read_text() == jobs


def test_status_warns_while_run_is_too_full_for_a_reload(new_pair):
    pair = new_pair()
    pair.machine.run("mount -o remount,size=$(($(df -k --output=used /run | tail -1) + 8192))k /run")
    assert pair.machine.call("systemctl daemon-reload")[0] != 0
    pair.wait_for(f"aisctl status | grep '/run on {pair.active} is nearly full.*cannot reload'")
    pair.machine.run("mount -o remount,size=$(($(df -k --output=used /run | tail -1) + 22528))k /run")
    pair.wait_for("aisctl status >/root/status; ! grep 'nearly full' /root/status")
    pair.check_shutdown()


def test_guard_does_not_delay_a_shutdown_in_maintenance(new_pair):
    pair = new_pair()
    pair.machine.run("aisctl maintenance on")
    begun = time.monotonic()
    pair.servers.shut_down(pair.active)
    assert time.monotonic() - begun < 15
    assert f"{pair.active} stops db" in pair.jobs.read_text()
    assert not pair.servers.fenced
