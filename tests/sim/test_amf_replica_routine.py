"""Routine administration of a service with replicas: restart, stop, a changed step and a restored backup."""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.table.attributes import ATTRIBUTES_FILE
from aisexec.services.failover.amf.table.restored import restored_attributes
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.advice import Fact
from aisexec_tools.sim.cluster.software import Software
from tests.harness.shared.sim.amf_promotion import DB
from tests.harness.shared.sim.replicated_database import SETTLING, Database, RowsLostError

NOW = 1_800_000_000 * 10**9
FOLLOWING = DB.replace("standby = all", "standby = all\n prepare = /bin/follow\n start = 60s")


class Script:
    """A `prepare` command that, like the recipe's, waits until the node that it is told of is the primary."""

    def __init__(self, monkeypatch, service=FOLLOWING):
        self.database, self.hangs, self.waiting = None, False, []
        other = Software._run

        def run(software, process):
            return self._run(process) if process.argv[0] == "/bin/follow" else other(software, process)

        monkeypatch.setattr(Software, "_run", run)
        self.database = Database("fenced", service)

    def _run(self, process):
        primary = process.env["SA_AMF_ACTIVE_NODE"]
        if self.database and primary and (self.hangs or primary not in self.database.primaries):
            self.waiting.append(process)
            process.after(0.1, lambda: self._run(process))
        else:
            process.exit(0)

    def hang(self):
        """Leave the replica's start waiting in this command. Return the replica's node."""
        self.hangs = True
        self.database.switch(*self.database.others * 2, seconds=4)
        assert self.is_waiting()
        return self.database.others[0]

    def is_waiting(self):
        self.waiting.clear()
        self.database.cluster.pass_time(0.5)
        return bool(self.waiting)


@pytest.mark.parametrize("act", ["restart", "change"])
def test_primary_that_restarts_in_place_does_not_wait_for_itself(monkeypatch, act):
    database = Script(monkeypatch).database
    cluster = database.cluster
    if act == "restart":
        assert cluster.order(Operation.RESTART, "db") == "OK"
    else:
        cluster.reload(FOLLOWING.replace("pgsql", "pgsql pgport=5433"))
    assert cluster.wait(lambda: not database.primaries, 2)
    assert cluster.wait(lambda: database.primaries == [database.first], 2)
    assert cluster.wait(lambda: len(cluster.running("db", "pgsql")) == 2, 2)


def test_stop_does_not_wait_for_prepare(monkeypatch):
    script = Script(monkeypatch)
    script.hang()
    cluster = script.database.cluster
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.wait(lambda: not any(cluster.engine().table.assignments), 2)
    assert not script.is_waiting()


def test_corrected_step_does_not_wait_for_prepare(monkeypatch):
    script = Script(monkeypatch)
    script.hang()
    cluster = script.database.cluster
    cluster.reload(FOLLOWING.replace("/bin/follow", "/bin/true"))
    assert cluster.wait(lambda: len(cluster.running("db", "pgsql")) == 2 and script.database.primaries, 3)
    assert not script.is_waiting()


def test_changed_timeout_does_not_cancel_prepare(monkeypatch):
    script = Script(monkeypatch)
    script.hang()
    cluster = script.database.cluster
    units = [one.unit for name in ("alpha", "beta") for one in cluster.engine(name).local.runners.values()]
    requests = [unit.env.waiter.awaited for unit in units if unit.starting]
    cluster.reload(FOLLOWING.replace("/bin/follow", "/bin/follow\nstop = 77s"))
    cluster.pass_time(0.5)
    assert [unit.env.waiter.awaited for unit in units if unit.starting] == requests != []


def test_prepare_ends_with_the_primary_that_it_waits_for(monkeypatch):
    script = Script(monkeypatch)
    replica = script.hang()
    script.database.switch(script.database.first)
    assert not script.is_waiting()
    assert script.database.cluster.running("db", "pgsql") == [], f"{replica} is stale, and was only prepared"


def test_first_timeout_of_prepare_is_logged_with_the_script(monkeypatch):
    script = Script(monkeypatch, FOLLOWING.replace("60s", "8s"))
    logged, cluster = [], script.database.cluster
    context = cluster.engine(script.hang()).context
    monkeypatch.setattr(type(context), "log", lambda self, level, text: logged.append(text))
    expected = "Cannot prepare db.pgsql: /bin/follow timed out: prepare took more than 8 s"
    assert cluster.wait(lambda: any(expected in text for text in logged), 8), logged


def restored_after_failover(restore, lost=()):
    """Back up while the replica is off, let it take over alone, and restore. `lost` indexes the new disks."""
    database = Database("fenced")
    cluster, old, (new,) = database.cluster, database.first, database.others
    database.switch(new)
    saved = cluster.node(old).disk.load(ATTRIBUTES_FILE)
    database.switch(new, old, new)
    for place, name in enumerate((old, new)):
        disk = cluster.node(name).disk
        own = b"" if place in lost else disk.load(ATTRIBUTES_FILE)
        disk.store(ATTRIBUTES_FILE, restore(own, saved, (), NOW))
    cluster.pass_time(1)
    return database, new


@pytest.mark.tier("all")
def test_restore_keeps_what_the_nodes_know_of_their_replicas():
    database, new = restored_after_failover(restored_attributes)
    database.recover()
    assert database.primaries == [new]


@pytest.mark.tier("all")
def test_rows_are_lost_if_the_record_of_the_backup_is_restored():
    database, _ = restored_after_failover(lambda own, saved, replicated, time: saved)
    with pytest.raises(RowsLostError):
        database.recover()


@pytest.mark.tier("all")
@pytest.mark.parametrize("lost", [(0, 1), (1,)])
def test_operator_chooses_the_replica_if_a_restored_node_has_lost_its_record(lost):
    database, new = restored_after_failover(restored_attributes, lost)
    cluster = database.cluster
    database.switch(*database.rows)
    assert database.primaries == []
    assert "it is unknown which has the newest data" in database.why(new)
    (service,) = cluster.health().services
    steps = {step.argv[4]: step for step in service.advice.steps}
    assert steps.keys() == database.rows.keys()
    assert all(one.may_lose_data and one.requires[0].fact is Fact.NEWEST for one in steps.values())
    assert cluster.order(Operation.PROMOTE_WITH_DATA_LOSS, "db", new) == "OK"
    database.work(SETTLING)
    assert database.primaries == [new]


def test_excluding_the_absent_primary_does_not_make_a_stale_replica_current():
    database = Database("device")
    cluster, (stale,) = database.cluster, database.others
    database.switch(stale, database.first, stale)
    cluster.reload(DB.replace("standby = all", f"standby = all\n nodes = {stale}"), at=stale)
    assert not cluster.wait(lambda: database.primaries, 2 * SETTLING)
    assert "may have newer data" in database.why(stale)
    assert cluster.order(Operation.PROMOTE_WITH_DATA_LOSS, "db", stale, at=stale) == "OK"
    assert cluster.wait(lambda: database.primaries == [stale], SETTLING)
