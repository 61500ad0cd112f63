"""No acknowledged row is lost in any order of two power losses, if the operator follows `why`."""

from __future__ import annotations

from itertools import permutations, product

import pytest

from aisexec.node.sync import PACED_STEP_INTERVAL
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf.promotable import Replicas
from tests.harness.shared.sim.amf_promotion import DB
from tests.harness.shared.sim.replicated_database import CLUSTERS, SETTLING, Database, RowsLostError

STALE_FIRST = (1, 0, 1, 0)
"""The order in which the stale replica boots alone. The other orders belong to the matrix."""


def orders():
    """Yield all orders of two power losses and returns. Node 0 is the first primary."""
    for kind, (count, _, _) in CLUSTERS.items():
        pairs = product(range(count), repeat=2)
        found = {order for pair in pairs for order in permutations(pair * 2)}
        for order in (STALE_FIRST, *sorted(found - {STALE_FIRST})):
            # The waits after the four steps: for the cluster to settle, or not at all, or half way.
            for waits in ((9, 9, 9, 9), (0, 9, 9, 9), (2, 0, 9, 2), (9, 2, 0, 0), (4, 4, 4, 4)):
                name = f"{kind}-{''.join(map(str, order))}-{''.join(map(str, waits))}"
                in_ci = order == STALE_FIRST and waits == (9, 9, 9, 9)
                marks = () if in_ci else pytest.mark.tier("all")
                yield pytest.param(kind, order, waits, id=name, marks=marks)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("kind", "order", "waits"), list(orders()))
def test_no_row_is_lost_in_any_order_of_two_power_losses(kind, order, waits):
    database = Database(kind)
    names = [database.first, *database.others]
    for place, seconds in zip(order, waits, strict=True):
        database.switch(names[place], seconds=seconds)
    database.recover()


@pytest.mark.tier("all")
@pytest.mark.parametrize("kind", ["two", "fenced", "device"])
def test_rows_are_lost_if_any_replica_may_be_promoted(kind, monkeypatch):
    monkeypatch.setattr(Table, "guards_replicas", lambda self, group: False)
    database = Database(kind)
    with pytest.raises(RowsLostError):
        database.switch(*database.others, database.first, *database.others)


@pytest.mark.tier("all")
@pytest.mark.parametrize("kind", ["two", "fenced", "device"])
def test_primary_that_continued_alone_is_promoted_when_it_boots_alone(kind):
    database = Database(kind)
    database.switch(*database.others, database.first, database.first)
    assert database.primaries == [database.first]


@pytest.mark.tier("all")
@pytest.mark.parametrize("kind", ["fenced", "device", "three"])
def test_current_replica_takes_over_without_an_operator(kind):
    database = Database(kind)
    database.cluster.node(database.first).power_off()
    assert database.cluster.wait(lambda: database.primaries, 20)


