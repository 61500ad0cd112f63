"""A replica that a primary has left behind is not promoted, also if the primary could not record that."""

import os
from math import inf

import pytest

from aisexec.services.failover.amf.cluster.replica_keeper import ReplicaKeeper
from aisexec.services.failover.amf.table import preferences
from aisexec_ipc.status.advice import Act, act
from aisexec_tools.sim.cluster.history import Violation
from tests.sim.pairs import events
from tests.sim.pairs.durable_sequence import Role
from tests.sim.pairs.replica_sequence import (
    WRITE_TIME,
    DatabaseCluster,
    Scores,
    Sequence,
    all_sequences,
    play,
)
from tests.sim.pairs.table import REPLICATED, Defect, Layout

SEED = int(os.environ.get("AISEXEC_PAIRS_SEED", "4"))


@pytest.mark.tier("all")
@pytest.mark.parametrize("sequence", list(all_sequences(SEED)), ids=str)
def test_every_sequence(sequence):
    assert play(sequence) is Role.WRITER


@pytest.mark.tier("all")
@pytest.mark.parametrize("defect", [Defect.FULL_DISK, Defect.HUNG_DISK])
def test_last_primary_wins_at_equal_scores(defect):
    assert play(Sequence(Layout.TWO_FENCED, defect, Role.WRITER, Role.STALE, Scores.EQUAL)) is Role.WRITER


def lose_both_beside_a_full_disk(cluster):
    cluster.begin_defect(Defect.FULL_DISK, cluster.writer)
    cluster.lose_in_turn(cluster.stale, cluster.writer)


def boot_with_a_slow_replica(cluster):
    """Boot both nodes, so that the stale replica finishes its start after the disk's fault is known."""
    cluster.boot(cluster.writer)
    cluster.site.wait(3)
    cluster.boot(cluster.stale)


def fail_to_stop_the_primary(cluster):
    """Stop the service, power off the primary that goes on writing, and start the service."""
    third = cluster.nodes[2]
    for fault in "bad demote", "stuck":
        cluster.writer.guard.inject(fault, REPLICATED, inf)
    cluster.run(third, "service", "stop", REPLICATED, "--no-wait")
    cluster.site.wait(WRITE_TIME)
    assert cluster.wait_for_primary() is cluster.writer
    cluster.lose_in_turn(cluster.writer)
    cluster.aisctl(third, "node", "confirm-off", cluster.writer.name)
    cluster.run(third, "service", "start", REPLICATED, "--no-wait")


@pytest.mark.tier("all")
def test_primary_with_a_full_disk_is_promoted_again():
    with DatabaseCluster(Layout.TWO_FENCED, scores=Scores.ROWS) as cluster:
        lose_both_beside_a_full_disk(cluster)
        boot_with_a_slow_replica(cluster)
        assert cluster.wait_for_primary() is cluster.writer
        cluster.repair(cluster.writer)
        cluster.site.wait(5)
        events.power_loss(cluster, cluster.writer)
        assert cluster.wait_for_primary() is cluster.stale


def test_replica_that_was_stopped_beside_a_running_primary_needs_consent():
    with DatabaseCluster(Layout.THREE_UNFENCED) as cluster:
        fail_to_stop_the_primary(cluster)
        assert cluster.wait_for_primary() is None
        (step,) = (step for step in cluster.service(cluster.stale).advice.steps if step.may_lose_data)
        cluster.run(cluster.stale, *step.argv[1:])
        assert cluster.wait_for_primary() is cluster.stale


@pytest.mark.parametrize(
    ("layout", "steps"),
    [
        (Layout.TWO_FENCED, (lose_both_beside_a_full_disk, boot_with_a_slow_replica)),
        (Layout.THREE_UNFENCED, (fail_to_stop_the_primary,)),
    ],
)
def test_checker_finds_the_stale_promotions_of_a_keeper_without_fallbacks(layout, steps, monkeypatch):
    monkeypatch.setattr(ReplicaKeeper, "_verify_stored_record", lambda keeper, group: True)
    monkeypatch.setattr(ReplicaKeeper, "_drop_lagging_replicas", lambda keeper, group: None)
    monkeypatch.setattr(preferences, "by_last_primary", lambda table, group, choice: choice)
    cluster = DatabaseCluster(layout, scores=Scores.ROWS)

    def run():
        with cluster:
            for step in steps:
                step(cluster)
            cluster.wait_for_primary()

    with pytest.raises(Violation, match="newest data"):
        run()


