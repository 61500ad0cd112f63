"""A service restarts with the services in its `restart_with` line, and at no other time."""

from __future__ import annotations

from collections import Counter

import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.amf_promotion import promoted
from tests.harness.shared.sim.configurations import TWO
from tests.harness.shared.sim.fencing import LENIENT_FENCE, without_quorum
from tests.harness.shared.sim.records import step_events

PROGRAM = "run = /bin/program"
REPLICAS = "agent = ocf:heartbeat:pgsql\n standby = all"


def service(name, nodes, needed="", steps=PROGRAM):
    relations = f"after = {needed}\n restart_with = {needed}" if needed else ""
    return f"service {name} {{\n {steps}\n nodes = {nodes}\n {relations}\n}}\n"


DB = service("db", "alpha")
NEAR, FAR = service("near", "alpha", "db"), service("far", "beta", "db")
PLAIN = service("plain", "alpha beta", steps=f"{PROGRAM}\n copies = all\n after = db")
ALL_ONCE = {"db": 1, "near": 1, "far": 1}


class Watched(Failover):
    """A running cluster that reports the starts and stops since its start."""

    def __init__(self, conf=DB + NEAR + FAR, nodes=2):
        super().__init__(conf, nodes, **({"keys": LENIENT_FENCE, "quorum": TWO} if nodes == 2 else {}))
        self.start().pass_time(4)
        self.since = len(self.history.records)

    def crash(self, node="alpha", step="program"):
        self.node(node).guard.kill("db", step)

    def changes(self, seconds=3):
        self.pass_time(seconds)
        return [f"{name} {event}" for event, name, _, _ in step_events(self, self.since, "runs", "ended")]

    def starts(self, seconds=3):
        return Counter(change.split()[0] for change in self.changes(seconds) if change.endswith("runs"))

    def assert_started_after_db(self, *names):
        changes = self.changes(6)
        last = {change: place for place, change in enumerate(changes)}
        for name in names:
            assert last.get(f"{name} runs", -1) > max(last["db runs"], last.get(f"{name} ended", 0)), changes


def test_crash_restarts_only_the_named_dependents_and_is_not_their_failure():
    cluster = Watched(DB + NEAR + FAR + PLAIN)
    cluster.crash()
    assert cluster.starts() == ALL_ONCE
    cluster.assert_started_after_db("near", "far")
    assert cluster.changes(0)[:2] == ["db ended", "near ended"]
    table = cluster.engine().table
    assert (table.failures, table.failovers) == ({0: 1}, 0)
    assert {unit.presence.name for unit in table.units} == {"INSTANTIATED"}
    for name in ("near", "far"):
        assert "with db" in str(cluster.read_events(name))


@pytest.mark.parametrize("cause", ["command", "edit"])
def test_planned_restart_is_passed_on(cause):
    cluster = Watched()
    if cause == "command":
        assert cluster.order(Operation.RESTART, "db") == "OK"
    else:
        cluster.reload(DB.replace("/bin/program", "/bin/other") + NEAR + FAR)
    assert cluster.starts() == ALL_ONCE
    cluster.assert_started_after_db("near", "far")


@pytest.mark.parametrize("middle", ["alpha", "beta"])
@pytest.mark.parametrize("last", ["alpha", "beta"])
def test_chain_starts_again_in_order(middle, last):
    cluster = Watched(DB + service("app", middle, "db") + service("web", last, "app"))
    cluster.crash()
    assert [change for change in cluster.changes() if "runs" in change] == ["db runs", "app runs", "web runs"]


def test_copy_restarts_only_the_dependents_on_its_node():
    copies = service("db", "alpha beta", steps=f"{PROGRAM}\n copies = all")
    cluster = Watched(copies + NEAR + FAR + service("third", "gamma", "db"), 3)
    cluster.crash()
    assert cluster.starts() == {"db": 1, "near": 1}


def test_every_copy_of_a_dependent_restarts():
    cluster = Watched(DB + service("app", "alpha beta", "db", f"{PROGRAM}\n copies = all"))
    cluster.crash()
    assert cluster.starts() == {"db": 1, "app": 2}


@pytest.mark.tier("all")
def test_only_the_primary_passes_its_restart_on():
    cluster = Watched(service("db", "alpha beta", steps=REPLICAS) + NEAR + FAR)
    (primary,) = promoted(cluster)
    cluster.crash("beta" if primary == "alpha" else "alpha", "pgsql")
    assert cluster.starts(15) == {"db": 1}
    cluster.crash(primary, "pgsql")
    assert cluster.starts(15) == ALL_ONCE | {"db": 2}


