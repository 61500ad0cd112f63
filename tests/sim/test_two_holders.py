"""Shared locks, slow stops, silent members and storage fences never lead to two holders."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.icmap import text
from aisexec.services.failover.amf.cluster import sync
from aisexec.services.fencing import fencer as fencing
from aisexec.services.fencing.fencer import FenceConfig
from aisexec.services.fencing.unfencing import Unfencing
from aisexec.services.ledger import decision
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.storage import LEDGER_FILE
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Release
from aisexec_tools.sim.cluster import agents
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf import cluster as workload
from aisexec_tools.sim.services.amf import one_active
from tests.harness.shared.sim.amf_stops import started, where
from tests.harness.shared.sim.clusters import three, two
from tests.harness.shared.sim.configurations import FENCE
from tests.harness.shared.sim.fencing import levels
from tests.harness.shared.sim.nodes import ledger

SHARED = """
seed 1
nodes 1 2
quorum provider=1 device=1
heal 36
0 token 2 5
0 start 1
0 start 2
4 use 2 12 lck
4 lck.open 2 12 one
4 lck.lock 2 12 shared 5
4 use 2 13 lck
4 lck.open 2 13 one
4 use 1 11 lck
4 lck.open 1 11 one
8 partition 1/2 25
13 lck.lock 1 11 shared 5
14 lck.run 1 11 15
17 unvoted 1 15
19.3 lck.unlock 2 12
19.3 lck.hold 2 13 5
"""

CONTENDED = """
seed 1
nodes 1 2{third}
quorum provider=1 {quorum}
keys amf.fence={agent} nodelist.node.0.fence=plug=1 nodelist.node.1.fence=plug=2 nodelist.node.2.fence=plug=3
heal 30
0 start 1
0 start 2
{more}
6 use 2 12 lck
6 lck.open 2 12 one
6 lck.hold 2 12 20
7 use 1 11 lck
7 lck.open 1 11 one
7 lck.hold 1 11 20
8 partition {others}/2 20
"""

PAUSED_IN_MAINTENANCE = """
seed 1
nodes 1 2 3
quorum provider=1
keys amf.fence=/usr/bin/fence
heal 30
0 start 1
0 start 2
0 start 3
1 use 2 12 amf
5 amf.order 2 12 maintenance_on cluster
5 use 3 11 lck
5 lck.open 3 11 one
5 lck.hold 3 11 16
8 pause 3 10
9 use 2 13 lck
9 lck.open 2 13 one
9 lck.hold 2 13 20
"""

SLOW_STOP = """
seed 1
nodes 1 2
quorum provider=1 device=1
heal 36
0 token 1 5
0 start 1
0 start 2
3 use 1 11 amf
3 use 2 12 amf
3 amf.order 1 11 lock db
3.5 amf.slow 2 12 db 100
8 partition 1/2 12.7
8.1 unvoted 1 8.9
13 amf.order 2 12 unlock db
"""

NEW_DISK = """
seed 1
nodes 1 2
quorum provider=1 device=1
heal 42
0 start 1
0 start 2
4 unplug 1
5 lose 2
9 start 2
12 use 2 10 amf
12 amf.gone 2 10 1
13 use 2 12 lck
13 lck.open 2 12 one
13 lck.hold 2 12 1000
17 partition 1/2 25
18 start 1
19 use 1 11 lck
19 lck.open 1 11 one
19 lck.hold 1 11 1000
"""

TWO_CRASHES = """
seed 1
nodes 1 2 3
quorum provider=1
heal 9
0 start 1
0 start 2
0 start 3
4 use 3 11 lck
4 lck.open 3 11 one
4 lck.hold 3 11 1000
6 crash 3
6.02 start 3
6.12 crash 2
6.14 start 2
6.2 use 2 12 lck
6.2 lck.open 2 12 one
6.2 lck.hold 2 12 1000
"""

LONGER_TOKEN = """
seed 1
nodes 1 2 3
quorum provider=1
keys amf.fence=fence_scsi nodelist.node.0.fence=plug=1 nodelist.node.1.fence=plug=2 \
nodelist.node.2.fence=plug=3
heal 33
0 token 1 5
0 start 1
0 start 2
0 start 3
1 use 2 10 amf
9 partition 1/2,3 24
"""

FENCED_PAIR = """
seed 1
nodes 1 2
quorum provider=1 two_node=1 wait_for_all=1
keys amf.fence=fence_scsi nodelist.node.0.fence=plug=1 nodelist.node.1.fence=plug=2
heal 30
0 start 1
0 start 2
1 use 2 10 amf
8 partition 1/2 22
"""

REUSED_RING_IDS = """
seed 1
nodes 1 2 3 4 5
quorum provider=1
heal 32
0 start 1
0 start 2
0 start 3
0 start 4
0 start 5
2 partition 1,2/3,4,5 6
5 crash 5
5.1 start 5
6 crash 5
6.1 start 5
7 crash 5
7.1 start 5
7.9 partition 1,2,3,4/5 12.1
7.9 rewind 3 4
7.9 rewind 4 4
8 token 4 10
8.2 start 3
8.2 start 4
17 use 4 14 lck
17 lck.open 4 14 one
17 lck.hold 4 14 1000
17 use 1 12 lck
17 lck.open 1 12 one
20 partition 1,5/2,3/4 4
24 partition 1,2,3/4/5 8
28 use 2 13 lck
28 lck.open 2 13 one
28 lck.hold 2 13 1000
"""


def by_time(facts, wait, judge=decision.judge):
    """Replace `decision.judge`, so that an expired lease releases locks."""
    absence = judge(facts, wait)
    return absence._replace(needs_proof=absence.needs_proof & Use.SERVICES)


def assert_passes(plan):
    result = run(parse(plan))
    assert not result.failed, result.what


def assert_needs_rule(plan, broken, monkeypatch, *patch):
    """Assert that a plan passes, and violates the property `broken` once the patch has removed the rule."""
    assert_passes(plan)
    monkeypatch.setattr(*patch)
    assert run(parse(plan)).violation.property == broken


@pytest.mark.tier("all")
def test_maintenance_does_not_waive_the_fence_that_protects_a_lock(monkeypatch):
    assert_needs_rule(PAUSED_IN_MAINTENANCE, "lock exclusion", monkeypatch, decision, "judge", by_time)


def test_shared_lock_is_not_made_exclusive_while_the_other_side_may_share_it():
    assert_passes(SHARED)


def test_outdated_table_with_a_higher_ring_id_frees_no_lock():
    assert_passes(REUSED_RING_IDS)


@pytest.mark.tier("all")
def test_maintenance_does_not_waive_the_fence_of_two_nodes(monkeypatch):
    more = "4 use 1 10 amf\n4 amf.order 1 10 maintenance_on cluster"
    plan = CONTENDED.format(third="", quorum="two_node=1 takeover=1", agent="/bin/off", more=more, others="1")
    assert_needs_rule(plan, "lock exclusion", monkeypatch, decision, "judge", by_time)


@pytest.mark.tier("all")
@pytest.mark.parametrize("nodes", [2, 3])
def test_storage_fence_frees_no_lock_that_is_still_in_use(nodes, monkeypatch):
    pair = {"third": "", "quorum": "two_node=1", "more": "", "others": "1"}
    triple = {"third": " 3", "quorum": "", "more": "0 start 3", "others": "1,3"}
    plan = CONTENDED.format(agent="fence_scsi", **pair if nodes == 2 else triple)
    assert_needs_rule(plan, "lock exclusion", monkeypatch, fencing, "_cuts_power", lambda level: True)


def test_service_moves_after_a_storage_fence_only_when_it_has_stopped():
    cluster = three(levels("disk"))
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: "beta" in cluster.running("web"), 30)
    assert cluster.running("web") == ["beta"]
    cluster.pass_time(1)
    for use in (Use.LOCKS, Use.DURABLE):
        assert ledger(cluster, "beta").decision.is_released(1, use)


def test_storage_fence_releases_nothing_of_a_node_without_a_lease():
    cluster = two(levels("disk"))
    assert ledger(cluster, "beta").explain.release_of(1) is Release.OPERATOR
    cluster.node("alpha").end("crash")
    assert not cluster.wait(lambda: "beta" in cluster.running("web"), 30)
    assert (cluster.fence_devices.registered, cluster.running("web")) == ({2}, ["alpha"])
    assert not any(ledger(cluster, "beta").decision.is_released(1, use) for use in Use)
    assert "its fence has cut no power. Bring" in cluster.why("web", at="beta")[-1]
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta")


@pytest.mark.tier("all")
def test_lease_of_a_new_disk_ends_before_a_fresh_term_grants():
    assert_passes(NEW_DISK)


@pytest.mark.tier("all")
def test_client_of_a_crashed_daemon_keeps_its_time_to_stop_through_two_terms(monkeypatch):
    assert_needs_rule(TWO_CRASHES, "lock exclusion", monkeypatch, Ledger, "wait_for_clients", lambda *_: None)


@pytest.mark.tier("all")
def test_mount_is_not_kept_after_a_pause_if_the_fence_cuts_no_power(monkeypatch):
    plan = parse(LONGER_TOKEN + "19 snapshot 1 1.5\n")
    assert not run(plan, checkers=[one_active.check]).failed
    monkeypatch.setattr(FenceConfig, "always_powers_off", lambda *_: True)
    assert run(plan, checkers=[one_active.check]).violation.property == "one active"


def test_fence_cannot_be_waived_for_a_node_that_may_keep_its_mount_after_a_pause():
    cluster = three(levels("board"))
    cluster.fence_devices.fails = True
    cluster.partition([1], [2, 3])
    beta = ledger(cluster, "beta")
    assert cluster.wait(lambda: 1 in beta.decision.absences, 10)
    for name in ("beta", "gamma"):
        cluster.node(name).executive.map.set("amf.fence_required", text("no"))
    assert not cluster.wait(lambda: beta.decision.is_released(1, Use.LOCKS), 15)
    assert "beta" not in cluster.running("web")
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta")
    assert cluster.wait(lambda: not beta.decision.requires_fence, 10)


@pytest.mark.tier("all")
def test_node_with_a_longer_token_timeout_does_not_undo_its_fence(monkeypatch):
    """Node 1 checks its access just after the fence, and before it has noticed the partition."""
    plan = parse(
        LONGER_TOKEN.replace("9 partition 1/2,3 24", "8 partition 1/2,3 6").replace("heal 33", "heal 14")
    )

    def disk_events():
        records = Simulation(plan, trace=False).run().history.records
        while_cut_off = (one for one in records if isinstance(one, Notified) and 8 < one.at < 14)
        return [one.event for one in while_cut_off if one.event in ("disk on", "disk off")]

    assert disk_events() == ["disk off"]
    may_unfence = Unfencing._may_unfence
    monkeypatch.setattr(Unfencing, "_may_unfence", lambda self, since: may_unfence(self, 0.0))
    assert disk_events() == ["disk off", "disk on"]


def test_fenced_node_retries_its_services_only_after_their_delay():
    result = run(parse(FENCED_PAIR), events_max=100_000)
    assert not result.failed, result.what


@pytest.mark.tier("all")
def test_node_that_is_still_stopping_is_awaited_after_a_merge(monkeypatch):
    """The service `db` is made a plain agent here, which has no record of its replicas to protect it."""
    monkeypatch.setattr(workload, "REPLICA", replace(workload.REPLICA, standby=False, promotes=False))
    monkeypatch.setattr(one_active, "REPLICA", replace(workload.REPLICA, name="none"))
    metadata = agents.METADATA.replace('"stop" timeout="2s"', '"stop" timeout="8s"')
    monkeypatch.setattr(agents, "METADATA", metadata)
    monkeypatch.setattr(sync, "_precedence", lambda version, _: min(version.members))  # the older table wins
    assert_passes(SLOW_STOP)


@pytest.mark.tier("all")
@pytest.mark.parametrize("restarted", [(1, 2, 3), (1, 2)], ids=["startup", "hello"])
def test_no_timeout_overrides_a_member_whose_stop_has_failed(restarted):
    cluster = started(FENCE)
    cluster.fence_devices.fails = True
    cluster.node("alpha").guard.inject("wedged", "db", 1000)
    cluster.partition([1], [2], [3])
    cluster.pass_time(10)
    for nodeid in restarted:
        cluster.nodes[nodeid].end("crash")
    cluster.pass_time(1)
    cluster.heal()
    for nodeid in restarted:
        cluster.nodes[nodeid].start()
    assert not cluster.wait(lambda: where(cluster, "db") != ["alpha"], 30)
    assert "Database cannot be stopped" in " ".join(cluster.why("db", at="beta"))
    assert "fencing of alpha" in cluster.why("db", at="beta")[-1]
    cluster.fence_devices.fails = False
    assert cluster.wait(lambda: where(cluster, "db") == ["beta"], 60)


RELIED_NOT_STORED = """
seed 1
nodes 1 2 3
quorum provider=1
heal 40
0 token 1 10
0 stall 2 3
0 stall 3 3
0 start 1
0 start 2
0 start 3
1 use 2 10 amf
9.9 token 1 1
10 crash 1
10 unplug 2
10 unplug 3
10.1 start 1
10.1 start 2
11.5 crash 1
11.6 start 3
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize(("full", "lease"), [((1, 2), 3.2), ((1,), 23.0)])
def test_longer_lease_is_used_only_once_disks_that_cover_have_it(full, lease):
    simulation = Simulation(parse(RELIED_NOT_STORED), trace=False)
    network, seen = simulation.network, []

    def refuse_ledger(disk):
        store, is_stored, failed = disk.store, disk.is_stored, set()

        def store_unless_full(name, content):
            failed.discard(name)
            if name == LEDGER_FILE and network.now < 10:
                failed.add(name)
            else:
                store(name, content)

        disk.store, disk.is_stored = store_unless_full, lambda name: name not in failed and is_stored(name)

    for nodeid in full:
        refuse_ledger(network.nodes[nodeid].disk)
    network.at(9.8, lambda: seen.append(network.nodes[1].executive.services[Ledger.id].decision.lease))
    history = simulation.run().history
    network.end()
    one_active.check(history)
    assert seen == [lease]
