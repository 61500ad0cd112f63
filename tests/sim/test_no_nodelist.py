"""Without a nodelist, a lost node's service is taken over only after proof that the node is off."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse

PLAN = """
seed 1
nodes 1 2 3
network sealed=1
timeouts seqno_unchanged_const=3
quorum provider=1 unlisted=1
heal 16
0 start 1
0 start 2
0 start 3
2 use 2 12 amf
4 unplug 1
14 amf.gone 2 12 1
"""


def test_takeover_waits_for_confirm_off() -> None:
    result = run(parse(PLAN))
    assert not result.failed, result.what
    notices = (one for one in result.history.records if isinstance(one, Notified))
    starts = [one for one in notices if one.event == "runs" and one.content[0].endswith("safApp=one")]
    assert {(one.incarnation[0], one.at > 14) for one in starts} == {(1, False), (2, True)}
