"""Planned work loses nothing, kills nothing and fences nobody: every ordered pair of planned steps."""

import os
from itertools import groupby
from math import inf

import pytest

from aisexec.services.failover.amf.cluster.exit.waits import ExitWaits
from aisexec.services.failover.amf.drivers import planned_stop
from aisexec.services.failover.amf.table.state import Table
from libais.ocf import command
from tests.sim.pairs.planned.cluster import Cluster
from tests.sim.pairs.planned.play import play
from tests.sim.pairs.planned.table import Pair, Setup, Step, Timing, all_pairs
from tests.sim.pairs.table import Layout

SEED = int(os.environ.get("AISEXEC_PAIRS_SEED", "4"))

ROWS = {name: list(row) for name, row in groupby(all_pairs(SEED), lambda pair: pair.row)}

SAMPLE = (
    "database-stop-start-after-19",
    "database-stop-standby-after-11",
    "database-stop-standby-after-36",
    "dependent-standby-start-after-15",
    "database-start-reboot-during-34",
    "dependent-cluster_restart-stop-during-4",
    "unit-reboot-stop-during-4",
    "unit-stop-cluster_restart-during-5",
    "unit-reboot-cluster_restart-during-5",
    "unit-move-apply-during-4",
    "unit-start-daemon_restart-during-4",
    "unit-maintenance-cluster_restart-during-4",
    "unit-restart-maintenance-during-4",
    "unit-move-daemon_restart-during-4",
    "unit-cluster_restart-reboot-during-4",
    "unit-apply-restart-during-4",
    "unit-daemon_restart-move-during-4",
    "database-move-move-after-4",
    "database-move-standby-during-4",
    "database-restart-move-during-4",
    "database-apply-move-during-4",
    "database-reboot-reboot-during-4",
    "database-reboot-maintenance-during-4",
    "database-standby-restart-during-4",
    "database-restart-restart-during-4",
    "database-daemon_restart-reboot-during-4",
    "dependent-apply-standby-during-4",
    "database-reboot-standby-during-5",
    "dependent-start-standby-during-5",
    "dependent-move-restart-during-4",
    "dependent-start-daemon_restart-during-4",
    "dependent-reboot-stop-during-4",
    "dependent-maintenance-standby-during-4",
)

PLANTED = {
    "replicas-stop-first": (
        (Table, "has_replicas", lambda table, group: False),
        "database-stop-standby-after-11",
        "no_write_is_lost",
    ),
    "replicas-stop-first-for-a-dependency": (
        (Table, "has_replicas", lambda table, group: False),
        "dependent-standby-start-after-15",
        "services_run_as_asked",
    ),
    "crm_mon-hides-the-new-primary": (
        (command, "is_announced_primary", lambda row, node: False),
        "database-move-move-after-4",
        "no_write_is_lost",
    ),
    "unit-timeout-ignored": (
        (planned_stop, "parse_timeout", lambda output: 0.0),
        "unit-reboot-stop-during-4",
        "nothing_is_killed",
    ),
    "shutdown-ignores-actions": (
        (ExitWaits, "_last_progress", lambda waits: -inf),
        "database-start-reboot-during-34",
        "no_node_is_fenced",
    ),
}
"""The patch of each planted fault, a pair of the sample that shows it, and the checker that finds it."""


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("row", ROWS)
def test_every_pair_of_planned_steps(row):
    violations = [f"{pair}: {text}" for pair in ROWS[row] for text in play(Cluster(pair))]
    assert not violations, "\n".join(violations)


@pytest.mark.tier("all", after=12)
@pytest.mark.parametrize("name", SAMPLE)
def test_sampled_pair(name):
    cluster = Cluster(Pair.named(name))
    assert play(cluster) == []
    assert not cluster.fault


def test_sample_has_every_value_of_each_dimension():
    pairs = list(map(Pair.named, SAMPLE))
    assert {pair.layout for pair in pairs} == set(Layout)
    assert {pair.setup for pair in pairs} == set(Setup)
    assert {pair.timing for pair in pairs} == set(Timing)
    assert {pair.first for pair in pairs} == {pair.second for pair in pairs} == set(Step)


@pytest.mark.parametrize("fault", PLANTED)
def test_planted_fault_is_found(fault, monkeypatch):
    patch, name, checker = PLANTED[fault]
    assert name in SAMPLE
    monkeypatch.setattr(*patch)
    violations = play(Cluster(Pair.named(name)))
    assert any(text.startswith(checker) for text in violations), violations
