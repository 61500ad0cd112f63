"""Tests slow and broken units on two machines with systemd, whose fence agent only notes its calls."""

from __future__ import annotations

import shutil
import time
from contextlib import ExitStack

import pytest

from aisexec_tools.lab import Network
from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.harness.cluster import prefix
from tests.harness.shared.drop_in.shared_disk import see

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

NAMES = ("alpha", "beta")
DEFAULT_START = 30.0

CONFIGURATION = """\
totem {
    version: 2
    transport: udpu
    token: 10000
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
amf {
    fence: /usr/sbin/fence_note
}
nodelist {
NODES}
"""
NODE = "node {{\n nodeid: {0}\n name: {1}\n ring0_addr: {2}\n fence: plug={1}\n}}\n"

PROGRAMS = {
    "/usr/sbin/fence_note": "if grep -qE 'action=(off|reboot)'; then touch /run/has-fenced; exit 1; fi",
    "/usr/sbin/db": (
        "trap 'rm /run/serves; sleep $(cat /run/save-time); touch /run/saved; exit 0' TERM;"
        " touch /run/serves; while :; do sleep 0.2; done"
    ),
    "/usr/sbin/shop": "while sleep 1; test -e /run/serves; do :; done; exit 1",
    "/usr/sbin/deaf": "trap '' TERM; exec sleep infinity",
    "/usr/sbin/app": "[ ! -e /run/broken ] && exec sleep infinity",
    "/usr/sbin/late": "sleep 5; touch /run/$1.ready; exec sleep infinity",
}
LATE_UNITS = {
    "forking": "Type=forking\nExecStart=/bin/sh -c 'late forking &'",
    "oneshot": "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c 'late oneshot &'",
    "restarting": "Restart=always\nExecStart=/usr/sbin/late restarting",
}
"""Each of these units passes its check only some seconds after its start."""
UNITS = {
    "db": "ExecStart=/usr/sbin/db\nTimeoutStopSec=900\nSendSIGKILL=no",
    "app": "ExecStart=/usr/sbin/app\nRestart=on-failure",
    "shop": "ExecStart=/usr/sbin/shop",
    "hung": "ExecStart=/usr/sbin/deaf",
    "hasty": "ExecStart=/usr/sbin/deaf\nTimeoutStopSec=2",
    **LATE_UNITS,
}
CHECKS = {"db": "pgrep -x db", "app": "test ! -e /run/broken"}
CHECKS |= {name: f"test -e /run/{name}.ready" for name in LATE_UNITS}
SERVICES = "".join(
    f"service {name} {{\n unit = {name}.service\n check = {check}\n}}\n" for name, check in CHECKS.items()
)
SERVICES += """\
service shop {
    unit = shop.service
    with = db
}
service hung {
    unit = hung.service
    stop = 2s
}
service hasty {
    unit = hasty.service
}
service deaf {
    run = /usr/sbin/deaf
    stop = 2s
}
"""


def install(machine, package, configuration):
    machine.run("systemctl disable --now pacemaker; systemctl stop corosync")
    shutil.copy(package, machine.path("/root/aisexec.deb"))
    machine.run("apt-get install --yes --no-install-recommends /root/aisexec.deb", 300)
    machine.run("systemctl stop corosync; rm -rf /var/lib/corosync/*")
    for path, script in PROGRAMS.items():
        machine.path(path).write_text(f"#!/bin/sh\n{script}\n")
        machine.path(path).chmod(0o755)
    for name, lines in UNITS.items():
        machine.path(f"/etc/systemd/system/{name}.service").write_text(f"[Service]\n{lines}\n")
    machine.path("/etc/corosync/corosync.conf").write_text(configuration)
    machine.path("/etc/corosync/amf.conf").write_text(SERVICES)


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    if reason := debian.missing():
        pytest.skip(reason)
    package = package_for("12")
    directory = tmp_path_factory.mktemp("machines")
    with Network(prefix()) as network, ExitStack() as stack:
        hosts = {name: network.add_host(nodeid) for nodeid, name in enumerate(NAMES, 1)}
        nodes = (NODE.format(nodeid, name, hosts[name].address) for nodeid, name in enumerate(NAMES, 1))
        configuration = CONFIGURATION.replace("NODES", "".join(nodes))
        machines = {}
        for name, host in hosts.items():
            machine = machines[name] = debian.DebianMachine(name, host, directory / name, "12")
            stack.callback(machine.close)
            machine.boot()
            install(machine, package, configuration)
        for machine in machines.values():
            machine.run("systemctl daemon-reload; systemctl start corosync")
        see(machines["alpha"], "aisctl status")
        yield machines


