"""The checker "needless stops" judges all of a plan of the profile `survivals`."""

from math import inf

import pytest

from aisexec_ipc.layouts.lck import LckStatus
from aisexec_tools.sim.checkers.survivable import survivable
from aisexec_tools.sim.cluster.history import Answered, Notified
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import make_plan


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", range(8))
def test_services_run_and_locks_are_held_before_the_first_disturbance(seed):
    plan = make_plan(seed, profile="survivals")
    history = run(plan, checkers=[]).history
    disturbances, until = survivable(history)
    assert until == inf
    before = [record for record in history.records if record.at < disturbances[0].begin]
    running = [one for one in before if isinstance(one, Notified) and one.event == "runs"]
    steps = [step for service in history.edits.editions[0][1].values() for step in service.steps]
    copies = sum(len(plan.nodes) if step.startswith("data") else 1 for step in steps)
    assert len([one for one in running if one.content[0].startswith("safComp=")]) == copies
    grants = [one for one in before if isinstance(one, Answered) and one.result[:1] == (LckStatus.GRANTED,)]
    assert sorted(one.incarnation[0] for one in grants) == list(plan.nodes)
