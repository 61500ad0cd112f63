"""Tests the guard's core under random requests and faults, and that these runs find the planted faults."""

import pytest

from aisexec_tools.sim.guard.mutations import MUTATIONS
from tests.conftest import variant
from tests.unit.guard.random_runs import RandomRun

BATCH = 20


@pytest.mark.tier("ci", from_seed=2)
@pytest.mark.parametrize(
    "seed", [0, *(variant(one, tier="ci" if one < 5 else "all") for one in range(1, 50))]
)
def test_guard_keeps_its_rules(seed):
    for one in range(seed * BATCH, (seed + 1) * BATCH):
        print("seed", one)
        RandomRun(one).run()


@pytest.mark.tier("ci")
@pytest.mark.parametrize("name", MUTATIONS)
def test_planted_fault_is_found(name):
    def run_seeds():
        for seed in range(200):
            RandomRun(seed).run()

    with MUTATIONS[name].apply(), pytest.raises(AssertionError, match=MUTATIONS[name].caught_by[0]):
        run_seeds()
