"""No acknowledged row is lost in any order of two power losses, if the operator follows `why`."""

from __future__ import annotations

import re
from itertools import permutations, product

import pytest

from aisexec.config.types.quorum import DeviceOptions, QuorumOptions
from aisexec.node.sync import PACED_STEP_INTERVAL
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.arbiter import Arbiter
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf.promotable import Replicas
from tests.harness.failover import NAMES, Failover
from tests.sim.test_amf_fencing import FENCE, TWO
from tests.sim.test_amf_promotion import DB, promoted

DEVICE = DeviceOptions(
    votes=1, timeout=round(Arbiter.TRUST * 1000), sync_timeout=round(Arbiter.SILENCE * 2000)
)
CLUSTERS = {
    "two": (2, {}, TWO),
    "fenced": (2, FENCE, TWO),
    "device": (2, {}, QuorumOptions(device=DEVICE)),
    "three": (3, {}, QuorumOptions()),
}
STALE_FIRST = (1, 0, 1, 0)
"""The order in which the stale replica boots alone. The other orders belong to the matrix."""
SETTLING = 9
"""Seconds that suffice for any failover, including the delay of a fence race."""


class RowsLostError(AssertionError):
    """A promoted replica lacks an acknowledged row."""


class Database:
    """A cluster with a model of synchronous replication, a client that writes, and an operator.

    As the pgsql agent does, the primary continues without a replica once it has set an attribute for it.
    The scores are arbitrary, so only the cluster keeps a stale replica from being promoted.
    """

    def __init__(self, kind, service=DB):
        count, keys, quorum = CLUSTERS[kind]
        self.cluster = Failover(service, count, keys, quorum=quorum).start()
        self.rows = {name: set() for name in NAMES[:count]}
        self.acknowledged = set()
        self.is_cut = False
        self._synchronous = {}
        assert self.cluster.wait(lambda: self.cluster.running("db", "address"), 20)
        (self.first,) = self.primaries
        self.others = [name for name in self.rows if name != self.first]
        self.work(2)

    @property
    def primaries(self):
        return promoted(self.cluster)

    def work(self, seconds):
        """Let the client write and the operator act, once a second."""
        for _ in range(seconds):
            self.cluster.pass_time(1)
            self._synchronous = {name: self._synchronous.get(name, set()) for name in self.primaries}
            for name in self._synchronous:
                self._write(name)
            if not self.primaries:
                self._follow_advice()

    def _write(self, primary):
        if lost := self.acknowledged - self.rows[primary]:
            raise RowsLostError(f"{primary} lacks {len(lost)} of {len(self.acknowledged)} rows")
        following = set() if self.is_cut else set(self.cluster.running("db", "pgsql")) - {primary}
        synchronous = self._synchronous[primary]
        synchronous -= {name for name in sorted(synchronous - following) if self.disconnect(primary, name)}
        synchronous |= following
        if synchronous == following:
            row = len(self.acknowledged)
            self.rows[primary].add(row)
            self.rows |= {name: set(self.rows[primary]) for name in following}
            self.acknowledged.add(row)

    def disconnect(self, primary, replica):
        """Return True if the primary's agent could mark the replica, which needs a ring without it."""
        if NAMES.index(replica) + 1 in self.cluster.engine(primary).table.present:
            return False
        name, value, layout = b"data-status", b"DISCONNECT", amf.AMF_ATTRIBUTE_REQUEST
        head = amf.AmfRequest.ATTRIBUTE, layout.size + len(name) + len(value), amf.AttributeOperation.WRITE
        fields = *head, amf.Scope.NODE_PERMANENT, len(name), len(value), pack_name(replica.encode())
        answer = self.cluster.ask(layout.pack(layout.cls(*fields)) + name + value, primary)
        return bool(answer) and RESPONSE_HEADER.unpack(answer).error == CsError.OK

    def _follow_advice(self):
        for name in self.rows:
            if self.cluster.node(name).serving:
                for node in set(
                    re.findall(r"aisctl node confirm-off (\w+)", self.why(name))
                ):
                    if not self.cluster.node(node).powered:
                        self.cluster.order(Operation.GONE, node, at=name)

    def why(self, name):
        return "\n".join(self.cluster.why("db", name))

    def switch(self, *names, seconds=SETTLING):
        """Cut the power of each node that has power, boot each other one, and work after each step."""
        for name in names:
            node = self.cluster.node(name)
            (node.power_off if node.powered else node.power_on)()
            self.work(seconds)

    def recover(self):
        """Boot all nodes, and check that the database accepts writes again."""
        for name in self.rows:
            self.cluster.node(name).power_on()
        self.work(SETTLING)
        before = len(self.acknowledged)
        self.work(2)
        assert len(self.acknowledged) > before, self.why(self.first)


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


@pytest.mark.tier("test")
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


@pytest.mark.tier("test")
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


@pytest.mark.tier("test")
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
