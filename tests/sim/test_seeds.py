"""A sample of seeds of each profile passes all checkers. `make sim` runs many more."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import PROFILES, make_plan
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.plans.slow_fences import with_ideal_fence
from aisexec_tools.sim.services.registry import SERVICES
from tests.conftest import variant

CHUNK = 5
MIXED = 30
OTHERS = 3
OF_SERVICES = 2
"""Seeds for each service profile. These runs are longer, and the mixed profile covers the services too."""

FOUND = sorted(Path(__file__).with_name("found").glob("*.plan"))
"""Regression plans, each with a comment that describes the bug."""

SAMPLE_OF_FAMILY = 3
"""Tier ci plays this many of the plans whose names begin with the same word."""


def check(seed: int, profile: str) -> None:
    result = run(make_plan(seed, profile=profile))
    assert not result.failed, f"aisexec-sim --seed {seed} --profile {profile}\n{result.what}\n{result.crash}"


@pytest.mark.tier("all")
@pytest.mark.parametrize("first", range(0, MIXED, CHUNK))
def test_mixed_faults(first: int) -> None:
    for seed in range(first, first + CHUNK):
        check(seed, "mixed")


@pytest.mark.parametrize("profile", sorted(set(PROFILES) - {"mixed"}))
def test_profiles(profile: str) -> None:
    check(0, profile)


@pytest.mark.tier("all")
@pytest.mark.parametrize("profile", sorted(set(PROFILES) - {"mixed"}))
def test_further_seeds_of_profiles(profile: str) -> None:
    for seed in range(1, OF_SERVICES if profile in SERVICES else OTHERS):
        check(seed, profile)


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("seed", "profile"),
    [
        (2250066, "snapshots"),  # the last primary restarts, and a better standby crashes before that
        (2300006, "amf"),  # the votes for a new amf.conf wait for a lost token
        (2550302, "amf"),  # one node gets quorum after the last message, and must report its replica again
        (3050066, "world"),  # wait_for_all withholds quorum from one node of a quorate ring
        (3250087, "amf"),  # the node with the newest replica has other definitions
        (3350298, "amf"),  # a member is still being fenced when its failed stop has succeeded
        (3550079, "amf"),  # the ring breaks before maintenance is acknowledged
    ],
)
def test_seeds_that_once_failed(seed: int, profile: str) -> None:
    result = run(with_ideal_fence(make_plan(seed, profile=profile)))
    assert not result.failed, f"{result.what}\n{result.crash}"


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("seed", "profile"),
    [
        (111394653, "snapshots"),  # the sender of an alert is paused
        (439772728, "database"),  # the primary fails while a replica's post-promote waits for its link
    ],
)
def test_seeds_that_once_failed_with_their_own_fence_devices(seed: int, profile: str) -> None:
    check(seed, profile)


def tier_of(file: Path) -> str:
    family = [other for other in FOUND if other.stem.split("-")[0] == file.stem.split("-")[0]]
    return "ci" if file in family[:SAMPLE_OF_FAMILY] else "all"


@pytest.mark.parametrize(
    "file", [variant(file, tier=tier_of(file)) for file in FOUND], ids=lambda file: file.stem
)
def test_plans_that_once_failed(file: Path) -> None:
    result = run(parse(file.read_text()))
    assert not result.failed, f"{file}\n{result.what}\n{result.crash}"
