"""Services of several steps: started from the top, ended from the bottom."""

from __future__ import annotations

import pytest

from aisexec.services.amf.limits import STEPS_AT_ONCE_MAX
from aisexec.services.amf.unit import UnitRunner
from aisexec.sim.cluster.history import Heard
from aisexec_ipc.layouts.amf import Entity, Operation, Presence
from tests.harness.failover import NAMES, Failover

DB = """
service db {
    address = 192.0.2.10/24
    unit = postgresql.service
    run = /usr/sbin/pgbouncer /etc/pgbouncer.ini
    run = /usr/bin/exporter
}
"""
STEPS = ["address", "postgresql", "pgbouncer", "exporter"]


class Story:
    """What happens from now on, as guards see it."""

    def __init__(self, cluster):
        self.cluster, self.begin = cluster, len(cluster.history.records)

    def told(self):
        return [name for name, _ in self.with_services()]

    def with_services(self):
        records = self.cluster.history.records[self.begin :]
        self.begin += len(records)
        events = [one for one in records if isinstance(one, Heard) and one.event in ("runs", "ended")]
        signs = {"runs": "+", "ended": "-"}
        names = [(one, one.content[0].partition(",")[0].removeprefix("safComp=")) for one in events]
        return [
            (f"{NAMES[one.life[0] - 1]}{signs[one.event]}{name}", one.content[0].rpartition("=")[2])
            for one, name in names
        ]


def on(node, sign, steps):
    return [f"{node}{sign}{step}" for step in steps]


@pytest.fixture
def cluster():
    cluster = Failover(DB)
    cluster.story = Story(cluster)
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["alpha"], 20)
    assert cluster.story.told() == on("alpha", "+", STEPS)
    return cluster


def test_a_service_moves_from_the_bottom_to_the_top(cluster):
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["beta"], 1)
    assert cluster.story.told() == on("alpha", "-", STEPS[::-1]) + on("beta", "+", STEPS)


def test_what_needs_a_step_that_has_failed_is_started_again_with_it(cluster):
    cluster.node("alpha").programs_held.kill("db", "pgbouncer")
    cluster.pass_time(0.5)
    again = ["-pgbouncer", "-exporter", "+pgbouncer", "+exporter"]
    assert cluster.story.told() == [f"alpha{one}" for one in again]


def test_steps_that_die_together_are_all_started_again(cluster):
    """The last one is heard of first."""
    for step in ("exporter", "pgbouncer"):
        cluster.node("alpha").programs_held.kill("db", step)
    cluster.pass_time(1.0)
    assert cluster.running("db", "pgbouncer") == cluster.running("db", "exporter") == ["alpha"]
    told = cluster.story.told()
    assert told.index("alpha+pgbouncer") < len(told) - 1
    assert told[-1] == "alpha+exporter"


def test_an_address_alone_goes_where_its_check_succeeds():
    cluster = Failover("service ip {\naddress = 192.0.2.9/24\ncheck = /bin/well\nevery = 1s\nstart = 1s\n}")
    cluster.node("alpha").start()
    cluster.start()
    assert cluster.wait(lambda: cluster.running("ip", "address") == ["alpha"], 20)
    cluster.node("alpha").programs_held.trouble("ill", "ip", 1000)
    assert cluster.wait(lambda: cluster.running("ip", "address") == ["beta"], 3)


def test_what_has_not_ended_yet_stays_when_maintenance_begins(cluster):
    """A step has failed, and of those that need it the last cannot be ended for a while."""
    programs = cluster.node("alpha").programs_held
    programs.trouble("stuck", "db", 2.0)
    programs.kill("db", "postgresql")
    cluster.pass_time(1)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(20)
    assert cluster.story.told() == ["alpha-postgresql", "alpha-exporter"]
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["alpha"], 5)


def test_a_disk_that_somebody_uses_keeps_the_others_waiting_and_he_is_named():
    cluster = Failover("service db {\nrun = x\nmount = /dev/drbd0 /srv\n}").start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(0.5)
    cluster.node("alpha").programs_held.trouble("busy", "db", 20)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(15)
    assert cluster.running("db", "mount") == ["alpha"]
    assert cluster.running("db") == []
    assert any("mount cannot be ended: /srv is used by bash" in line for line in cluster.why("db"))
    assert cluster.runs("db", "beta")
    assert cluster.running("db", "mount") == ["beta"]


def test_nobody_takes_over_before_an_agent_has_stopped():
    agents = ["Filesystem", "IPaddr2", "pgsql"]
    cluster = Failover("service db {\n" + "".join(f"agent = ocf:heartbeat:{one}\n" for one in agents) + "}")
    cluster.story = Story(cluster)
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "pgsql") == ["alpha"], 20)
    cluster.pass_time(0.5)
    cluster.node("alpha").programs_held.trouble("stuck", "db", 20)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(15)
    assert cluster.story.told() == on("alpha", "+", agents)
    assert any("pgsql cannot be ended" in line for line in cluster.why("db"))
    assert cluster.wait(lambda: cluster.running("db", "pgsql") == ["beta"], 20)
    assert cluster.story.told() == on("alpha", "-", agents[::-1]) + on("beta", "+", agents)


