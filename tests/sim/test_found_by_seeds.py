"""Generated plans detect bugs that once occurred on real nodes."""

import pytest

from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.mutations import MUTATIONS
from aisexec_tools.sim.plans.slow_fences import with_ideal_fence
from tests.conftest import variant
from tests.sim.mutation_plans import property_of

SEEDS = 1000
"""Each mutation must be detected within this many seeds. The last known detecting seed is tried first."""

FOUND = [
    ("short-ones-first", "load", 9),
    ("sender-not-limited", "load", 56),
    ("lck-command-outlives", "lck", 7),
    ("lck-lease-from-now", "lck", 253),
    ("lck-goodbye-at-once", "lck", 44),
    ("lck-own-numbers", "lck", 70),
    ("lck-ghosts", "lck", 29),
    ("lck-job-forgotten", "lck", 304),
    ("lck-orphans-untold", "lck", 10),
    ("lck-nobody-stops", "lck", 334),
    ("amf-stopped-when-told", "amf", 2),
    ("amf-told-again", "amf", 36),
    ("amf-waits-for-the-dead", "amf", 138),
    ("msg-overtakes-itself", "reunions", 12),
    ("newcomer-knows-nothing", "msg", 6),
    ("begins-at-zero", "crashes", 2),
    # Few seeds detect these, so a search takes minutes. test_mutations.py runs their small plans.
    variant("amf-standby-forgotten", "amf", 138),
    variant("amf-new-name-at-once", "amf", 19),
    variant("amf-same-file-same-table", "amf", 206),
]


@pytest.mark.tier("all")
@pytest.mark.parametrize(("name", "profile", "last"), FOUND)
def test_generated_plan_detects_the_mutation(name, profile, last):
    # A run reports only its first violation, so another checker could hide the expected one.
    checkers = [check for check in ALL if property_of(check) in MUTATIONS[name].caught_by]
    for seed in (last, *range(SEEDS)):
        plan = with_ideal_fence(make_plan(seed, profile=profile))
        violation = run(plan, mutation=name, checkers=checkers).violation
        if violation is not None and violation.property in MUTATIONS[name].caught_by:
            assert not run(plan).failed
            return
    pytest.fail(f"{MUTATIONS[name].text}: not noticed in {SEEDS} seeds of profile {profile}")
