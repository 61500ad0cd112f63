"""Tests two servers with DRBD and PostgreSQL, while a client commits rows all the time.

The tests share one pair of guests. Each begins with a healthy cluster. The last removes the fence device.
"""

from __future__ import annotations

import contextlib
import re

import pytest

from tests.harness.wait import wait_until
from tests.vm.database import Database
from tests.vm.machine import TIMEOUT, Tail

PROMOTED = "role( Secondary -> Primary )"
SUSPENDED = "susp( 0 -> 1 )"
"""DRBD's messages that it has become the primary, and that it holds back all writes."""


@pytest.fixture(scope="module")
def servers(new_lab):
    with contextlib.closing(Database(new_lab(2))) as database:
        database.set_up()
        yield database


@pytest.fixture
def db(servers):
    servers.wait_healthy()
    servers.lab.power.fenced.clear()
    yield servers
    for guest in servers.lab.guests:
        assert not re.findall(".*(?:Traceback|Split-Brain|ordering cycle).*", guest.log())


def test_move(db):
    assert "(1 row)" in db.write_as_reader()
    db.active.run(f"aisctl service move db {db.standby} --timeout {TIMEOUT}")
    db.check_failover()
    assert "(2 rows)" in db.write_as_reader()
    assert db.lab.power.fenced == []


def test_reboot_of_the_active_node_stops_the_service_in_order(db):
    old, log = db.active, Tail(db.active)
    old.reboot()
    log.assert_order(
        "Stopped postgresql@",
        "EXT4-fs (drbd0): unmounting",
        "role( Primary -> Secondary )",
        "drbd r0: Terminating drbd_w_r0",
        "Corosync Cluster Engine exiting normally",
        "Stopping lab-network",
    )
    assert "Stopping corosync" in str(log).partition("Stopping postgresql@")[0]
    db.check_failover()
    db.wait_healthy()
    assert db.lab.power.fenced == []


def test_power_cut_of_the_active_node(db):
    db.client.wait_for_writes(db.active.name)
    db.active.cut_power()
    db.check_failover()
    assert set(db.lab.power.fenced) == {db.standby.name}


def test_cut_cable_when_the_active_node_keeps_its_clients_but_cannot_fence(db):
    """Without DRBD's handler, the active node would acknowledge writes alone until it is fenced."""
    old, new, log = db.active, db.standby, Tail(db.active)
    old.cut_cable(link=1)
    new.cut_cable(link=0)
    wait_until(lambda: not old.is_on, TIMEOUT, f"{old} is fenced")
    log.assert_order(SUSPENDED, "fenced by")
    old.plug_in(link=1)
    new.plug_in(link=0)
    db.check_failover()
    assert set(db.lab.power.fenced) == {old.name}


def test_failure_of_replication_alone_fences_the_standby(db):
    log = Tail(db.standby)
    db.standby.run(
        "nft 'add table ip lab; add chain ip lab in { type filter hook input priority 0; };"
        " add rule ip lab in tcp dport 7788 drop; add rule ip lab in tcp sport 7788 drop'"
    )
    wait_until(lambda: not db.standby.is_on, TIMEOUT, f"{db.standby} is fenced")
    assert "A processor failed" not in str(log)
    db.check()
    assert set(db.lab.power.fenced) == {db.standby.name}


def test_watchdog_resets_an_isolated_node_that_cannot_release_the_disk(db):
    db.use_self_fencing()
    old, old_log, new_log = db.active, Tail(db.active), Tail(db.standby)
    old.run("sleep 3600 </dev/drbd0 &")  # DRBD refuses to demote a device that is open.
    old.reset_by(old.cut_cable)
    db.check_failover()
    assert old_log.time_of("qemu reports RESET") < new_log.time_of(PROMOTED)
