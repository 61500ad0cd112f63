"""A quorum device votes first for one node and then for the other, while they are partitioned."""

from __future__ import annotations

import pytest

from aisexec_tools.sim.cluster.history import Snapshot
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse

PLAN = """
seed 1
nodes 1 2
quorum provider=1 device=1
heal 24
0 start 1
0 start 2
1 use 1 11 {service}
1 {service}.open 1 11 one{time}
1 use 2 21 {service}
1 {service}.open 2 21 one{time}
5 partition 1/2 19
8 pause 1 1.7
13 unvoted 1 11
"""
"""Node 1 has the vote first and forms an extra ring meanwhile, so its ring sequence number is higher."""

OLDER_WINS = "device-older-part-wins"


def in_the_end(plan: str, service: str, mutation: str = "") -> list[object]:
    result = run(parse(plan), mutation=mutation)
    assert not result.failed, result.what
    records = [one for one in result.history.records if isinstance(one, Snapshot) and one.service == service]
    return [one.content for one in records if one.moment == "end"]


@pytest.mark.parametrize(("mutation", "kept"), [("", b"message 4 "), (OLDER_WINS, b"message 3 ")])
def test_checkpoint_of_the_last_quorate_node_wins(mutation, kept):
    plan = PLAN.format(service="ckpt", time=" end")
    plan += "1.5 ckpt.create 1 11 a 100 end\n11 ckpt.overwrite 1 11 a 2 100\n21 ckpt.overwrite 2 21 a 1 100\n"
    for held in in_the_end(plan, "ckpt", mutation):
        (checkpoint,) = held.checkpoints.values()
        assert checkpoint.sections[b"a"].data.startswith(kept)


@pytest.mark.parametrize(("mutation", "linked"), [("", False), (OLDER_WINS, True)])
def test_channel_unlinked_by_the_last_quorate_node_stays_unlinked(mutation, linked):
    plan = PLAN.format(service="evt", time="") + "21 evt.unlink 2 21 one\n"
    for held in in_the_end(plan, "evt", mutation):
        assert held.channels["one", 0].linked is linked
