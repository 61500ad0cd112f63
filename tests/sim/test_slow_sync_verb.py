"""The verb `slow-sync` holds a synchronisation for as long as it says, while the ring stays the same."""

import pytest

from aisexec_tools.sim.cluster.history import Regular, Synchronised
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import PlanError, parse

PLAN = "seed 1\nnodes 1 2 3\nheal 9\n0 start 1\n0 start 2\n2 slow-sync {} {} 5\n3 start 3\n"


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("node", "service"), [(1, "cmap"), (3, "msg")])
def test_synchronisation_ends_when_the_service_is_released(node, service):
    result = run(parse(PLAN.format(node, service)))
    assert not result.failed, result.what
    late = [record for record in result.history.records if record.at > 4]
    assert not [record for record in late if isinstance(record, Regular)]
    assert [round(record.at) for record in late if isinstance(record, Synchronised)] == [7, 7, 7]


def test_unknown_service_is_refused():
    with pytest.raises(PlanError, match="choose from cmap, "):
        run(parse(PLAN.format(1, "mail")))
