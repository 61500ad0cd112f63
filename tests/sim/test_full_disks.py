"""While all disks are full, a durable change is refused and changes nothing, or it times out."""

import pytest

from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.msg.engine import Msg
from aisexec.services.durable.engine import COMMIT_TIMEOUT, Durable
from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.disk import FULL, Disk
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse

FULL_AT = 3.0
START = """
seed 1
timeouts seqno_unchanged_const=3
nodes 1 2
quorum provider=1
keys ckpt.durable=* msg.durable=* msg.removal=first
0 start 1
0 start 2
1 use 1 11 ckpt
1 ckpt.open 1 11 one end
1 ckpt.create 1 11 a 20 end
1 use 1 12 msg
1 msg.open 1 12 jobs 10000 end
1 msg.send 1 12 jobs 2 20 0
1 use 2 13 kv
"""
CHANGES = [
    "ckpt.unlink 1 11 one",
    "ckpt.retain 1 11 5",
    "ckpt.create 1 11 b 20 end",
    "ckpt.overwrite 1 11 a 1 30",
    "ckpt.store 1 11 a,b 1 30",
    "ckpt.delete 1 11 a",
    "msg.unlink 1 12 jobs",
    "msg.send 1 12 jobs 1 20 0",
]


def play(monkeypatch, steps, room_at):
    """Return the last call of each client, and the positions of durable state at 4.9 s and at `room_at`."""
    simulation = Simulation(parse(f"{START}heal {room_at + 3}\n{steps}"), trace=False)
    network, usual, positions = simulation.network, Disk.perform, []
    began = network.now

    def perform(disk, step, done):
        if FULL_AT <= network.now - began < room_at:  # the plan's own `full` spares a segment that has room
            network.later(0.001, lambda: done(FULL))
        else:
            usual(disk, step, done)

    def look():
        services = network.nodes[1].executive.services
        queues = [[len(area.messages) for area in queue.areas] for queue in services[Msg.id].table]
        names = [one.name for one in services[Ckpt.id].registry.table if not one.unlinked]
        positions.append((services[Durable.id].position, queues, names))

    monkeypatch.setattr(Disk, "perform", perform)
    network.later(4.9, look)
    network.later(room_at, look)
    result = simulation.run()
    assert not result.what
    calls = [call for program in programs(result.history) for call in program.calls.values()]
    return [(call, call.until - began) for call in calls if call.called.at - began > FULL_AT], positions


@pytest.mark.parametrize("change", [*CHANGES, "msg.get 1 12 1 1"])
def test_change_is_refused_until_there_is_room(monkeypatch, change):
    calls, (before, after) = play(monkeypatch, f"3.5 kv.put 2 13 key 0\n5 {change}\n", room_at=7)
    assert before == after
    call, answered_at = next(one for one in calls if not one[0].request.startswith("kv"))
    assert (call.done, answered_at > 7) == (True, True)  # a simulated client repeats a call after TRY_AGAIN


@pytest.mark.tier("all", after=2)
@pytest.mark.parametrize("change", [CHANGES[3], CHANGES[6], *CHANGES[:3], *CHANGES[4:6], CHANGES[7]])
def test_change_that_finds_the_disks_full_times_out(monkeypatch, change):
    calls, _ = play(monkeypatch, f"3.5 {change}\n", room_at=6 + COMMIT_TIMEOUT)
    call, answered_at = calls[0]
    assert call.answer.error == CsError.TIMEOUT
    assert answered_at == pytest.approx(3.5 + COMMIT_TIMEOUT, abs=1)