NODE_LOST = """
seed 86
nodes 1 2
quorum provider=1 device=1 qnetd=1
heal 30
0 start 1
0 start 2
1 use 1 10 amf
12 {fault}
30.5 use {survivor} 99 amf
30.5 amf.watch {survivor} 99 12
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize("fault", ["leave", "crash", "unplug"])
@pytest.mark.parametrize("lost", [1, 2])
def test_checker_demands_a_primary_when_one_of_two_nodes_with_a_device_is_lost(fault, lost):
    plan = parse(NODE_LOST.format(fault=f"{fault} {lost}", survivor=3 - lost))
    result = run(plan)
    assert not result.failed, result.what
    assert Replicas(result.history, "db").must_have_primary()


def test_checker_finds_a_survivor_that_distrusts_its_record():
    plan = parse(NODE_LOST.format(fault="unplug 2", survivor=1))
    violation = run(plan, mutation="amf-never-certain").violation
    assert violation is not None
    assert violation.property == "failover repairs"


def with_standby(name):
    """Return a database on two nodes with a quorum device, and the name of its primary."""
    database, (primary,) = Database("device"), {"alpha", "beta"} - {name}
    if database.primaries != [primary]:
        assert database.cluster.order(Operation.SI_SWAP, "db", primary) == "OK"
        database.work(4)
    assert database.primaries == [primary]
    return database, primary


@pytest.mark.tier("all")
@pytest.mark.parametrize("standby", ["alpha", "beta"])
@pytest.mark.parametrize("fault", ["stop", "power", "cable"])
def test_database_with_a_device_accepts_writes_after_losing_its_standby(fault, standby):
    database, primary = with_standby(standby)
    cluster, records = database.cluster, len(database.cluster.history.records)
    if fault == "cable":
        cluster.partition([1], [2])
        database.is_cut = True
    else:
        (cluster.node(standby).leave if fault == "stop" else cluster.node(standby).power_off)()
    cluster.pass_time(2 * SETTLING)  # without an operator
    assert database.primaries == ["alpha" if fault == "cable" else primary]
    if fault == "stop" or (fault, standby) == ("cable", "beta"):
        assert not any(getattr(one, "event", "") == "demoted" for one in cluster.history.records[records:])
    before = len(database.acknowledged)
    database.work(2)
    assert len(database.acknowledged) > before


def test_standby_that_returns_behind_a_cut_cable_does_not_take_the_vote():
    database, primary = with_standby("alpha")
    database.switch("alpha")
    database.cluster.partition([1], [2])
    database.switch("alpha")
    assert database.primaries == [primary]


@pytest.mark.tier("all")
def test_why_names_the_standby_that_was_lost_together_with_the_device():
    database, primary = with_standby("beta")
    database.cluster.arbiter.cut_off(1, database.cluster.now + SETTLING)
    database.switch("beta", seconds=3 * SETTLING)
    assert database.primaries == []
    assert "To lose no data, bring beta back into the cluster." in database.why(primary)
    database.recover()


def test_token_rests_while_synchronisation_waits_for_the_device(monkeypatch):
    cluster, steps, process = Database("device").cluster, [], VoteQuorum.sync_process
    monkeypatch.setattr(VoteQuorum, "sync_process", lambda self: steps.append(cluster.now) or process(self))
    cluster.arbiter.SILENCE = 3.5  # longer than a new ring takes to form
    cluster.node("beta").power_off()
    cluster.pass_time(SETTLING)
    waited = steps[-1] - steps[0]
    assert waited > 0.2
    assert len(steps) < 10 + waited / PACED_STEP_INTERVAL


@pytest.mark.tier("all")
def test_majority_promotes_a_current_replica_after_all_nodes_lost_power():
    database = Database("three")
    database.switch(*database.rows, seconds=0)
    database.switch(*database.others, seconds=0)
    assert database.cluster.wait(lambda: database.primaries, 30)
    database.work(1)


def test_gone_does_not_promote_a_replica_whose_unfenced_primary_may_have_continued():
    database = Database("two")
    database.cluster.partition([1], [2])
    database.is_cut = True
    database.work(SETTLING)
    assert database.acknowledged > database.rows[database.others[0]]
    database.switch(database.first)
    assert database.primaries == []
    database.cluster.heal()
    database.is_cut = False
    database.recover()


def test_only_the_explicit_command_promotes_a_stale_replica():
    database = Database("two", DB.replace("standby = all", "standby = all\n prepare = /bin/follow"))
    cluster, first, (other,) = database.cluster, database.first, database.others
    assert "use move" in cluster.order(Operation.PROMOTE_WITH_DATA_LOSS, "db", other)
    database.switch(other, first, other)
    assert cluster.running("db", "pgsql") == [], "prepare has no primary to follow"
    why = database.why(other)
    assert f"{first} may have newer data" in why
    assert (
        f"is permanently lost, run: aisctl service promote db {other} --accept-data-loss" in why
    )
    assert "not a member" in cluster.order(Operation.PROMOTE_WITH_DATA_LOSS, "db", first, at=other)
    assert cluster.order(Operation.PROMOTE_WITH_DATA_LOSS, "db", other, at=other) == "OK"
    database.acknowledged &= database.rows[other]
    database.rows[first].clear()
    database.work(SETTLING)
    assert database.primaries == [other]
    database.switch(other, seconds=0)
    database.recover()
    assert database.primaries == [other], "the operator's choice outranks the former primary's record"


@pytest.mark.tier("all")
def test_promotion_waits_for_the_disk_and_why_says_so():
    database = Database("three")
    cluster = database.cluster
    for name in database.others:
        cluster.node(name).disk.stall(20.0)
    database.switch(database.first)
    assert database.primaries == []
    assert "not yet stored on" in database.why(database.others[0])
    assert cluster.wait(lambda: database.primaries, 20)
