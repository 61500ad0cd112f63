"""With two knet links, the failure of one does not change the ring, and all properties hold under faults."""

from dataclasses import replace

import pytest

from aisexec_tools.sim.cluster.history import Regular
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import parse

pytestmark = pytest.mark.tier("all", after=1)

QUIET = """
seed {seed}
nodes 1 2 3
network knet=1
heal 100
0 start 1
0 start 2
0 start 3
8 raw 1 4000 300 agreed
20 raw 2 300 20000 agreed
50 raw 3 300 20000 agreed
"""


@pytest.mark.tier("all")
@pytest.mark.tier("all", from_seed=3)
@pytest.mark.parametrize("seed", range(6))
def test_single_link_failures_do_not_change_the_ring(seed):
    simulation = Simulation(parse(QUIET.format(seed=seed)), trace=False)
    result = simulation.run()
    assert not result.failed, result.what
    assert simulation.network.failures > 5
    rings = {record.ring for record in result.history.records if isinstance(record, Regular)}
    whole = {
        record.ring
        for record in result.history.records
        if isinstance(record, Regular) and len(record.members) == 3
    }
    assert len(whole) == 1, rings


ROLLING = """
seed {seed}
nodes 1 2 3
network knet=1
heal 50
0 start 1
0 start 2
0 start 3
8 raw 1 4000 300 agreed
9 rekey 1
12 leave 2
14 start 2
20 rekey 2
20.02 raw 2 300 20000 agreed
22 leave 3
24 start 3
30 rekey 3
32 leave 1
34 start 1
40 rekey 1
40.02 raw 3 300 20000 agreed
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", range(6))
def test_key_changes_do_not_change_the_ring(seed):
    """Each of the three restarts forms one new full ring; the key changes form none."""
    simulation = Simulation(parse(ROLLING.format(seed=seed)), trace=False)
    result = simulation.run()
    assert not result.failed, result.what
    rings = {record.ring for record in result.history.records if isinstance(record, Regular)}
    whole = {
        record.ring
        for record in result.history.records
        if isinstance(record, Regular) and len(record.members) == 3
    }
    assert len(whole) == 4, rings
    keys = [node.core.keys for node in simulation.network.nodes.values()]
    assert {each.crypto for each in keys} == {simulation.network.crypto}
    assert [len(each.opening) for each in keys] == [1, 1, 1]


@pytest.mark.tier("all", from_seed=3)
@pytest.mark.parametrize("seed", range(8))
def test_properties_hold_under_mixed_faults_with_knet(seed):
    plan = make_plan(seed, profile="mixed")
    result = run(replace(plan, network=replace(plan.network, knet=1.0)))
    assert not result.failed, result.what
