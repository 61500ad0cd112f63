"""One bad part never stops the rest: every pair of a lasting defect and an ordinary event."""

import os
from itertools import groupby
from math import inf

import pytest

from aisexec.services.failover.amf.health import nodes, observer
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.ledger.fences import Fences
from aisexec_ipc.status.health import DurableHealth, Health, NodeHealth
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.plans.mutations import MUTATIONS
from tests.sim.pairs.cluster import Cluster
from tests.sim.pairs.play import play, play_row
from tests.sim.pairs.table import LATE_BOOT_SEEDS, SLOW_FENCE_SEEDS, Defect, Event, Layout, Pair, all_pairs

SEED = int(os.environ.get("AISEXEC_PAIRS_SEED", "4"))
"""With the default, the other node has the primary, and the bad node the replica with the next best score."""

ROWS = {name: list(row) for name, row in groupby(all_pairs(SEED), lambda pair: pair.row)}

SLOW_PAIRS = [pair for pair in all_pairs(SEED + SLOW_FENCE_SEEDS) if pair.may_need_fence]
ROWS |= {f"{name}-slow_fence": list(row) for name, row in groupby(SLOW_PAIRS, lambda pair: pair.row)}

LATE_PAIRS = [pair for pair in all_pairs(SEED + LATE_BOOT_SEEDS) if pair.event is Event.REBOOT]
ROWS |= {f"{name}-late_boots": list(row) for name, row in groupby(LATE_PAIRS, lambda pair: pair.row)}

SAMPLE = (
    "three_fenced-hung_disk-restart-other-4",
    "three_unfenced-failed_stop-power_loss-other-4",
    "three_fenced-standby-switch_reboot-same-4",
    "three_unfenced-full_disk-standby-other-4",
    "three_fenced-damaged_disk-short_cut-other-4",
    "three_unfenced-full_disk-switch_reboot-other-5",
    "three_unfenced-hung_start-apply-same-4",
    "two_fenced-full_disk-reboot-other-4",
    "two_fenced-damaged_disk-rolling_restart-same-4",
    "two_fenced-slow_disk-long_cut-other-4",
    "two_fenced-failing_stop-move-same-4",
    "two_fenced-dead_fence-power_loss-same-4",
    "two_fenced-dead_fence-long_cut-same-105",
)

PLANTED = {
    "promotion-on-a-full-disk": (
        (Table, "lacks_disk_for_promotion", lambda table, unit: False),
        "three_unfenced-full_disk-standby-other-4",
        ("what_can_serve_does", "the service sql does not run"),
    ),
    "fence-before-the-lease": (
        (Fences, "_grace_end", lambda fences, nodeid: -inf),
        "three_fenced-damaged_disk-short_cut-other-4",
        ("no_healthy_node_is_fenced", "has powered off node 3"),
    ),
    "disk-unreported": (
        (observer, "disk_problems", lambda faults, names: ()),
        "two_fenced-full_disk-reboot-other-4",
        ("the_status_is_true", "does not name the defect"),
    ),
    "dead-fence-device-unreported": (
        (nodes, "NodeHealth", lambda *facts, **more: NodeHealth(*facts, **more | {"lacks_fence": False})),
        "two_fenced-dead_fence-long_cut-same-105",
        ("the_status_is_true", "does not name the defect"),
    ),
    "store-always-healthy": (
        (observer, "durable_health", lambda *facts, **more: DurableHealth(Health.HEALTHY)),
        "two_fenced-dead_fence-power_loss-same-4",
        ("the_status_is_true", "durable state is healthy"),
    ),
}
"""The patch of each planted fault, a pair of the sample that shows it, and the checker with its verdict."""


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("row", ROWS)
def test_every_event_while_a_defect_lasts(row):
    violations = list(play_row(ROWS[row]))
    assert not violations, "\n".join(violations)


@pytest.mark.parametrize("name", SAMPLE)
def test_sampled_pair(name):
    assert play(Cluster(Pair.named(name))) == []


def test_sample_has_every_layout_defect_and_event():
    pairs = list(map(Pair.named, SAMPLE))
    assert {pair.layout for pair in pairs} == set(Layout)
    assert {pair.defect for pair in pairs} == set(Defect)
    assert {pair.event for pair in pairs} == set(Event)


@pytest.mark.parametrize("fault", PLANTED)
def test_planted_fault_is_found(fault, monkeypatch):
    patch, name, (checker, verdict) = PLANTED[fault]
    assert name in SAMPLE
    monkeypatch.setattr(*patch)
    violations = list(play_row([Pair.named(name)]))
    assert any(checker in text and verdict in text for text in violations), violations


def test_fence_of_a_booting_node_is_found():
    with MUTATIONS["one-lease-to-boot"].apply(), pytest.raises(Violation, match="left to boot"):
        play(Cluster(Pair.named("three_fenced-full_disk-reboot-same-204")))
