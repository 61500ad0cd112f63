"""The lock service's combined messages, when a node of the previous release joins before they are sent."""

from __future__ import annotations

import pytest

from aisexec.services.data.lck.requests import Requests
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.lck.grants import grants

PLAN = """
seed 1
nodes 1 2 3
network latency=0.001 spread=0
timeouts token=0.4 consensus=0.48 token_retransmit=0.095 hold=0.066 lease=4.0
quorum provider=1
heal 12
0 release 3 previous
0 start 1
0 start 2
0 start 3
1 leave 3
1 use 1 11 lck
1 use 1 21 lck
1 lck.name 1 11 one
1 lck.name 1 21 two
2 lck.lock 1 21 exclusive 1
2.5 lck.unlock 1 21
3 pause 2 0.3
3.1 start 3
3.1 lck.close 1 21
3.1 lck.{verb} 1 11 exclusive 5
9 lck.use 1 11
9 lck.unlock 1 11
"""


@pytest.mark.parametrize("verb", ["lock", "ask"])
def test_queued_request_is_granted_beside_the_older_node(verb: str, monkeypatch: pytest.MonkeyPatch) -> None:
    repeat, repeated = Requests.repeat_in_parts, []
    monkeypatch.setattr(Requests, "repeat_in_parts", lambda *args: repeated.append(repeat(*args)))
    result = run(parse(PLAN.format(verb=verb)))
    assert not result.failed, result.what
    assert repeated
    assert {one.connected.pid for one in programs(result.history, "lck") if list(grants(one))} == {11, 21}
