"""A daemon that reloads while it starts assumes the default stop timeout for an absent node's agents."""

import pytest

from aisexec.config.types.agent_metadata import STOP_TIMEOUT
from aisexec.services.failover.amf.cluster.stop_times import StopTimes
from aisexec_tools.sim.checkers.standing import assumed_stop_time
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse

PLAN = """
seed 1
nodes 1 2 3
quorum provider=1
heal 12
0 start 1
0 start 2
0 start 3
0 edit 1 changed
0 edit 2 changed
2 use 1 12 amf
3 crash 2
4 unplug 3
6 start 2
{reload_at} reload 1
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize(("reload_at", "extra_wait"), [(6.04, STOP_TIMEOUT), (7.0, 0.0)])
def test_only_an_early_reload_lengthens_the_run(reload_at, extra_wait):
    result = run(parse(PLAN.format(reload_at=reload_at)))
    assert not result.failed, result.what
    assert assumed_stop_time(result.history) == extra_wait


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("reload_at", "stop_time"), [(6.04, 2 * STOP_TIMEOUT), (7.0, STOP_TIMEOUT)])
def test_longer_wait_is_found(reload_at, stop_time, monkeypatch):
    monkeypatch.setattr(StopTimes, "of_node", lambda self, nodeid: stop_time)
    result = run(parse(PLAN.format(reload_at=reload_at)))
    assert result.violation.property == "failover repairs"