def test_stale_replica_waits_while_the_primary_with_the_full_disk_cannot_start():
    with DatabaseCluster(Layout.TWO_FENCED) as cluster:
        lose_both_beside_a_full_disk(cluster)
        cluster.boot(cluster.writer)
        cluster.writer.guard.inject("bad start", REPLICATED, inf)
        cluster.boot(cluster.stale)
        assert cluster.wait_for_primary() is None
        cluster.repair(cluster.writer)
        events.restart(cluster, cluster.writer)
        assert cluster.wait_for_primary() is None


@pytest.mark.tier("all", after=2)
@pytest.mark.parametrize("seconds", [0.3, 0.05, 0.1, 0.6, 1.0, 1.1, 1.5, 3])
@pytest.mark.parametrize("role", ["stale", "writer"])
def test_power_fails_again_during_the_return(role, seconds):
    with DatabaseCluster(Layout.TWO_FENCED) as cluster:
        lose_both_beside_a_full_disk(cluster)
        for node in cluster.nodes:
            cluster.boot(node)
        cluster.site.wait(seconds)
        events.power_loss(cluster, getattr(cluster, role))
        cluster.site.wait(WRITE_TIME)
        cluster.follow_advice()
        assert cluster.wait_for_primary() is cluster.writer


@pytest.mark.tier("all")
@pytest.mark.parametrize("defect", [Defect.FULL_DISK, Defect.HUNG_DISK])
def test_replica_that_has_run_alone_waits_for_the_start_of_the_last_primary(defect):
    with DatabaseCluster(Layout.TWO_FENCED, scores=Scores.ROWS) as cluster:
        cluster.begin_defect(defect, cluster.writer)
        cluster.lose_in_turn(cluster.stale, cluster.writer)
        cluster.boot(cluster.stale)
        cluster.site.wait(events.BOOT_TIME)
        cluster.run(cluster.stale, "node", "confirm-off", cluster.writer.name)
        assert cluster.wait_for_primary() is None
        assert cluster.site.history.edits.replicas[-1].until == inf, "the stale replica runs"
        cluster.boot(cluster.writer)
        assert cluster.wait_for_primary() is cluster.writer


@pytest.mark.parametrize("obstacle", ["dead fence", "maintenance"])
def test_primary_records_a_lost_replica_although_it_may_not_act(obstacle):
    with DatabaseCluster(Layout.TWO_FENCED) as cluster:
        if obstacle == "maintenance":
            cluster.run(cluster.writer, "maintenance", "on")
        else:
            cluster.site.set_fence_broken(cluster.stale.nodeid, True)
        cluster.lose_in_turn(cluster.stale, cluster.writer)
        cluster.stale.guard.software.agents.scorer = lambda: 1000
        for node in cluster.nodes:
            cluster.boot(node)
        cluster.site.wait(5)
        cluster.aisctl(cluster.writer, "maintenance", "off")
        assert cluster.wait_for_primary() is cluster.writer


@pytest.mark.tier("all")
def test_primary_with_a_full_disk_tells_the_members_of_a_second_lost_replica():
    with DatabaseCluster(Layout.THREE_UNFENCED, replicas=3) as cluster:
        cluster.begin_defect(Defect.FULL_DISK, cluster.writer)
        events.reboot(cluster, cluster.nodes[2])
        cluster.site.wait(3)
        cluster.lose_in_turn(cluster.stale, cluster.writer)
        cluster.boot(cluster.stale)
        assert cluster.wait_for_primary() is None
        cluster.follow_advice()
        assert cluster.wait_for_primary() is cluster.writer


@pytest.mark.tier("all")
def test_fallback_outranks_a_version_that_only_an_absent_node_has_stored():
    with DatabaseCluster(Layout.THREE_UNFENCED, replicas=3) as cluster:
        stale, writer, third = cluster.nodes
        cluster.begin_defect(Defect.FULL_DISK, writer)
        cluster.lose_in_turn(third)
        for node in stale, writer:
            events.power_loss(cluster, node)
        for node in writer, third:
            cluster.boot(node)
        assert cluster.wait_for_primary() is None
        assert cluster.service(third).advice.steps[0] == act(Act.REPAIR_DISK, writer.name)
        cluster.boot(stale)
        assert cluster.wait_for_primary() is writer
        cluster.lose_in_turn(stale, writer)
        events.power_loss(cluster, third)
        for node in stale, third:
            cluster.boot(node)
        assert cluster.wait_for_primary() is None
