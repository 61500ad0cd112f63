"""Single faults that an administrator tries on docs/operating/patroni.md, with the direct cable.

The tests share one cluster, and each leaves it healthy with all rows. With -rP, they print the times without
writes. A fixed sleep is the length of a fault, or the time in which a wrong reaction would have come.
"""

import re
import time
from contextlib import ExitStack, contextmanager
from random import Random

import pytest

from tests.drop_in.patroni import page_timeouts
from tests.drop_in.year import network_faults
from tests.drop_in.year.acts import FAILURE, NO_PAUSE, PLANNED
from tests.drop_in.year.cluster import running_cluster
from tests.drop_in.year.events import undisturbed
from tests.drop_in.year.forecast import record, single_fault
from tests.drop_in.year.network_faults import bulk_load, dead_port, pulled_cable
from tests.drop_in.year.patroni_recipe import CONFIG, members
from tests.drop_in.year.patroni_setups import TwoServers
from tests.drop_in.year.recipe import ask
from tests.drop_in.year.servers import PAIR, ROUTER
from tests.harness.pages import ROOT
from tests.harness.shared.drop_in.patroni_checks import (
    DETECTION,
    no_hang,
    outage,
    patroni_pid,
    patronictl,
    primaries,
    wait_for_primary,
    wait_for_text,
)

pytestmark = pytest.mark.timeout(1200)

LOOP_WAIT = page_timeouts()["loop_wait"]
ALERT = """alert = /bin/sh -c 'echo "$AISEXEC_EVENT $AISEXEC_TEXT" >>/root/alerts'\n"""

CLOCK = """\
import os, time
real_time = time.time
time.time = lambda: real_time() + os.stat("/opt/clock/offset").st_size
"""
"""Containers share their host's clock, so this sets only Patroni's: a second ahead for each byte."""

IDLE_CLIENTS = f"""\
import socket, sys, time
connections = [socket.create_connection((sys.argv[1], 8008)) for _ in range(5)]
time.sleep({2 * DETECTION})
"""

ALL_CONNECTIONS = """\
import psycopg2, time
connections = []
try:
    while True:
        connections.append(psycopg2.connect(dbname="postgres"))
except psycopg2.OperationalError as error:
    print(error, flush=True)
time.sleep(120)
"""

SILENT_PORT_MAX = 20


class RecipeWithClock(TwoServers):
    def prepare(self, machine):
        super().prepare(machine)
        machine.run("mkdir /opt/clock; touch /opt/clock/offset")
        machine.path("/opt/clock/sitecustomize.py").write_text(CLOCK)
        drop_in = machine.path("/etc/systemd/system/patroni.service.d/clock.conf")
        drop_in.write_text("[Service]\nEnvironment=PYTHONPATH=/opt/clock\n")
        machine.run("systemctl daemon-reload")


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    directory = tmp_path_factory.mktemp("patroni")
    with running_cluster(directory, RecipeWithClock(directory)) as cluster:
        cluster.start_database()
        cluster.apply("alpha", "amf.conf", cluster.installed("alpha", "amf.conf") + ALERT)
        cluster.wait_until_healthy()
        yield cluster


@pytest.fixture
def cluster(shared, tmp_path):
    try:
        yield shared
        for name in set(PAIR) - set(shared.servers.running()):
            shared.servers.switch_on(name)
        shared.wait_until_healthy()
    finally:
        for name in shared.servers.running():
            (tmp_path / f"{name}.txt").write_text(shared.servers[name].run("journalctl -o short-precise"))


@contextmanager
def primary_survives(cluster):
    name = cluster.primary
    before = cluster.postmaster(name)
    with no_hang(cluster, name):
        yield
    assert (cluster.primary, cluster.postmaster(name)) == (name, before)


@contextmanager
def missing_watchdog(cluster, name):
    """Let a node's Patroni require a watchdog that does not exist, and wait until the status says so."""
    file = cluster.servers[name].path(CONFIG)
    before = file.read_text()
    file.write_text(before + "watchdog: {mode: required, device: /dev/missing}\n")
    try:
        cluster.run(name, "systemctl reload patroni")
        wait_for_text(cluster, name, "aisctl status", "watchdog")
        yield
    finally:
        file.write_text(before)
        cluster.run(name, "systemctl reload patroni")