@pytest.mark.parametrize("nodes", ["alpha beta", "beta alpha"])
def test_dependent_with_replicas_gets_a_primary_again(nodes):
    cluster = Watched(DB + service("app", nodes, "db", REPLICAS))
    cluster.crash()
    cluster.assert_started_after_db("app")
    roles = step_events(cluster, cluster.since, "promoted", "demoted")
    assert [role for role, *_ in roles] == ["demoted", "promoted"]
    assert len(cluster.running("app", "pgsql")) == 2


def test_survivor_without_quorum_restarts_both_once():
    cluster = without_quorum(Watched(DB + NEAR))
    cluster.crash()
    assert cluster.changes() == ["db ended", "near ended", "db runs", "near runs"]
    cluster.node("beta").start()
    assert cluster.starts(10) == {"db": 1, "near": 1}


def test_dependent_in_maintenance_keeps_running():
    cluster = Watched()
    for operation in (Operation.MAINTENANCE_ON, Operation.MAINTENANCE_OFF):
        assert [cluster.order(operation, name) for name in ("near", "far")] == ["OK", "OK"]
        if operation is Operation.MAINTENANCE_ON:
            cluster.crash()
        assert cluster.starts() == {"db": 1}


def split_briefly(cluster):
    cluster.partition([1], [2, 3])
    cluster.later(SPLIT, cluster.heal)


SPLIT = 1.0
INTERRUPTIONS = {
    "daemon of db": lambda cluster: cluster.node("alpha").guard.restart("kill"),
    "daemon of far": lambda cluster: cluster.node("beta").guard.restart("kill"),
    "lost node": lambda cluster: cluster.node("gamma").power_off(),
    "reload": lambda cluster: cluster.reload(service("added", "gamma") + DB + NEAR + FAR),
    "split": split_briefly,
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_interruption_after_a_restart_causes_no_other(interruption):
    cluster = Watched(nodes=3)
    cluster.crash()
    assert cluster.starts() == ALL_ONCE
    INTERRUPTIONS[interruption](cluster)
    assert cluster.starts(6) - Counter(["added"]) == ALL_ONCE


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("interruption", INTERRUPTIONS)
@pytest.mark.parametrize("delay", [-0.1, -0.8, 0, 0.003, 0.01, 0.03, 0.06])
def test_interrupted_restart_is_completed(interruption, delay):
    cluster = Watched(nodes=3)
    first, second = (Watched.crash, INTERRUPTIONS[interruption])[:: -1 if delay < 0 else 1]
    first(cluster)
    cluster.pass_time(abs(delay))
    second(cluster)
    cluster.assert_started_after_db("near", "far")


@pytest.mark.parametrize("alone", [1, 2])
def test_restart_in_another_partition_is_passed_on_after_the_merge(alone):
    cluster = Watched(nodes=3)
    sides = [alone], [3 - alone, 3]
    cluster.partition(*sides)
    assert cluster.wait(lambda: all(map(cluster.is_synchronised, sides)), 5)
    cluster.crash()
    cluster.pass_time(0.2)
    cluster.heal()
    assert cluster.starts(6) == ALL_ONCE
    cluster.assert_started_after_db("near", "far")


@pytest.mark.parametrize("node", ["alpha", "beta"])
@pytest.mark.parametrize("delay", [0.01, 0.35])
def test_crash_during_a_restart_of_one_of_two_daemons(node, delay):
    cluster = Watched()
    cluster.node(node).guard.restart("upgrade")
    cluster.pass_time(delay)
    cluster.crash()
    cluster.assert_started_after_db("near", "far")


def test_option_needs_after():
    with pytest.raises(AssertionError, match="far does not start after db"):
        described(DB + FAR.replace("after = db", ""), 2)


def test_adding_the_option_restarts_nothing():
    cluster = Failover(DB + FAR.replace("restart_with = db", ""))
    assert cluster.start().runs("far", "beta")
    since = len(cluster.history.records)
    cluster.reload(DB + FAR)
    cluster.pass_time(3)
    assert cluster.engine().table.cluster.groups[1].restarts_with == (0,)
    assert not step_events(cluster, since, "runs", "ended")
