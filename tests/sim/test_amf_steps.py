"""Services with several steps, which start in order and stop in reverse, and dependencies between services.
"""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.limits import TASKS_AT_ONCE_MAX
from aisexec.services.failover.amf.runner.unit import UnitRunner
from aisexec_ipc.layouts.amf import Entity, Operation, Presence
from tests.harness.failover import Failover
from tests.harness.shared.sim.records import EventLog

DB = """
service db {
    address = 192.0.2.10/24
    unit = postgresql.service
    run = /usr/sbin/pgbouncer /etc/pgbouncer.ini
    run = /usr/bin/exporter
}
"""
STEPS = ["address", "postgresql", "pgbouncer", "exporter"]


def on(node, sign, steps):
    return [f"{node}{sign}{step}" for step in steps]


@pytest.fixture
def cluster():
    cluster = Failover(DB)
    cluster.log = EventLog(cluster)
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["alpha"], 20)
    assert cluster.log.read() == on("alpha", "+", STEPS)
    return cluster


def test_move_stops_steps_in_reverse_and_starts_them_in_order(cluster):
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["beta"], 1)
    assert cluster.log.read() == on("alpha", "-", STEPS[::-1]) + on("beta", "+", STEPS)


def test_failed_step_is_restarted_with_the_steps_after_it(cluster):
    cluster.node("alpha").guard.kill("db", "pgbouncer")
    cluster.pass_time(0.5)
    again = ["-pgbouncer", "-exporter", "+pgbouncer", "+exporter"]
    assert cluster.log.read() == [f"alpha{one}" for one in again]


def test_steps_that_die_together_are_all_restarted(cluster):
    """The exit of the last step is reported first."""
    for step in ("exporter", "pgbouncer"):
        cluster.node("alpha").guard.kill("db", step)
    cluster.pass_time(1.0)
    assert cluster.running("db", "pgbouncer") == cluster.running("db", "exporter") == ["alpha"]
    events = cluster.log.read()
    assert events.index("alpha+pgbouncer") < len(events) - 1
    assert events[-1] == "alpha+exporter"


def test_service_with_only_an_address_moves_when_its_check_fails():
    cluster = Failover("service ip {\naddress = 192.0.2.9/24\ncheck = /bin/well\nevery = 1s\nstart = 1s\n}")
    cluster.node("alpha").start()
    cluster.start()
    assert cluster.wait(lambda: cluster.running("ip", "address") == ["alpha"], 20)
    cluster.node("alpha").guard.inject("ill", "ip", 1000)
    assert cluster.wait(lambda: cluster.running("ip", "address") == ["beta"], 3)


def test_maintenance_postpones_the_remaining_stops_of_a_recovery(cluster):
    """One step has failed, and the last of the steps after it cannot be stopped for a while."""
    programs = cluster.node("alpha").guard
    programs.inject("stuck", "db", 2.0)
    programs.kill("db", "postgresql")
    cluster.pass_time(1)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(20)
    assert cluster.log.read() == ["alpha-postgresql", "alpha-exporter"]
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["alpha"], 5)


def test_busy_file_system_blocks_the_move_and_why_names_its_user():
    cluster = Failover("service db {\nrun = x\nmount = /dev/drbd0 /srv\n}").start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(0.5)
    cluster.node("alpha").guard.inject("busy", "db", 20)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(15)
    assert cluster.running("db", "mount") == ["alpha"]
    assert cluster.running("db") == []
    assert any("mount is still busy: /srv is used by bash" in line for line in cluster.why("db"))
    assert cluster.runs("db", "beta")
    assert cluster.running("db", "mount") == ["beta"]


def test_failover_waits_for_an_agents_stop():
    agents = ["Filesystem", "IPaddr2", "pgsql"]
    cluster = Failover("service db {\n" + "".join(f"agent = ocf:heartbeat:{one}\n" for one in agents) + "}")
    cluster.log = EventLog(cluster)
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "pgsql") == ["alpha"], 20)
    cluster.pass_time(0.5)
    cluster.node("alpha").guard.inject("stuck", "db", 20)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(15)
    assert cluster.log.read() == on("alpha", "+", agents)
    assert any("pgsql cannot be stopped" in line for line in cluster.why("db"))
    assert cluster.wait(lambda: cluster.running("db", "pgsql") == ["beta"], 20)
    assert cluster.log.read() == on("alpha", "-", agents[::-1]) + on("beta", "+", agents)


