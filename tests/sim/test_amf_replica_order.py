"""Replicas follow their primary until it is demoted, so planned work loses no write."""

from __future__ import annotations

import pytest

from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.agents import is_agent_action
from aisexec_tools.sim.cluster.software import Software
from tests.conftest import variant
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_promotion import events, primary_of, promoted
from tests.harness.shared.sim.configurations import service
from tests.harness.shared.sim.replicated_database import CLUSTERS

STEPS = "agent = ocf:heartbeat:pgsql", "standby = all", "start = 20s", "timeouts = demote=200s"
ADDRESS = "address = 192.0.2.10/24"
DB = service("db", *STEPS, ADDRESS)
AFTER = service("db", *STEPS, ADDRESS, "after = base")
DB_AFTER_BASE = service("base", "run = /bin/base") + AFTER
DB_AFTER_COPIES = service("base", "run = /bin/base", "copies = all") + AFTER
WEB_AFTER_DB = DB + service("web", "run = /bin/web", "after = db")
CHANGED = DB.replace("pgsql", "pgsql port=5433")
WITHOUT_DB = service("other", "run = /bin/other")
WRITE_INTERVAL = 0.1


class Database:
    """A primary on alpha that never waits for its replicas, under a writer. A score is a number of rows."""

    def __init__(self, monkeypatch, text=DB, kind="fenced", demote=3):
        count, keys, quorum = CLUSTERS[kind]
        self.cluster = cluster = Failover(text, count, keys, quorum=quorum)
        self.rows = dict.fromkeys(NAMES[:count], 0)
        self.acknowledged = 0
        self.seconds = {("alpha", "demote"): demote}
        run = Software._run

        def run_slowly(software, process):
            name = NAMES[software._node.incarnation[0] - 1]
            software.agents.scorer = lambda: self.rows[name] + (name == "alpha")
            seconds = self.seconds.get((name, process.argv[-1]), 0) if is_agent_action(process.argv) else 0
            process.after(seconds, lambda: run(software, process))

        monkeypatch.setattr(Software, "_run", run_slowly)
        assert primary_of(cluster) == "alpha"
        self.work(1)
        self._begin = len(cluster.history.records)

    @property
    def running(self):
        return set(self.cluster.running("db", "pgsql"))

    @property
    def current(self):
        table = self.cluster.engine("beta").table
        (group,) = (group for group in table.cluster.groups if group.label == "db")
        return {NAMES[nodeid - 1] for nodeid in table.replica_record(group).current}

    def work(self, seconds):
        for _ in range(round(seconds / WRITE_INTERVAL)):
            self.cluster.pass_time(WRITE_INTERVAL)
            for primary in promoted(self.cluster):
                assert self.rows[primary] == self.acknowledged, f"{primary} was promoted without all rows"
                self.acknowledged += 1
                self.rows |= dict.fromkeys(self.running, self.acknowledged)

    def order(self, operation, *entities, work=0):
        for entity in entities:
            assert self.cluster.order(operation, entity) == "OK"
        self.work(work)

    def shut_down(self, *names):
        for name in names:
            self.cluster.node(name).stop_scale = 1.0
            self.cluster.node(name).leave()
            self.work(WRITE_INTERVAL)

    def assert_order(self, *expected):
        seen = events(self.cluster, self._begin)
        assert [event for event in dict.fromkeys(seen) if event in expected] == list(expected), seen


def test_stop_and_start_with_a_slow_last_primary(monkeypatch):
    database = Database(monkeypatch)
    database.order(Operation.LOCK, "db", work=4)
    assert not database.running
    database.seconds["alpha", "start"] = 3
    database.order(Operation.UNLOCK, "db", work=5)
    assert promoted(database.cluster) == ["alpha"]


def test_start_during_the_demotion_waits_for_the_last_primary(monkeypatch):
    database = Database(monkeypatch)
    database.order(Operation.LOCK, "db", work=1)
    database.order(Operation.UNLOCK, "db", work=4)
    assert promoted(database.cluster) == ["alpha"]


def test_stop_and_start_without_the_last_primary(monkeypatch):
    database = Database(monkeypatch)
    database.order(Operation.LOCK, "db", work=4)
    database.order(Operation.LOCK, "alpha")
    database.order(Operation.UNLOCK, "db", work=2)
    assert promoted(database.cluster) == ["beta"]


