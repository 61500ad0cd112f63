"""A second fault stops a catch-up at each of its steps, and the operator follows the advice."""

from functools import cache

import pytest

from aisexec.journal.steps import NewSegment, ReadSegment
from aisexec_ipc.state_keys import CATCHING_UP_KEY
from aisexec_tools.sim.cluster.history import Delivered, Regular
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.durable.acknowledged import acknowledged
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.kv.recorded import observed
from tests.conftest import variant
from tests.harness.shared.sim.kv_plans import reads, simulate
from tests.sim.catch_up_plans import CLUSTERS, FAULTS, PROBED_AT, RETURNS_AT, catch_up, interrupted, probes

ROTATION = 0.002
"""Deliveries within this many seconds count as one step."""


@cache
def steps_of(cluster):
    """Return the moments just after node 2 has begun a disk write, or has got messages or a new ring."""
    simulation = simulate(catch_up(cluster) + probes())
    network, node = simulation.network, simulation.network.nodes[2]
    perform, times, segments = node.disk.perform, [], []

    def note(step, done):
        if not isinstance(step, ReadSegment):
            times.append(network.now)
        if isinstance(step, NewSegment):
            segments.append(step.number)
        perform(step, done)

    network.run(RETURNS_AT + 0.001, simulation.events_max)
    node.disk.perform = note
    while not segments or node.executive.map.text(CATCHING_UP_KEY):
        assert network.now < 5, "the catch-up ends before the plan's next steps"
        network.run(network.now + ROTATION, simulation.events_max)
    network.run(network.now + 5 * ROTATION, simulation.events_max)  # the view with node 2 is recorded
    network.end()
    last = RETURNS_AT
    for record in network.history.incarnations()[node.incarnation]:
        if isinstance(record, Delivered | Regular) and record.at > last + ROTATION:
            times.append(last := record.at)
    assert len(segments) > 1, "the new state takes several commits, in a segment of its own"
    return sorted({round(time + 1e-6, 6) for time in times})


def problem_of(plan):
    """Run a plan with all checkers. Node 2 must serve in the end, with what it had before the catch-up."""
    result = run(parse(plan))
    if result.failed:
        return result.crash or result.what
    (keys,) = reads(observed(result.history).calls, PROBED_AT) or [None]
    if not isinstance(keys, list) or not {b"kept", b"changed", b"probe"} <= set(keys):
        return f"the last read gives {keys!r}"
    if (b"missed" in keys) == (b"removed" in keys):
        return f"the store is neither the old nor the new one: {keys}"
    served = [write.what for write in acknowledged(result.history) if write.at >= PROBED_AT]
    return "" if len(served) == 4 else f"of the four last writes only these succeed: {served}"


@pytest.mark.tier("all", after=1)
@pytest.mark.timeout(600)
@pytest.mark.parametrize("extent", [variant("sample", tier="ci"), variant("every step", tier="all")])
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("cluster", CLUSTERS)
def test_interrupted_catch_up_loses_nothing_that_a_member_had(cluster, fault, extent):
    steps = steps_of(cluster)
    if extent == "sample":
        steps = [steps[len(steps) * (4 + list(FAULTS).index(fault)) // 10]]
    problems = {at: problem_of(interrupted(cluster, fault, at)) for at in steps}
    assert not {at: problem for at, problem in problems.items() if problem}
