"""Run a small, fixed sample of inputs through every target. `make fuzz` runs them for longer."""

from __future__ import annotations

import random

import pytest
from hypothesis import HealthCheck, Phase, given, settings

from tests.conftest import need_nghttp2, variant
from tests.fuzz.target import load, names, regressions

pytestmark = pytest.mark.tier("ci")

EXAMPLES = {
    "config_files": 8,
    "executive_ring": 10,
    "ledger_service": 10,
    "totem_commit": 10,
    "totem_gather": 10,
    "totem_operational": 10,
    "totem_recovery": 10,
    "turn_frames": 8,
}
"""The number of examples for slow targets. The others get MANY."""
MANY = 25
SEEDS = 6
MUTATIONS = 9
SLOW = ("config_files", "executive_ring", "ledger_service")
"""The targets that get only a third of the seeds and mutations."""
LONG = ("ledger_service", "totem_operational", "totem_recovery")


@pytest.fixture(autouse=True)
def _needs_library(name: str) -> None:
    if name == "gateway_grpc":
        need_nghttp2()


@pytest.mark.parametrize("name", [variant(name) if name in LONG else name for name in names()])
def test_target_survives_seeds_and_their_mutations(name: str) -> None:
    target = load(name)
    rng = random.Random(name)
    seeds = list(target.seeds())
    assert seeds
    share = 3 if name in SLOW else 1
    for seed in rng.sample(seeds, min(SEEDS // share, len(seeds))):
        target.fuzz(seed)
    for _ in range(MUTATIONS // share):
        data = rng.choice(seeds)
        for _ in range(rng.randint(1, 5)):
            data = target.mutate(data, rng)
        target.fuzz(data)


@pytest.mark.tier("all")
@pytest.mark.parametrize("name", names())
def test_target_survives_generated_inputs(name: str) -> None:
    target = load(name)

    @settings(
        max_examples=EXAMPLES.get(name, MANY),
        derandomize=True,
        deadline=None,
        database=None,
        phases=(Phase.generate,),  # shrinking a failure would take minutes
        suppress_health_check=list(HealthCheck),
    )
    @given(target.inputs())
    def fuzz(data: bytes) -> None:
        target.fuzz(data)

    fuzz()


@pytest.mark.parametrize(
    ("name", "file"), [(name, path.name) for name in names() for path in regressions(name)]
)
def test_target_survives_saved_regressions(name: str, file: str) -> None:
    path = next(path for path in regressions(name) if path.name == file)
    load(name).fuzz(path.read_bytes())
