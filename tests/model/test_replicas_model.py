"""Checks the model of the record of replicas: no stale replica is promoted, and each rule is needed."""

import re
from pathlib import Path

import pytest

from tests.conftest import variant
from tests.harness.spin import NEEDS_SPIN, assert_holds, clauses_of, verify

REPLICAS = Path(__file__).parent / "replicas.pml"

pytestmark = [pytest.mark.tier("ci"), NEEDS_SPIN, pytest.mark.timeout(600)]

SMALL = "N=2 LOSSES=2 CHOICES=2"
TWO = "N=2 LOSSES=3 CHOICES=3 DOWNGRADES=1"
THREE = "N=3 LOSSES=2 CHOICES=2"
LARGE = [
    TWO,
    THREE,
    "N=3 LOSSES=1 CHOICES=2 DOWNGRADES=1",
    "N=2 LOSSES=3 CHOICES=3 GOES_BACK=0",
    f"{THREE} GOES_BACK=0",
]

STALE_PROMOTION = r"assertion violated\W+complete"


@pytest.mark.parametrize("options", [SMALL, *map(variant, LARGE)])
def test_no_replica_is_promoted_without_a_promised_write(options, tmp_path):
    assert_holds(verify(REPLICAS, options, tmp_path, is_large=options in LARGE))


@pytest.mark.parametrize("rule", [rule if rule == "DROP" else variant(rule) for rule in clauses_of(REPLICAS)])
def test_removing_a_rule_promotes_a_stale_replica(rule, tmp_path):
    options = SMALL if rule == "DROP" else TWO
    assert re.search(STALE_PROMOTION, verify(REPLICAS, f"{options} WITHOUT={rule}", tmp_path))


@pytest.mark.tier("all")
@pytest.mark.parametrize("options", [SMALL, THREE])
def test_model_goes_back_to_the_old_primary(options, tmp_path):
    """A model that never went back would promote no stale replica either."""
    assert re.search(r"assertion violated\W+restored", verify(REPLICAS, f"{options} WITNESS=1", tmp_path))


@pytest.mark.tier("all")
def test_going_back_gives_up_the_writes_of_a_failed_promote_action(tmp_path):
    """The manual states this limit."""
    assert re.search(STALE_PROMOTION, verify(REPLICAS, f"{SMALL} STRICT=1", tmp_path))