def test_all_nodes_show_the_step_that_a_service_is_waiting_for():
    cluster = Failover("service db {\nrun = x\nmount = /dev/drbd0 /srv\n}").start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(0.5)
    assert [row for row in cluster.rows(at="gamma") if row.entity is Entity.COMPONENT] == []
    cluster.node("alpha").guard.inject("busy", "db", 20)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(5)
    parts = {row.label: row for row in cluster.rows(at="gamma") if row.entity is Entity.COMPONENT}
    assert parts["mount"].presence == Presence.TERMINATING
    assert parts["program"].presence == Presence.UNINSTANTIATED
    assert cluster.runs("db", "beta")
    cluster.pass_time(0.5)
    shown = [row for row in cluster.rows(entity="components") if row.entity is Entity.COMPONENT]
    assert {(row.label, row.presence) for row in shown if row.nodeid == 2} == {
        ("mount", Presence.INSTANTIATED), ("program", Presence.INSTANTIATED)
    }  # fmt: skip


def test_cleanup_runs_last_and_before_the_service_starts_elsewhere():
    cluster = Failover("service db {\nrun = x\nmount = /dev/drbd0 /srv\ncleanup = /bin/clean\n}")
    cluster.log = EventLog(cluster)
    cluster.start()
    assert cluster.runs("db", "alpha")
    steps = ["cleanup", "mount", "program"]
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.runs("db", "beta")
    moved = on("alpha", "-", steps[::-1]) + on("beta", "+", steps)
    assert cluster.log.read() == on("alpha", "+", steps) + moved


def test_each_copy_moves_together_with_its_address():
    cluster = Failover("service web {\nrun = x\ncopies = 2\naddress = 192.0.2.8/24 192.0.2.9/24\n}").start()
    assert cluster.runs("web", "alpha", "beta")

    def places():
        return cluster.running("web", "address"), cluster.running("web", "address-2")

    assert places() == (["alpha"], ["beta"])
    cluster.node("alpha").end("crash")
    assert cluster.runs("web", "beta", "gamma")
    assert places() == (["gamma"], ["beta"])
    cluster.node("alpha").start()
    cluster.settle(cluster.nodes)
    cluster.node("gamma").end("leave")
    assert cluster.runs("web", "alpha", "beta")
    assert places() == (["alpha"], ["beta"])
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "web-1", "beta") == "OK"
    assert cluster.wait(lambda: places() == (["beta"], ["alpha"]), 2)


TOGETHER = """
service app {
    run = x
    with = db
    after = db
}
service db {
    run = y
    nodes = beta gamma alpha
}
service shop {
    run = z
    after = app db
}
"""


def test_with_and_after_colocate_and_order_services():
    cluster = Failover(TOGETHER)
    cluster.log = EventLog(cluster)

    def events():
        return [name.replace("program", service) for name, service in cluster.log.with_services()]

    cluster.start()
    assert cluster.runs("shop", "alpha")
    assert events() == ["beta+db", "beta+app", "alpha+shop"]
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "app", "alpha") == "db does not run on that node"
    assert [(row.label, row.note) for row in cluster.what_if("beta")] == [("db", "gamma"), ("app", "gamma")]
    assert cluster.order(Operation.SI_SWAP, "db", "gamma") == "OK"
    assert cluster.runs("app", "gamma")
    assert cluster.runs("shop", "alpha")
    assert events() == ["alpha-shop", "beta-app", "beta-db", "gamma+db", "gamma+app", "alpha+shop"]
    cluster.pass_time(0.5)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.runs("db")
    assert events() == ["alpha-shop", "gamma-app", "gamma-db"]
    assert cluster.why("shop")[:3] == [
        "shop is not active on any node.", "It starts when app is running.", "It starts when db is running."
    ]  # fmt: skip
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    assert cluster.runs("app", "beta")
    events()
    cluster.node("beta").end("crash")
    assert cluster.runs("app", "gamma")
    assert cluster.running("db") == ["gamma"]
    assert cluster.runs("shop", "alpha")


def test_shutdown_stops_dependents_before_their_dependencies():
    cluster = Failover(TOGETHER.replace("beta gamma alpha", "alpha beta")).start()
    assert cluster.runs("shop", "alpha")
    assert cluster.runs("app", "alpha")
    cluster.pass_time(0.5)
    log = EventLog(cluster)
    cluster.node("alpha").leave()
    assert cluster.runs("app", "beta")
    ended = [service for name, service in log.with_services() if name.startswith("alpha-")]
    assert ended == ["shop", "app", "db"]


def test_restarting_a_whole_service_restarts_its_dependents():
    """The dependents may be using its file system."""
    db = "service db {\nmount = /dev/drbd0 /srv\nrun = x\n}\n"
    cluster = Failover(db + "service app {\nrun = y\nwith = db\nafter = db\n}").start()
    assert cluster.runs("app", "alpha")
    cluster.pass_time(0.5)
    log = EventLog(cluster)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    assert cluster.wait(lambda: cluster.running("app") == [], 1)
    assert cluster.runs("app", "alpha", within=2)
    events = [f"{name[5:]} of {service}" for name, service in log.with_services()]
    ended = ["-program of app", "-program of db", "-mount of db"]
    assert events == [*ended, "+mount of db", "+program of db", "+program of app"]
    cluster.node("alpha").guard.inject("fail", "db", 1000)
    cluster.node("alpha").guard.kill("db")
    assert cluster.runs("app", "beta")
    events = [f"{name} of {service}" for name, service in log.with_services()]
    assert events.index("alpha-program of app") < events.index("alpha-mount of db")
    assert events[-1] == "beta+program of app"