def test_power_loss_in_a_bulk_load_fails_over(cluster):
    with outage(cluster, "bulk load and power loss", FAILURE):
        network_faults.lose_power_in_a_bulk_load(cluster, Random(0))


def test_lag_above_the_default_limit_is_reported_until_the_limit_is_raised(cluster):
    primary = cluster.primary
    page = (ROOT / "docs/reference/older-releases.md").read_text()
    (raise_limit,) = re.findall(r"`patronictl (edit-config --set maximum_lag_on_failover=\d+)`", page)
    patronictl(cluster, "edit-config --set maximum_lag_on_failover=null --force")
    try:
        with bulk_load(cluster):
            wait_for_text(cluster, primary, "aisctl status", "maximum_lag_on_failover")
            assert not record(cluster, primary).promises_writes
    finally:
        patronictl(cluster, f"{raise_limit} --force")
    assert re.findall(r"maximum_lag.*", patronictl(cluster, "show-config"))[0] in cluster.recipe.block(
        "scope:"
    )


def test_link_check_is_added_without_a_restart(cluster):
    text = cluster.installed("alpha", "amf.conf")
    without, count = re.subn(r"node_check public \{[^}]*\}|node_checks = public", "", text)
    assert count == 2
    with undisturbed(cluster), outage(cluster, "new link check", NO_PAUSE):
        cluster.apply("alpha", "amf.conf", without)
        cluster.apply("alpha", "amf.conf", text)


def test_pulled_cable_of_the_primary_fails_over(cluster):
    with outage(cluster, "pulled cable of the primary", PLANNED):
        network_faults.pull_the_cable(cluster, Random(0))


def test_pulled_cable_of_the_standby_keeps_the_primary(cluster):
    name = cluster.replica
    with (
        primary_survives(cluster),
        outage(cluster, "pulled cable of the standby", PLANNED),
        ExitStack() as repair,
    ):
        with single_fault(cluster, name):
            repair.enter_context(pulled_cable(cluster, name))
            cluster.wait(lambda: not patroni_pid(cluster, name), "Patroni stops")
        assert not record(cluster, cluster.primary).promises_writes


def test_link_flap_restarts_nothing(cluster):
    for name in (cluster.primary, cluster.replica):
        with undisturbed(cluster), outage(cluster, "flap of 2 s", 2 + NO_PAUSE), pulled_cable(cluster, name):
            time.sleep(2)


def test_reboot_of_the_switch_keeps_the_primary(cluster):
    """Replication has timed out when the standby's port returns, so the standby could not be promoted."""
    primary, replica = cluster.primary, cluster.replica
    with primary_survives(cluster), outage(cluster, "25 s without the switch", 25 + NO_PAUSE):
        with pulled_cable(cluster, primary):
            with pulled_cable(cluster, replica):
                time.sleep(20)
            time.sleep(5)
        cluster.wait_for_write()


def test_reboots_of_the_standby_keep_the_primary_if_the_router_ignores_pings(cluster):
    """The primary's check `public` fails while the standby is off, and needs 20 passes afterwards."""
    primary, replica, servers = cluster.primary, cluster.replica, cluster.servers
    servers.network.unplug(ROUTER)
    try:
        for _ in range(5):
            with primary_survives(cluster), outage(cluster, "reboot of the standby", PLANNED):
                servers.shut_down(replica)
                wait_for_text(cluster, primary, "aisctl service why patroni", "node check public fails")
                servers.switch_on(replica)
                cluster.wait_until_healthy()
    finally:
        servers.network.plug_in(ROUTER)


def test_silent_port_of_the_primary_fails_over(cluster):
    replica = cluster.replica
    with outage(cluster, "silent port of the primary", SILENT_PORT_MAX), dead_port(cluster, cluster.primary):
        cluster.wait(lambda: replica in primaries(cluster), "the standby is promoted")
        cluster.wait_for_write()


def test_healthy_status_after_a_switchover_means_that_the_old_primary_can_take_over(cluster):
    old, new = cluster.primary, cluster.replica
    patronictl(cluster, f"switchover --candidate {new} --force")

    def is_healthy():
        status = cluster.status(new)
        db = next(service for service in status["services"] if service["name"] == "db")
        return db["active"] == [new] and status["state"] == "healthy"

    cluster.wait(is_healthy, "the status is healthy", poll=0.1)
    with outage(cluster, "standby after a switchover", PLANNED):
        cluster.aisctl(new, f"node standby {new}")
        wait_for_primary(cluster, old)
    cluster.aisctl(old, f"node unstandby {new}")


