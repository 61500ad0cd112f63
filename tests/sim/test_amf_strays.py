"""Strays: services that were started outside cluster control before the node joined."""

from __future__ import annotations

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.failover.amf.drivers.systemd import SHOW_ACTIVE_STATE
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover

TWO = QuorumOptions(expected_votes=2, two_node=True)
DB = """
service db {
    unit = db.service
}
"""


@pytest.mark.parametrize("name", ["alpha", "beta"])
def test_stray_is_stopped_before_the_service_starts(name):
    """This applies to the preferred node too, where the stray may be running without its file system."""
    cluster = Failover(DB)
    stray = cluster.node(name).guard.kernel.systemd.start_at_boot("db.service").main
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "unit"), 10.0)
    assert not stray.is_alive
    assert cluster.running("db", "unit") == ["alpha"]


def test_stray_that_cannot_be_stopped_becomes_the_active_unit():
    cluster = Failover(DB)
    beta = cluster.node("beta").guard
    beta.kernel.systemd.start_at_boot("db.service", can_stop=False)
    cluster.start()
    cluster.pass_time(30)
    assert cluster.running("db", "unit") == ["beta"]


def test_of_two_stuck_strays_one_is_adopted_when_the_other_stops():
    cluster = Failover(DB)
    systemds = {name: cluster.node(name).guard.kernel.systemd for name in ("beta", "gamma")}
    copies = {name: one.start_at_boot("db.service", can_stop=False) for name, one in systemds.items()}
    cluster.start()
    cluster.pass_time(30)
    assert cluster.running("db", "unit") == []
    (other,) = (line.split()[0] for line in cluster.why("db") if "becoming quiesced" in line)
    copies[other].can_stop = True
    assert cluster.wait(lambda: copies[other].state == "inactive", 10.0)
    cluster.pass_time(5)
    assert cluster.running("db", "unit") == list(copies.keys() - {other})


def test_stuck_stray_does_not_let_one_of_two_nodes_start_the_rest_of_the_service():
    """The absent peer may be running the whole service."""
    cluster = Failover(DB.replace("unit =", "address = 192.0.2.10/24\n    unit ="), 2, quorum=TWO)
    cluster.node("beta").guard.kernel.systemd.start_at_boot("db.service", can_stop=False)
    cluster.node("beta").start()
    cluster.pass_time(60)
    assert cluster.running("db", "address") == []
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "address") == ["beta"], 20.0)


def is_probe(argv):
    return "monitor" in argv or argv[: len(SHOW_ACTIVE_STATE)] == SHOW_ACTIVE_STATE


def kill_guard_in_first(is_wanted, guard, monkeypatch):
    """Lose the first such command of the search for strays. Return a list that gets its number."""
    lost = []
    run = guard.run

    def lose_first(number, component, command, timeout):
        if component.startswith("copies=") and is_wanted(command.argv) and not lost:
            lost.append(number)
            guard.later(0.01, guard.kill_guard)
        else:
            run(number, component, command, timeout)

    monkeypatch.setattr(guard, "run", lose_first)
    return lost


def test_search_does_not_wait_for_the_probe_of_a_dead_guard(monkeypatch):
    cluster = Failover("service db {\n    agent = ocf:sim:Database\n}\n", 1)
    guard = cluster.node("alpha").guard
    lost = kill_guard_in_first(is_probe, guard, monkeypatch)
    cluster.start()
    assert cluster.wait(lambda: guard.runs("safComp=Database,safSu=alpha,safSg=db,safApp=db"), 5)
    assert lost


def test_stray_is_found_although_the_guard_dies_during_its_probe(monkeypatch):
    """A lost probe must not count as a silent systemd, which would let the service start elsewhere."""
    cluster = Failover(DB)
    guard = cluster.node("beta").guard
    stray = guard.kernel.systemd.start_at_boot("db.service").main
    lost = kill_guard_in_first(is_probe, guard, monkeypatch)
    cluster.start()
    assert cluster.wait(lambda: "alpha" in cluster.running("db", "unit"), 60)
    assert lost
    assert not stray.is_alive


def test_stray_is_adopted_if_the_guard_dies_during_its_stop(monkeypatch):
    cluster = Failover(DB)
    guard = cluster.node("beta").guard
    guard.kernel.systemd.start_at_boot("db.service")
    lost = kill_guard_in_first(lambda argv: "stop" in argv, guard, monkeypatch)
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "unit"), 60)
    assert lost
    assert cluster.running("db", "unit") == ["beta"]


@pytest.mark.tier("all")
def test_stuck_stray_is_remembered_across_a_daemon_restart():
    cluster = Failover(DB + "service web {\n copies = all\n run = /bin/web\n}\n").start()
    assert cluster.order(Operation.LOCK, "db") == "OK"
    cluster.node("beta").leave()
    cluster.pass_time(3)
    beta = cluster.node("beta").guard
    beta.kernel.systemd.start_at_boot("db.service", can_stop=False)
    cluster.node("beta").start()
    assert cluster.runs("web", "alpha", "beta", "gamma")
    beta.restart("upgrade")
    cluster.pass_time(10)
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    assert not cluster.wait(lambda: "alpha" in cluster.running("db", "unit"), 10)
    beta.kernel.systemd.unit("db.service").can_stop = True
    assert cluster.wait(lambda: cluster.running("db", "unit"), 20)


def test_guard_learns_how_to_stop_a_running_resource_before_its_preparation(monkeypatch):
    """Otherwise the stop after a failed `prepare` would succeed without stopping anything."""
    cluster = Failover("service db {\n agent = ocf:sim:Database\n prepare = /bin/prepare\n}\n").start()
    assert cluster.wait(lambda: cluster.running("db", "Database"), 10)
    guard, commands = cluster.node("beta").guard, []
    monkeypatch.setattr(guard, "run", lambda *ask, run=guard.run: (commands.append(ask[2]), run(*ask)))
    guard.kernel.start_workload("safComp=Database,safSu=beta,safSg=db,safApp=db", "")
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.wait(lambda: any("/bin/prepare" in " ".join(one.argv) for one in commands), 10)
    before = next(place for place, one in enumerate(commands) if "/bin/prepare" in " ".join(one.argv))
    assert commands[before - 1].ending[-1] == "stop"


def test_unit_with_a_stuck_stray_does_not_fail_over_when_an_earlier_step_fails():
    cluster = Failover(DB.replace("unit =", "run = /bin/first\n    prepare = /bin/prepare\n    unit ="))
    alpha, beta = cluster.node("alpha").guard, cluster.node("beta").guard
    beta.kernel.systemd.start_at_boot("db.service", can_stop=False)
    beta.inject("ill", "db", 1000)
    cluster.start()
    assert not cluster.wait(lambda: alpha.kernel.holdings, 30)
    beta.kernel.systemd.unit("db.service").can_stop = True
    assert cluster.wait(lambda: alpha.kernel.holdings, 30)