def test_guard_is_told_to_stop_a_backing_device_after_its_file_system():
    steps = "unit = drbd-promote@r0.service\nmount = /dev/drbd0 /srv\nunit = postgresql.service"
    cluster = Failover(f"service db {{\n{steps}\n}}")
    programs, asked = cluster.node("alpha").guard, {}
    run = programs.run

    def listen(number, component, command, timeout):
        if component.startswith("safComp=") and "show" not in command.argv:  # skip probes and queries
            asked.setdefault(component.partition(",")[0], command.last)
        run(number, component, command, timeout)

    programs.run = listen
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "postgresql") == ["alpha"], 20)
    assert asked == {"safComp=drbd-promote@r0": True, "safComp=mount": False, "safComp=postgresql": False}


def test_unit_whose_steps_never_wait_does_not_hang_the_daemon(monkeypatch):
    cluster = Failover(DB, 2).start()
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["alpha"], 10.0)
    asked = []

    def empty_task(runner):
        asked.append(runner)
        assert len(asked) < 100_000, "the loop never yields"
        return (step for step in ())

    with monkeypatch.context() as patch:
        patch.setattr(UnitRunner, "_next_task", empty_task)
        cluster.node("alpha").guard.kill("db")
        cluster.pass_time(0.5)
    assert len(asked) > TASKS_AT_ONCE_MAX
    assert cluster.wait(lambda: len(cluster.running("db", "exporter")) == 1, 10.0)


CHAIN = """
service base {
    copies = all
    run = /bin/first
    run = /bin/second
    run = /bin/third
}
service files {
    copies = all
    with = base
    after = base
    mount = /dev/shared /srv gfs2
}
service app {
    copies = all
    with = files
    after = files
    run = x
}
"""
CHAIN_STEPS = ["first of base", "second of base", "third of base", "mount of files", "program of app"]


def chain():
    cluster = Failover(CHAIN).start()
    assert cluster.runs("app", "alpha", "beta", "gamma")
    cluster.pass_time(0.5)
    return cluster


def steps_on_beta(log):
    return [f"{name[4:]} of {service}" for name, service in log.with_services() if name.startswith("beta")]


@pytest.mark.parametrize("how", ["standby", "reboot"])
def test_copies_on_a_returning_node_start_in_order_and_are_active_only_once_they_run(how):
    """The other nodes run all three services, so the scheduler assigns them at the same time."""
    cluster = chain()
    if how == "standby":
        assert cluster.order(Operation.LOCK, "beta") == "OK"
    else:
        cluster.node("beta").leave()
    assert cluster.runs("app", "alpha", "gamma")
    cluster.pass_time(2)
    log, known = EventLog(cluster), len(cluster.read_events())
    if how == "standby":
        assert cluster.order(Operation.UNLOCK, "beta") == "OK"
    else:
        cluster.node("beta").start()
    assert cluster.runs("app", "alpha", "beta", "gamma")
    cluster.pass_time(0.5)
    assert steps_on_beta(log) == [f"+{step}" for step in CHAIN_STEPS]
    active = [one.service for one in cluster.read_events()[known:] if one.text.startswith("active")]
    assert active == ["base", "files", "app"]


def test_restart_of_a_copy_stops_indirect_dependents_first():
    cluster = chain()
    log = EventLog(cluster)
    assert cluster.order(Operation.RESTART, "base") == "OK"
    cluster.pass_time(3)
    stops, starts = [f"-{step}" for step in reversed(CHAIN_STEPS)], [f"+{step}" for step in CHAIN_STEPS]
    assert steps_on_beta(log) == stops + starts


def test_copy_that_waits_for_a_local_dependency_starts_when_that_has_failed_but_runs_elsewhere():
    services = "service db {\ncopies = all\nrun = x\n}\nservice app {\ncopies = all\nafter = db\nrun = y\n}"
    cluster = Failover(services).start()
    assert cluster.runs("app", "alpha", "beta", "gamma")
    cluster.node("beta").guard.inject("fail", "db", 1000)
    cluster.node("beta").guard.kill("db")
    assert cluster.wait(lambda: cluster.engine().table.units[1].fault, 60)
    assert cluster.runs("app", "alpha", "beta", "gamma", within=0.5)