def test_primary_at_max_connections_can_hand_over(cluster):
    old, new = cluster.primary, cluster.replica
    holder = f"setsid runuser -u postgres -- python3 -c '{ALL_CONNECTIONS}' >/root/refusal 2>&1 &"
    cluster.run(old, f"cd /; {holder}")
    wait_for_text(cluster, old, "cat /root/refusal", "too many clients")
    check = "cd /; runuser -u postgres -- aisexec-pgcheck standby /srv/pg/data"
    wait_for_text(cluster, new, check, "cannot ask the primary")
    cluster.run(new, f"{check} http://127.0.0.1:8008")
    time.sleep(3 * LOOP_WAIT)
    assert cluster.status(old)["state"] == "healthy"
    cluster.aisctl(old, f"node standby {old}")
    wait_for_primary(cluster, new)
    cluster.aisctl(new, f"node unstandby {old}")


def test_standby_without_its_watchdog_is_not_offered(cluster):
    primary = cluster.primary
    with undisturbed(cluster), missing_watchdog(cluster, cluster.replica):
        assert not record(cluster, primary).promises_writes
        status, output = cluster.servers[primary].call(f"aisctl node standby {primary}")
        assert status
        assert "watchdog" in output


def test_primary_returns_with_its_cable_if_the_standby_cannot_be_promoted(cluster):
    primary = cluster.primary
    with missing_watchdog(cluster, cluster.replica):
        assert not record(cluster, primary).promises_writes
        with pulled_cable(cluster, primary):
            cluster.wait(lambda: not patroni_pid(cluster, primary), "Patroni stops")
            time.sleep(LOOP_WAIT)
            assert not primaries(cluster)
            assert cluster.status(primary)["state"] != "healthy"
        returned = time.time()
        cluster.wait_for_write()
        print(f"writes resumed {time.time() - returned:.1f} s after the cable's return")
        assert time.time() - returned < FAILURE
        assert primaries(cluster) == [primary]


def test_clock_steps_are_no_hang(cluster):
    """Each step but the first comes right after a turn of Patroni's loop, so the 503 lasts longest."""
    name = cluster.primary
    liveness = "curl -s -o /dev/null -w '%{http_code}' http://127.0.0.1:8008/liveness"
    answers = []
    with primary_survives(cluster), outage(cluster, "clock steps", NO_PAUSE):
        for _ in range(6):
            answers.append(cluster.run(name, f"truncate -s +60 /opt/clock/offset; {liveness}"))
            cluster.wait(lambda: cluster.servers[name].call(liveness)[1] == "200", "the loop turns", poll=0.2)
            time.sleep(LOOP_WAIT + 0.3)  # Without a calm turn, the 503 would hardly ever end.
    assert "503" in answers, "Patroni has not noticed the steps"


def test_idle_connections_are_no_hang(cluster):
    address = cluster.servers[cluster.primary].host.address
    with primary_survives(cluster), outage(cluster, "idle connections", NO_PAUSE):
        cluster.run(cluster.replica, f"python3 -c '{IDLE_CLIENTS}' {address}")


def test_slow_archiver_causes_no_false_alert(cluster):
    old, new = cluster.primary, cluster.replica
    machine = cluster.servers[old]
    command = "test ! -e /run/slow || sleep 10"
    patronictl(cluster, f"edit-config --pg archive_mode=on --pg 'archive_command={command}' --force")
    cluster.wait(lambda: members(machine)[old].get("Pending restart"), "a restart is pending")
    patronictl(cluster, f"restart shop {old} --force")
    cluster.wait_until_healthy()
    assert ask(machine, "show archive_mode") == "on"
    for name in PAIR:
        cluster.run(name, ": >/root/alerts")
    cluster.run(old, "touch /run/slow")
    with outage(cluster, "standby with a slow archiver", PLANNED), single_fault(cluster, old):
        cluster.aisctl(old, f"node standby {old}")
        wait_for_primary(cluster, new)
    cluster.wait(lambda: not patroni_pid(cluster, old), "Patroni stops")
    cluster.run(old, "rm /run/slow")
    cluster.aisctl(old, f"node unstandby {old}")
    cluster.wait_until_healthy()
    alerts = "".join(cluster.run(name, "cat /root/alerts") for name in PAIR)
    print(alerts)
    assert "claim to be the leader" not in alerts
