"""Bursts of events in simulated clusters. The checker "event subscribers" finds each event that is lost."""

import pytest

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.evt.delivery import notices, taken
from tests.conftest import variant
from tests.sim.mutation_plans import SHRUNKEN

BURST = (SHRUNKEN / "evt-no-buffer.plan").read_text()
"""Node 1 publishes far more than the queue of a subscriber on node 2 holds, from 1.2 s on."""
EVENTS = 1500


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    "fault", ["", "1.3 crash 3", variant("1.3 leave 3\n1.4 start 3"), variant("1.3 pause 1 0.5")]
)
def test_subscriber_gets_the_whole_burst(fault):
    result = run(parse(f"{BURST}\n{fault}\n"))
    assert not result.failed, result.crash or result.what
    [subscriber] = (program for program in programs(result.history, "evt") if program.connected.pid == 12)
    assert len(list(taken(subscriber))) == EVENTS
    assert not list(notices(subscriber))


@pytest.mark.tier("all")
def test_overflow_is_reported_and_costs_another_subscriber_nothing():
    result = run(parse((SHRUNKEN / "evt-excess-stays.plan").read_text()))
    assert not result.failed, result.crash or result.what
    by_pid = {program.connected.pid: program for program in programs(result.history, "evt")}
    assert 150 < len(list(taken(by_pid[12]))) < 400
    assert list(notices(by_pid[12]))
    assert len(list(taken(by_pid[13]))) == 3
