"""With wait_for_all, a member does not keep waiting in a ring in which another has quorum."""

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import index
from aisexec_tools.sim.cluster.ledger_snapshot import LEDGER
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse

# The restarted node expects no vote of the device yet, so it has all votes that it waits for.
PLAN = """\
seed 294379666
nodes 1 2 3
quorum provider=1 wait_for_all=1 device=1
heal 14
0 start 1
0 start 2
0 start 3
1 use 1 11 amf
4 lose 3
4 crash 2
12 start 2
"""


def test_member_with_the_lowest_id_stops_waiting_and_begins_a_term():
    result = run(parse(PLAN))
    assert not result.failed, f"{result.what}\n{result.crash}"
    last = {verdict.incarnation[0]: verdict.quorate for verdict in index(result.history).verdicts}
    assert (last[1], last[2]) == (True, True)
    ledgers = snapshots_of(result.history, LEDGER, "rest")
    assert [record.content.has_term for record in ledgers] == [True, True]
