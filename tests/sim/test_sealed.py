"""With authentication, replayed and corrupted frames have no effect."""

from collections import Counter
from dataclasses import replace

import pytest

from aisexec_tools.sim.cluster.history import Delivered, Regular
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import parse

PLAN = """
seed 1
nodes 1 2 3
network sealed=1
heal 20
0 start 1
0 start 2
0 start 3
1 raw 1 30 100 agreed
3 crash 2
6 start 2
8 raw 2 30 100 agreed
"""
REPLAYED = "".join(f"{10 + n / 100} replay 200 {n % 3 + 1}\n" for n in range(300))


@pytest.mark.tier("all", after=1)
@pytest.mark.tier("all", from_seed=3)
@pytest.mark.parametrize("seed", range(8))
def test_properties_hold_under_faults_with_authentication(seed):
    """The checksum is off, so corrupted frames reach the nodes."""
    plan = make_plan(seed, profile="hostile" if seed % 2 else "mixed")
    result = run(replace(plan, network=replace(plan.network, sealed=1.0, checksum=0.0)))
    assert not result.failed, result.what


def outcome(text):
    result = run(parse(text))
    assert not result.failed
    records = result.history.records
    rings = [
        (record.incarnation, record.ring, record.members) for record in records if isinstance(record, Regular)
    ]
    return rings, Counter(record.incarnation for record in records if isinstance(record, Delivered))


def as_open(text):
    return text.replace("sealed=1", "sealed=0")


@pytest.mark.tier("all")
def test_replayed_frames_change_nothing():
    """The replayed frames include some from before a restart. They must not even cause a new ring."""
    undisturbed = PLAN + "10 replay 0 1\n"
    assert outcome(PLAN + REPLAYED) == outcome(undisturbed)
    assert outcome(as_open(PLAN + REPLAYED)) != outcome(as_open(undisturbed))
