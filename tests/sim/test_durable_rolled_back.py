"""A daemon that was cut off does not repeat an unanswered change of a durable checkpoint when it returns."""

from __future__ import annotations

import pytest

from aisexec.services.data.ckpt.requests import Requests
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import CkptRequest
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse

HEALED = 9.0

CUTS = (3.0005, 3.0004, 3.0006, 3.0003, 3.0007)
"""One of these moments is after node 1 has applied its write, and before another node has received it."""

PLAN = """
seed 1
nodes 1 2 3
keys ckpt.durable=*
heal 12
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2 ckpt.create 1 11 a 20 end
2.5 use 2 12 ckpt
2.5 ckpt.open 2 12 one end
3 ckpt.overwrite 1 11 a 1 20
{cut} partition 1/2,3 6
8 ckpt.overwrite 2 12 a 2 20
"""


def test_client_decides_whether_a_rolled_back_change_is_repeated(monkeypatch):
    answers = []
    on_applied = Requests.on_applied

    def record(requests, pending, error, *arguments, **options):
        if requests._context.nodeid == 1 and pending.function == CkptRequest.OVERWRITE:
            answers.append((simulation.network.now > HEALED, error))
        on_applied(requests, pending, error, *arguments, **options)

    monkeypatch.setattr(Requests, "on_applied", record)
    for cut in CUTS:
        answers.clear()
        simulation = Simulation(parse(PLAN.format(cut=cut)), trace=False)
        assert not simulation.run().what
        if answers[0] == (True, CsError.TRY_AGAIN):
            return
    pytest.fail("no write was refused after the partition had healed")