def test_all_nodes_know_what_a_service_waits_for():
    cluster = Failover("service db {\nrun = x\nmount = /dev/drbd0 /srv\n}").start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(0.5)
    assert [row for row in cluster.rows(at="gamma") if row.entity is Entity.COMPONENT] == []
    cluster.node("alpha").programs_held.trouble("busy", "db", 20)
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


def test_the_cleanup_comes_last_and_the_others_wait_for_it():
    cluster = Failover("service db {\nrun = x\nmount = /dev/drbd0 /srv\ncleanup = /bin/clean\n}")
    cluster.story = Story(cluster)
    cluster.start()
    assert cluster.runs("db", "alpha")
    steps = ["cleanup", "mount", "program"]
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.runs("db", "beta")
    moved = on("alpha", "-", steps[::-1]) + on("beta", "+", steps)
    assert cluster.story.told() == on("alpha", "+", steps) + moved


def test_each_copy_takes_its_address_along():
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


def test_a_service_is_where_another_one_is_and_runs_while_that_one_does():
    cluster = Failover(TOGETHER)
    cluster.story = Story(cluster)

    def told():
        return [name.replace("program", service) for name, service in cluster.story.with_services()]

    cluster.start()
    assert cluster.runs("shop", "alpha")
    assert told() == ["beta+db", "beta+app", "alpha+shop"]
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "app", "alpha") == "db is not there"
    assert [(row.label, row.note) for row in cluster.what_if("beta")] == [("db", "gamma"), ("app", "gamma")]
    assert cluster.order(Operation.SI_SWAP, "db", "gamma") == "OK"
    assert cluster.runs("app", "gamma")
    assert cluster.runs("shop", "alpha")
    assert told() == ["alpha-shop", "beta-app", "beta-db", "gamma+db", "gamma+app", "alpha+shop"]
    cluster.pass_time(0.5)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.runs("db")
    assert told() == ["alpha-shop", "gamma-app", "gamma-db"]
    assert cluster.why("shop")[:3] == [
        "Nobody is active for shop.", "It is started when app runs.", "It is started when db runs."
    ]  # fmt: skip
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    assert cluster.runs("app", "beta")
    told()
    cluster.node("beta").end("crash")
    assert cluster.runs("app", "gamma")
    assert cluster.running("db") == ["gamma"]
    assert cluster.runs("shop", "alpha")


def test_a_node_that_leaves_ends_what_others_need_behind_them():
    cluster = Failover(TOGETHER.replace("beta gamma alpha", "alpha beta")).start()
    assert cluster.runs("shop", "alpha")
    assert cluster.runs("app", "alpha")
    cluster.pass_time(0.5)
    story = Story(cluster)
    cluster.node("alpha").end("leave")
    assert cluster.runs("app", "beta")
    ended = [service for name, service in story.with_services() if name.startswith("alpha-")]
    assert ended == ["shop", "app", "db"]


def test_what_is_started_anew_as_a_whole_takes_those_along_that_need_it():
    """They may use its disk."""
    db = "service db {\nmount = /dev/drbd0 /srv\nrun = x\n}\n"
    cluster = Failover(db + "service app {\nrun = y\nwith = db\nafter = db\n}").start()
    assert cluster.runs("app", "alpha")
    cluster.pass_time(0.5)
    story = Story(cluster)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    assert cluster.wait(lambda: cluster.running("app") == [], 1)
    assert cluster.runs("app", "alpha", within=2)
    told = [f"{name[5:]} of {service}" for name, service in story.with_services()]
    ended = ["-program of app", "-program of db", "-mount of db"]
    assert told == [*ended, "+mount of db", "+program of db", "+program of app"]
    cluster.node("alpha").programs_held.trouble("fail", "db", 1000)
    cluster.node("alpha").programs_held.kill("db")
    assert cluster.runs("app", "beta")
    told = [f"{name} of {service}" for name, service in story.with_services()]
    assert told.index("alpha-program of app") < told.index("alpha-mount of db")
    assert told[-1] == "beta+program of app"


def test_what_a_file_system_lies_on_ends_behind_it_when_the_guard_ends_all():
    steps = "unit = drbd-promote@r0.service\nmount = /dev/drbd0 /srv\nunit = postgresql.service"
    cluster = Failover(f"service db {{\n{steps}\n}}")
    programs, asked = cluster.node("alpha").programs_held, {}
    run = programs.run

    def listen(number, component, command, timeout):
        if component.startswith("safComp="):  # not those that it looks for before
            asked.setdefault(component.partition(",")[0], command.last)
        run(number, component, command, timeout)

    programs.run = listen
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "postgresql") == ["alpha"], 20)
    assert asked == {"safComp=drbd-promote@r0": True, "safComp=mount": False, "safComp=postgresql": False}


def test_a_unit_whose_steps_come_to_nothing_does_not_hang_the_executive(monkeypatch):
    cluster = Failover(DB, 2).start()
    assert cluster.wait(lambda: cluster.running("db", "exporter") == ["alpha"], 10.0)
    asked = []

    def in_vain(runner):
        asked.append(runner)
        assert len(asked) < 100_000, "it hangs"
        return (step for step in ())

    with monkeypatch.context() as patch:
        patch.setattr(UnitRunner, "_next", in_vain)
        cluster.node("alpha").programs_held.kill("db")
        cluster.pass_time(0.5)
    assert len(asked) > STEPS_AT_ONCE_MAX
    assert cluster.wait(lambda: len(cluster.running("db", "exporter")) == 1, 10.0)