@pytest.mark.parametrize("act", ["standby", "shutdown"])
def test_database_moves_together_with_its_dependency(monkeypatch, act):
    database = Database(monkeypatch, DB_AFTER_BASE, demote=8)
    assert database.cluster.running("base") == ["alpha"]
    if act == "standby":
        database.order(Operation.LOCK, "alpha")
    else:
        database.shut_down("alpha")
    database.work(12)
    assert promoted(database.cluster) == ["beta"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("act", ["change", "stop"])
def test_replica_follows_a_primary_whose_node_has_left_the_service(monkeypatch, act):
    database = Database(monkeypatch, kind="three")
    text = CHANGED if act == "change" else DB
    database.cluster.reload(text.replace(ADDRESS, f"{ADDRESS}\n nodes = beta gamma"))
    if act == "stop":
        database.order(Operation.LOCK, "db")
    database.work(5)
    database.assert_order("alpha pgsql demoted", "beta pgsql ended")


def test_one_edit_takes_the_primary_and_its_dependency_off_their_node(monkeypatch):
    database = Database(monkeypatch, DB_AFTER_BASE)
    database.cluster.reload(DB_AFTER_BASE.replace("}", " nodes = beta\n}"))
    database.work(6)
    assert promoted(database.cluster) == ["beta"]


@pytest.mark.parametrize("act", ["restart", "change"])
def test_replica_restarts_beside_a_dependent(monkeypatch, act):
    web = service("web", "run = /bin/web", "after = db", "copies = all")
    database = Database(monkeypatch, DB + web, demote=1)
    if act == "restart":
        database.order(Operation.RESTART, "db")
    else:
        database.cluster.reload(CHANGED + web)
    database.work(4)
    database.assert_order("alpha pgsql demoted", "beta pgsql ended", "beta pgsql runs")
    assert database.current == {"alpha", "beta"}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("stuck", ["alpha", "gamma"])
def test_start_does_not_wait_beside_a_stuck_replica(monkeypatch, stuck):
    database = Database(monkeypatch, kind="three", demote=1)
    database.cluster.node(stuck).guard.inject("stuck", "db", 1000)
    database.order(Operation.LOCK, "db", work=3)
    database.order(Operation.UNLOCK, "db")
    assert database.cluster.wait(lambda: promoted(database.cluster), 15)


def test_dependency_moves_beside_a_stuck_replica(monkeypatch):
    base = service("base", "run = /bin/base", "nodes = gamma beta")
    database = Database(monkeypatch, base + AFTER, kind="three", demote=1)
    cluster = database.cluster
    assert cluster.running("base") == ["gamma"]
    cluster.node("gamma").guard.inject("stuck", "db", 1000)
    database.order(Operation.LOCK, "gamma")
    assert cluster.wait(lambda: cluster.running("base") == ["beta"] and promoted(cluster), 15)


ACTS = {
    "stop": (DB, lambda database: database.order(Operation.LOCK, "db")),
    "stop with a dependent": (WEB_AFTER_DB, lambda database: database.order(Operation.LOCK, "db")),
    "restart": (DB, lambda database: database.order(Operation.RESTART, "db")),
    "change": (DB, lambda database: database.cluster.reload(CHANGED)),
    "removal": (DB, lambda database: database.cluster.reload(WITHOUT_DB)),
    "standby of all": (DB, lambda database: database.order(Operation.LOCK, *database.rows)),
    "shutdown of all": (DB, lambda database: database.shut_down(*database.rows)),
    "stop of a dependency": (DB_AFTER_BASE, lambda database: database.order(Operation.LOCK, "base")),
    "restart of a dependency": (DB_AFTER_COPIES, lambda database: database.order(Operation.RESTART, "base")),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("kind", ["fenced", variant("three")])
@pytest.mark.parametrize("act", ACTS)
def test_replica_stops_after_the_demotion(monkeypatch, act, kind):
    text, begin = ACTS[act]
    database = Database(monkeypatch, text, kind, demote=6)
    begin(database)
    database.work(5.5)
    assert act == "removal" or database.current == set(database.rows)
    database.work(3)
    database.assert_order("alpha pgsql demoted", "beta pgsql ended")
    assert set(database.rows.values()) == {database.acknowledged}
    assert promoted(database.cluster) == (["alpha"] if act.startswith(("restart", "change")) else [])


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("act", ["stop", "restart", "change", "removal", "stop of a dependency"])
def test_shutdown_of_a_replica_waits_for_a_demotion(monkeypatch, act):
    text, begin = ACTS[act]
    database = Database(monkeypatch, text)
    begin(database)
    database.work(0.5)
    database.shut_down("beta")
    database.work(5)
    database.assert_order("alpha pgsql demoted", "beta pgsql ended")
    assert not database.cluster.node("beta").up


@pytest.mark.tier("all")
def test_shutdown_of_all_nodes_outlasts_a_long_demotion(monkeypatch):
    database = Database(monkeypatch, DB_AFTER_COPIES, demote=100)
    database.shut_down("alpha", "beta")
    assert database.cluster.wait(lambda: not database.cluster.running("base"), 105)
    database.assert_order("alpha pgsql demoted", "beta pgsql ended", "beta program ended")


def test_dependency_stops_after_the_replica_on_its_node(monkeypatch):
    database = Database(monkeypatch, DB_AFTER_COPIES)
    database.order(Operation.LOCK, "base", work=5)
    database.assert_order("alpha pgsql demoted", "beta pgsql ended", "beta program ended")
    database.assert_order("alpha pgsql ended", "alpha program ended")


@pytest.mark.parametrize("node", ["alpha", "beta"])
def test_daemon_restarts_during_the_demotion(monkeypatch, node):
    database = Database(monkeypatch)
    database.order(Operation.LOCK, "db", work=1)
    database.cluster.node(node).restart(0.2)
    database.work(10)
    database.assert_order("alpha pgsql demoted", "beta pgsql ended")
    assert database.current == {"alpha", "beta"}


@pytest.mark.tier("all")
@pytest.mark.parametrize("act", ["standby", "shutdown", "restart", "crash during the demotion"])
def test_replica_that_stopped_before_the_demotion_is_stale(monkeypatch, act):
    database = Database(monkeypatch)
    cluster = database.cluster
    database.seconds["beta", "start"] = 10
    if act == "standby":
        database.order(Operation.LOCK, "beta", "alpha")
        database.order(Operation.UNLOCK, "beta")
    elif act == "shutdown":
        database.shut_down("beta")
        database.order(Operation.LOCK, "alpha", work=4)
        cluster.node("beta").start()
    elif act == "restart":
        database.order(Operation.RESTART, "beta", work=1)
        database.order(Operation.LOCK, "alpha")
    else:
        database.order(Operation.LOCK, "alpha")
        cluster.node("beta").guard.software.kill("db")
    database.work(15)
    assert database.current == {"alpha"}
    database.order(Operation.UNLOCK, "alpha", work=15)
    assert promoted(cluster) == ["alpha"]
    assert database.current == {"alpha", "beta"}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("act", ["stop", "restart", "change", "removal"])
@pytest.mark.parametrize("fault", ["failed demotion", variant("stuck dependent"), variant("lost quorum")])
def test_replica_does_not_wait_for_a_demotion_that_cannot_happen(monkeypatch, act, fault):
    web = service("web", "run = /bin/web", "after = db", "with = db", "stop = 1s")
    database = Database(monkeypatch, DB + web, "three", demote=100 if fault == "lost quorum" else 1)
    cluster = database.cluster
    guard = cluster.node("alpha").guard
    if fault == "failed demotion":
        guard.inject("bad demote", "db", 1000)
        guard.inject("stuck", "db", 1000)
    elif fault == "stuck dependent":
        guard.inject("stuck", "web", 1000)
    ACTS[act][1](database)
    if fault == "lost quorum":
        cluster.partition([1, 3], [2])
    assert cluster.wait(lambda: "beta" not in database.running, 20)
    assert promoted(cluster) == ["alpha"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("moment", ["promote", "start of the replica"])
def test_target_of_a_move_shuts_down_before_its_replica_follows(monkeypatch, moment):
    database = Database(monkeypatch, DB.replace("demote=", "promote=20s demote="), demote=1)
    database.seconds |= {("beta", "promote"): 3, ("beta", "demote"): 1, ("alpha", "start"): 3}
    cluster = database.cluster
    if moment == "promote":
        assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
        database.work(2)
    else:
        database.order(Operation.LOCK, "alpha", work=1.5)
        database.order(Operation.UNLOCK, "alpha", work=4)
    database.shut_down("beta")
    database.work(8)
    assert not cluster.node("beta").up
    assert promoted(cluster) == ["alpha"]