def active_first(machines, unit):
    return sorted(NAMES, key=lambda name: machines[name].call(f"systemctl is-active {unit}")[0])


@pytest.mark.parametrize("service", LATE_UNITS)
def test_unit_that_lives_has_time_for_its_first_check(machines, service):
    history = machines["alpha"].run(f"aisctl service history {service}")
    assert history.count("start of step unit") == 1, history


@pytest.mark.parametrize(("seconds", "restarts_daemon"), [(70, False), (40, True)])
def test_slow_unit_moves_without_a_kill_or_a_fence(machines, seconds, restarts_daemon):
    """70 s also outlast the default timeout of the command."""
    source, target = active_first(machines, "db")
    machines[source].run(f"rm -f /run/saved; echo {seconds} >/run/save-time")
    if restarts_daemon:
        machines[target].run(f"aisctl service move db {target} --no-wait")
        see(machines[target], "aisctl status", "stopping")
        machines[source].run("systemctl restart corosync")
        see(machines[target], "systemctl is-active db")
    else:
        machines[target].run(f"aisctl service move db {target}", 2 * seconds)
    history = machines[target].run("aisctl service history db")
    assert machines[source].call("test -e /run/saved")[0] == 0, history
    see(machines[target], "aisctl status")
    assert active_first(machines, "db") == [target, source]
    assert all(machine.call("test -e /run/has-fenced")[0] for machine in machines.values())


@pytest.mark.parametrize("command", ["restart", "move"])
def test_follower_that_exits_without_its_database_neither_kills_nor_moves_it(machines, command):
    source, target = active_first(machines, "db")
    machines[source].run("rm -f /run/saved; echo 40 >/run/save-time")
    printed = machines[target].run(f"aisctl service {command} db 2>&1", 120)
    see(machines[target], "aisctl status")
    history = machines[target].run("aisctl service history")
    assert machines[source].call("test -e /run/saved")[0] == 0, history
    assert "needed a kill" not in printed
    assert "restarting it when db runs" in history
    expected = source if command == "restart" else target
    assert active_first(machines, "db")[0] == active_first(machines, "shop")[0] == expected, history


@pytest.mark.parametrize("service", ["hung", "hasty", "deaf"])
def test_stop_that_needs_a_kill_says_so(machines, service):
    """The daemon kills the first unit, systemd the second, and the guard the program."""
    for name in NAMES:
        printed = machines[name].run(f"aisctl service stop {service} 2>&1")
        assert printed.count("needed a kill") == 1, printed
        assert "needed a kill" not in machines[name].run(f"aisctl service start {service} 2>&1")
        see(machines[name], "aisctl status")
    assert machines["alpha"].run(f"aisctl service history {service}").count("needed a kill") >= len(NAMES)


def test_shutdown_outlasts_the_stop_timeout_of_the_daemons_unit(machines):
    source, target = active_first(machines, "db")
    limit = machines[source].run("systemctl show --value --property=TimeoutStopUSec corosync")
    assert limit.strip() == "1min 30s"
    machines[source].run("rm -f /run/saved; echo 100 >/run/save-time; systemctl stop corosync", 200)
    assert machines[source].call("test -e /run/saved")[0] == 0
    assert machines[source].run("systemctl show --value --property=Result corosync").strip() == "success"
    see(machines[target], "systemctl is-active db")
    machines[source].run("systemctl start corosync")
    see(machines[target], "aisctl status")
    assert all(machine.call("test -e /run/has-fenced")[0] for machine in machines.values())


def test_bad_deployment_fails_over_within_one_start_timeout(machines):
    source, target = active_first(machines, "app")
    began = time.monotonic()
    machines[source].run("touch /run/broken; aisctl service restart app --no-wait")
    see(machines[target], "systemctl is-active app")
    assert time.monotonic() - began < DEFAULT_START
    see(machines[target], "aisctl service history app", "has ended: exit-code")
