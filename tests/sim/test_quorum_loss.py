"""A client hears of a loss of quorum at once, even if no synchronisation completes."""

from __future__ import annotations

import pytest

from aisexec.services.base.service import Service
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.history import Regular, Synchronised
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse

STUCK_FROM, STUCK_UNTIL = 4.0, 24.0

# Node 1 goes through a quorate ring, two rings without quorum, and the full ring.
PLAN = """
seed 1
nodes 1 2 3 4 5
quorum provider=1
heal 26
0 start 1
0 start 2
0 start 3
0 start 4
0 start 5
3 use 1 11 quorum
3 quorum.track 1 11
4 partition 1,2,3/4,5 16
8 partition 1,2/3,4,5 12
14 partition 1/2,3,4,5 6
"""


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("stuck", [Cpg, Ckpt], ids=["before votequorum", "after votequorum"])
def test_loss_does_not_wait_for_synchronisation(
    monkeypatch: pytest.MonkeyPatch, stuck: type[Service]
) -> None:
    simulation, process = Simulation(parse(PLAN), trace=False), stuck.sync_process

    def stalled(service: Service) -> bool:
        is_stuck = service.context.nodeid == 1 and STUCK_FROM < simulation.network.now < STUCK_UNTIL
        return not is_stuck and process(service)

    monkeypatch.setattr(stuck, "sync_process", stalled)
    result = simulation.run()
    simulation.network.end()
    assert result.what == ""
    for check in ALL:
        check(result.history)
    records = result.history.records
    own = [r for r in records if isinstance(r, Regular | Synchronised) and r.incarnation[0] == 1]
    assert not [r for r in own if isinstance(r, Synchronised) and STUCK_FROM < r.at < STUCK_UNTIL]
    minority = next(r for r in own if isinstance(r, Regular) and r.at > STUCK_FROM and len(r.members) < 3)
    [program] = programs(result.history, "quorum")
    heard = [(event.at, *event.content) for event in program.events]
    lost_at, _, ring_seq, members = next(event for event in heard if not event[1])
    assert lost_at - minority.at < 0.5
    assert (ring_seq, tuple(members)) == (minority.ring.seq, (1, 2))
    returns = [at for at, quorate, *_ in heard if quorate and at > lost_at]
    assert returns
    assert min(returns) >= STUCK_UNTIL
    ring_seqs = [event[2] for event in heard]
    assert ring_seqs == sorted(set(ring_seqs))
