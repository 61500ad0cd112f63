"""A node whose disk has lost acknowledged changes says so, and fetches them from the other nodes."""

from __future__ import annotations

import pytest

from aisexec.journal.recovery import recover
from aisexec.services.data.ckpt.records import PREFIX
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.disk import BLOCK_FAULTS
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse

# Only nodes 1 and 2 have the last writes. Node 1 loses them, and meets node 3 long before node 2 is back.
PLAN = """
seed {seed}
nodes 1 2 3
quorum provider=1
keys ckpt.durable=*
heal 30
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2 ckpt.create 1 11 a 9000 end
3 stall 3 5
4 ckpt.overwrite 1 11 a 3 20
5 unplug 1
5 unplug 2
5 unplug 3
9 start 1
9 start 3
20 start 2
"""


@pytest.mark.tier("all", from_seed=3)
@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("reads_as", BLOCK_FAULTS)
def test_node_that_lost_its_last_block_recovers_from_its_peers(reads_as: str, seed: int) -> None:
    simulation = Simulation(parse(PLAN.format(seed=seed)), trace=True)
    nodes = simulation.network.nodes
    acknowledged = {}

    def checkpoints(nodeid: int) -> dict[bytes, bytes]:
        found = recover(nodes[nodeid].disk.read())
        assert not found.damage
        return {key: bytes(value) for key, value in found.entries.items() if key.startswith(PREFIX)}

    def lose_block() -> None:
        acknowledged.update(checkpoints(1))
        assert acknowledged != checkpoints(3)
        nodes[1].disk.lose_block(reads_as)
        simulation.network.history.disks_lost.add(1)

    simulation.network.at(6.0, lose_block)
    result = simulation.run()
    assert result.what == ""
    assert checkpoints(1) == checkpoints(2) == checkpoints(3) == acknowledged
    simulation.network.end()
    for check in ALL:
        check(result.history)
    reports = [mark for _, mark in result.history.marks if "The journal is damaged" in mark.text]
    assert [mark.incarnation for mark in reports] == [(1, 1)]
