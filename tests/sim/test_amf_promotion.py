"""Replicas of a service: one is promoted, the best of the others takes over."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.icmap import u32
from aisexec.sim.cluster.history import Called, Heard
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.sa import pack_name
from tests.harness.failover import NAMES, Failover
from tests.sim.test_amf_fencing import FENCE, TWO

DB = """
service db {
    address = 192.0.2.10/24
    agent = ocf:heartbeat:pgsql
    standby = all
}
"""


def events(cluster, begin=0):
    """What agents and guards have done, but for the clients of the agents."""
    found = []
    for one in cluster.history.records[begin:]:
        if isinstance(one, Heard) and one.event in ("runs", "ended", "promoted", "demoted"):
            name = one.content[0].partition(",")[0].removeprefix("safComp=")
            found.append(f"{NAMES[one.life[0] - 1]} {name} {one.event}")
    return found


def promoted(cluster):
    found = {}
    for one in cluster.history.records:
        if isinstance(one, Heard) and one.event in ("promoted", "demoted"):
            found[NAMES[one.life[0] - 1]] = one.event == "promoted"
    return [name for name, now in found.items() if now]


def scores(cluster):
    """Those that were said last."""
    return {
        NAMES[one.life[0] - 1]: one.about[0]
        for one in cluster.history.records
        if isinstance(one, Called) and one.request == "amf.score"
    }


@pytest.fixture
def cluster():
    cluster = Failover(DB).start()
    assert cluster.wait(lambda: cluster.running("db", "address"), 20)
    assert sorted(cluster.running("db", "pgsql")) == ["alpha", "beta", "gamma"]
    return cluster


def best(cluster, *names):
    found = scores(cluster)
    return max(names, key=found.__getitem__)


def test_the_best_replica_is_promoted_and_has_the_address(cluster):
    first = best(cluster, "alpha", "beta", "gamma")
    assert promoted(cluster) == cluster.running("db", "address") == [first]
    told = events(cluster)
    assert told.index(f"{first} pgsql promoted") < told.index(f"{first} address runs")


def test_the_best_of_the_others_takes_over(cluster):
    first = promoted(cluster)[0]
    others = [name for name in NAMES[:3] if name != first]
    cluster.pass_time(0.5)
    begin = len(cluster.history.records)
    cluster.node(first).end("crash")
    second = best(cluster, *others)
    assert cluster.wait(lambda: cluster.running("db", "address") == [second], 20)
    cluster.node(first).start()
    assert cluster.wait(lambda: first in cluster.running("db", "pgsql"), 20)
    cluster.pass_time(5)
    assert f"{second} pgsql ended" not in events(cluster, begin)
    assert cluster.running("db", "address") == [second]


def test_a_move_demotes_before_the_address_goes(cluster):
    first = promoted(cluster)[0]
    second = next(name for name in NAMES[:3] if name != first)
    cluster.pass_time(0.5)
    begin = len(cluster.history.records)
    assert cluster.order(Operation.SI_SWAP, "db", second) == "OK"
    assert cluster.wait(lambda: cluster.running("db", "address") == [second], 20)
    cluster.pass_time(2)
    assert events(cluster, begin) == [
        f"{first} pgsql demoted", f"{first} address ended",
        f"{second} pgsql promoted", f"{second} address runs",
    ]  # fmt: skip


def test_a_primary_that_fails_is_replaced_and_stands_by(cluster):
    first = promoted(cluster)[0]
    cluster.pass_time(0.5)
    cluster.node(first).programs_held.kill("db", "pgsql")
    assert cluster.wait(lambda: cluster.running("db", "address") not in ([], [first]), 20)
    assert cluster.wait(lambda: len(cluster.running("db", "pgsql")) == 3, 20)
    assert len(promoted(cluster)) == 1


def test_a_replica_that_fails_is_started_again(cluster):
    first = promoted(cluster)[0]
    other = next(name for name in NAMES[:3] if name != first)
    cluster.pass_time(0.5)
    begin = len(cluster.history.records)
    cluster.node(other).programs_held.kill("db", "pgsql")
    assert cluster.wait(lambda: len(cluster.running("db", "pgsql")) == 3, 20)
    assert events(cluster, begin) == [f"{other} pgsql ended", f"{other} pgsql runs"]


@pytest.mark.parametrize("everywhere", [False, True])
def test_a_primary_stays_one_when_its_executive_is_started_anew(cluster, everywhere):
    first = promoted(cluster)[0]
    cluster.pass_time(1)
    begin = len(cluster.history.records)
    for name in NAMES[:3] if everywhere else [first]:
        cluster.node(name).programs_held.restart("kill")
    cluster.pass_time(20)
    cluster.settle(cluster.nodes)
    assert events(cluster, begin) == []
    assert promoted(cluster) == cluster.running("db", "address") == [first]
    cluster.node(first).end("crash")
    assert cluster.wait(lambda: cluster.running("db", "address") not in ([], [first]), 20)


SEVERAL = """
service db {
    agent = ocf:heartbeat:galera
    promoted = NUMBER
}
service entry {
    address = 192.0.2.10/24
    with = db
}
"""


def test_a_primary_that_cannot_say_so_when_its_executive_is_started_anew_is_not_promoted_again(cluster):
    first = promoted(cluster)[0]
    cluster.pass_time(1)
    begin = len(cluster.history.records)
    node = cluster.node(first)
    node.programs_held.restart("kill")
    node.programs_held.trouble("bad monitor", "db", 0.5)
    cluster.pass_time(3)
    assert events(cluster, begin) == []


@pytest.mark.parametrize(("number", "count"), [("all", 3), ("2", 2)])
def test_several_are_promoted_and_an_address_is_where_one_is(number, count):
    cluster = Failover(SEVERAL.replace("NUMBER", number)).start()
    assert cluster.wait(lambda: len(promoted(cluster)) == count and cluster.running("entry", "address"), 20)
    assert len(cluster.running("db", "galera")) == 3
    cluster.pass_time(0.5)
    first = cluster.running("entry", "address")[0]
    assert first in promoted(cluster)
    others = [f"{name} galera ended" for name in promoted(cluster) if name != first]
    begin = len(cluster.history.records)
    cluster.node(first).end("crash")
    assert cluster.wait(lambda: cluster.running("entry", "address") not in ([], [first]), 20)
    assert cluster.running("entry", "address")[0] in promoted(cluster)
    cluster.node(first).start()
    assert cluster.wait(lambda: len(cluster.running("db", "galera")) == 3, 20)
    cluster.pass_time(5)
    assert len(promoted(cluster)) == count
    assert not set(others) & set(events(cluster, begin))


@pytest.mark.parametrize("first", ["ill", "primary"])
def test_a_primary_that_all_have_forgotten_stays_the_only_one(cluster, first):
    """Its guard has it yet; on another node the agent can neither say whether it runs nor stop it."""
    (primary,) = promoted(cluster)
    ill, third = (name for name in NAMES[:3] if name != primary)
    assert cluster.order(Operation.MAINTENANCE_ON, primary) == "OK"
    cluster.pass_time(1)
    begin = len(cluster.history.records)
    cluster.node(primary).end("crash")
    for name in (ill, third):
        cluster.node(name).power_off()
    cluster.node(ill).programs_held.trouble("ill", "db", 4.0)
    for name in (ill, third, primary) if first == "ill" else (primary, third, ill):
        cluster.node(name).start()
        cluster.pass_time(1)
    cluster.pass_time(30)
    assert cluster.order(Operation.MAINTENANCE_OFF, primary) == "OK"
    cluster.pass_time(30)
    assert [one for one in events(cluster, begin) if "moted" in one] == []
    assert sorted(cluster.running("db", "pgsql")) == list(NAMES[:3])


@pytest.mark.parametrize(("score", "expected"), [("1000", True), ("-INFINITY", False)])
def test_a_score_counts_that_is_given_while_the_primary_is_being_fenced(score, expected):
    cluster = Failover(DB, 2, FENCE, quorum=TWO).start()
    assert cluster.wait(lambda: promoted(cluster), 20)
    (primary,) = promoted(cluster)
    other = "beta" if primary == "alpha" else "alpha"
    cluster.outlets.delay = 9.0
    cluster.pass_time(1)
    cluster.node(primary).end("lost")
    cluster.pass_time(4)
    name, value, layout = b"master-db.pgsql", score.encode(), amf.AMF_ATTRIBUTE_REQUEST
    size = layout.size + len(name) + len(value)
    head = amf.AmfRequest.ATTRIBUTE, size, amf.Keep.WRITE, amf.Scope.NODE, len(name), len(value)
    cluster.ask(layout.pack(layout.cls(*head, pack_name(b""))) + name + value, other)
    cluster.pass_time(30)
    assert cluster.outlets.switched == [(primary, "off")]
    assert promoted(cluster) == [other] * expected


def test_of_two_nodes_a_replica_that_has_forgotten_its_partner_is_not_promoted():
    cluster = Failover(DB, 2, quorum=replace(TWO, wait_for_all=False)).start()
    assert cluster.wait(lambda: promoted(cluster), 20)
    (primary,) = promoted(cluster)
    other = "beta" if primary == "alpha" else "alpha"
    cluster.pass_time(1)
    cluster.partition([1], [2])
    cluster.node(other).programs_held.restart("kill")
    cluster.pass_time(15)
    cluster.node(other).programs_held.kill("db")
    cluster.pass_time(15)
    assert promoted(cluster) == [primary]
    cluster.node(primary).power_off()
    assert cluster.order(Operation.GONE, primary, at=other) == "OK"
    assert cluster.wait(lambda: promoted(cluster) == [other], 20)


def test_replicas_that_a_reload_removes_are_demoted_and_ended():
    web = "service web {\n run = /usr/bin/web\n}\n"
    cluster = Failover(web + DB, keys={"quorum.expected_votes": u32(3)}).start()
    assert cluster.wait(lambda: promoted(cluster), 20)
    cluster.reload(web)
    assert cluster.wait(lambda: not cluster.running("db", "pgsql"), 20)
    assert (promoted(cluster), cluster.running("db", "address")) == ([], [])
    assert cluster.running("web") == ["alpha"]
