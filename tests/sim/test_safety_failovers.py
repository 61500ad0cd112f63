"""The simulated failovers of `make quick`, which between them cover the main safety promises.

Each failover names the planted faults that make it fail. Together they should take about 15 CPU seconds.
"""

from __future__ import annotations

from typing import NamedTuple

import pytest

from aisexec_tools.sim.cluster.run import Result, run
from aisexec_tools.sim.plans.mutations import MUTATIONS
from tests.sim.mutation_plans import EVENTS_MAX, small_plan


class Scenario(NamedTuple):
    """A failover, which is the small plan of the first of its planted faults."""

    name: str
    faults: tuple[str, ...]

    def run(self, fault: str = "") -> Result:
        """Run the plan with all checkers, and with the planted fault if one is named."""
        plan = small_plan(self.faults[0])
        assert plan is not None, f"{self.faults[0]} has no small plan"
        return run(plan, mutation=fault, events_max=EVENTS_MAX)


SCENARIOS = (
    # A service never runs twice: a takeover waits for the end of the lease, and for a required fence.
    Scenario("active-node-is-cut-off", ("amf-no-lease", "amf-quorum-ignored")),
    Scenario("fence-fails", ("amf-fence-not-awaited",)),
    # A disk is never mounted twice.
    Scenario("cut-off-node-keeps-its-disk", ("amf-disk-after-lease",)),
    Scenario("unmount-fails-in-a-move", ("amf-mount-forgotten",)),
    # A stale replica is not promoted.
    Scenario("only-the-stale-replica-returns", ("amf-stale-replica",)),
    # An exclusive lock has one holder.
    Scenario("lock-holder-is-cut-off", ("lck-no-lease", "lck-quorum-ignored", "lck-never-lost")),
    Scenario("majority-does-not-know-the-lock-holder", ("lck-never-in-doubt",)),
    # An acknowledged durable write is not lost.
    Scenario("power-fails-during-a-checkpoint-write", ("durable-answers-early",)),
    Scenario("majority-lacks-the-last-write", ("durable-anybody-goes-on",)),
    Scenario("power-fails-during-key-value-writes", ("kv-answers-early",)),
)


@pytest.mark.tier("quick")
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.name)
def test_failover_is_safe(scenario: Scenario) -> None:
    result = scenario.run()
    assert not result.failed, result.what


@pytest.mark.parametrize(
    ("scenario", "fault"),
    [pytest.param(scenario, fault, id=fault) for scenario in SCENARIOS for fault in scenario.faults],
)
def test_failover_finds_its_planted_fault(scenario: Scenario, fault: str) -> None:
    result = scenario.run(fault)
    assert result.violation is not None, f"{scenario.name} does not find that {MUTATIONS[fault].text}"
    assert result.violation.property in MUTATIONS[fault].caught_by, result.what
