"""Patroni in synchronous mode on two servers with a fence, where the cluster is only its store.

AISEXEC_PATRONI names another Patroni than Debian's. With -rP, each test prints its downtime.
"""

from __future__ import annotations

import signal
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.conftest import need
from tests.drop_in.database import PROGRAMS
from tests.drop_in.patroni import PATRONI, as_user, page_timeouts, servers

pytestmark = [
    pytest.mark.skipif(not (PROGRAMS / "postgres").exists(), reason="needs the package postgresql"),
    pytest.mark.skipif(PATRONI is None, reason="needs the package patroni"),
    pytest.mark.timeout(600),
    pytest.mark.parametrize("primary", [1, 2]),
]


@pytest.fixture
def pair(tmp_path, primary):
    need("aa")
    with servers(tmp_path) as running:
        running.make_primary(primary)
        yield running


@contextmanager
def ends_with_primary(pair, old, new):
    """Check a fault, and the return of the other node, after which `new` is the only primary."""
    client, began, logged = pair.client, time.monotonic(), len(pair.log(old, "patroni"))
    yield
    pair.wait_written(new)
    outage = client.longest_outage(began)
    print(f"No writes for {outage:.1f} s")
    assert old != new or outage < page_timeouts()["ttl"]
    assert not client.lost(new)
    if not pair.cluster[3 - new].machine.up:
        pair.switch_on(3 - new)
    pair.cluster.wait_together([1, 2])
    pair.wait(lambda: client.ask(3 - new, "select 1"), "the other node answers")
    assert pair.wait_synchronous() == new
    pair.wait_written(new)
    assert not client.lost(new)

    roles = [role for role in client.roles.copy() if role.asked > began]
    promoted = min(role.received for role in roles if role.nodeid == new and role.is_primary)
    others = [role for role in roles if role.nodeid != new and role.is_primary]
    assert not [role for role in others if old == new or role.received > promoted], pair.logs()
    if old == new:
        assert all(role.is_primary for role in roles if role.nodeid == old), pair.logs()
        assert "demot" not in pair.log(old, "patroni")[logged:].lower()
    assert not [line for node in pair.cluster.nodes.values() for line in node.logged_errors()]


def wait_fenced(pair, nodeid):
    pair.wait(lambda: pair.outlets.switched_off(f"node{nodeid}"), f"node {nodeid} is fenced")
    pair.cluster[nodeid].machine.cut_power()
    assert not pair.outlets.switched_off(f"node{3 - nodeid}")


def lose(pair, nodeid, fault):
    machine = pair.cluster[nodeid].machine
    if fault == "pause":
        machine.pause()
    else:
        pair.cluster.network.unplug(nodeid)
        machine.cut_power()
    wait_fenced(pair, nodeid)


@pytest.mark.parametrize("fault", ["power", "pause"])
def test_replica_is_promoted_when_the_primary_is_lost(pair, primary, fault):
    with ends_with_primary(pair, primary, 3 - primary):
        lose(pair, primary, fault)


@pytest.mark.parametrize("fault", ["power", "pause"])
def test_primary_stays_when_the_replica_is_lost(pair, primary, fault):
    with ends_with_primary(pair, primary, primary):
        lose(pair, 3 - primary, fault)


def test_primary_wins_when_the_cable_is_cut(pair, primary):
    """The client reaches both nodes all the time."""
    with ends_with_primary(pair, primary, primary):
        pair.cluster.partition({1}, {2})
        wait_fenced(pair, 3 - primary)


def test_primary_that_resumes_before_it_is_fenced_stays(pair, primary):
    machine, replica = pair.cluster[primary].machine, pair.cluster[3 - primary]
    with ends_with_primary(pair, primary, primary):
        machine.pause()
        pair.wait(lambda: replica.quorum().get("Nodes") == "1", "the replica's node is alone")
        machine.resume()


def test_replica_is_promoted_when_the_primary_resumes_too_late(pair, primary):
    """The primary runs again for some seconds, while the fence device is already at work."""
    machine = pair.cluster[primary].machine
    with ends_with_primary(pair, primary, 3 - primary):
        machine.pause()
        pair.wait(lambda: pair.outlets.is_asked(f"node{primary}"), "the fence device has its request")
        machine.resume()
        wait_fenced(pair, primary)


def test_primary_stays_while_the_daemons_restart(pair, primary):
    with ends_with_primary(pair, primary, primary):
        for node in pair.cluster.nodes.values():
            node.stop()
            node.start()
            pair.cluster.wait_together([1, 2])


def test_replica_is_promoted_when_the_primary_shuts_down(pair, primary):
    node = pair.cluster[primary]
    with ends_with_primary(pair, primary, 3 - primary):
        node.machine.end(pair.patronis[primary])
        node.machine.end(pair.gateways[primary])
        node.stop()
        node.machine.cut_power()
    assert not pair.outlets.switched_off(node.name)


def test_check_knows_whether_a_killed_patroni_keeps_replication_synchronous(pair, primary):
    """Debian 12's Patroni does not, although its key still names a synchronous standby."""
    machine = pair.cluster[primary].machine
    version = tuple(map(int, machine.run([PATRONI, "--version"]).split()[-1].split(".")))
    machine.end(pair.patronis[primary], signal.SIGKILL)
    pair.start_patroni(primary)
    time.sleep(4 * page_timeouts()["loop_wait"])
    assert pair.wait_synchronous() == primary
    check = str(Path(sys.executable).with_name("aisexec-pgcheck")), "standby", "/srv/pg/data"
    _, verdict = pair.cluster[3 - primary].machine.call(as_user("postgres", *check))
    state = pair.client.ask(primary, "select sync_state from pg_stat_replication", 20.0)
    expected = ("sync", "") if version >= (3, 1, 2) else ("async", "the standby is not synchronous")
    assert (state, verdict.strip()) == expected
