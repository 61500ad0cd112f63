"""An idle node that rejoins over a lossy line does not cost the other nodes their leases."""

from random import Random

import pytest

from aisexec_tools.sim.operations.run import OperatedSimulation
from aisexec_tools.sim.plans.plan import parse
from tests.conftest import variant

OUTAGE = 1.3
WATCHED = 10.0
STEP = 0.1
MARGIN = 2.0
"""The seconds of the lease of 6.5 s that must remain."""


def least_lease_left(loss, seed):
    """Let node 3 of `aisctl init` rejoin with this loss, and return the least seconds left of 1's lease."""
    site = OperatedSimulation(parse(f"seed {seed}\nnodes 1 2 3\ninit\nheal 0\n"), trace=False).site
    site.services = ()
    transmit, random = site._transmit, Random(seed)

    def transmit_some(source, target, frame):
        if 3 not in (source, target) or random.random() >= loss:
            transmit(source, target, frame)

    try:
        site.wait(8)
        guard = site.machines[1].guard.driver.core.context
        site._transmit = transmit_some
        site.machines[3].is_isolated = True
        site.wait(OUTAGE)
        site.machines[3].is_isolated = False
        left = []
        for _ in range(round(WATCHED / STEP)):
            site.wait(STEP)
            left.append(guard.lease - site.now)
        return min(left)
    finally:
        site.end()


@pytest.mark.parametrize("seed", [5, *map(variant, range(1, 5))])
@pytest.mark.parametrize("loss", [variant(0.35), 0.4])
def test_lease_outlasts_a_rejoin_over_a_lossy_line(loss, seed):
    assert least_lease_left(loss, seed) > MARGIN
