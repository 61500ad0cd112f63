"""The key-value store under faults that are aimed at its transfers, its journal and its views."""

import pytest

from aisexec.icmap import text
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.kv.store import Store
from aisexec_ipc import kv
from aisexec_ipc.state_keys import AWAITED_KEY, FORCE_RESUME_KEY
from aisexec_tools.sim.plans.step import Step
from aisexec_tools.sim.services.kv.recorded import observed
from tests.conftest import variant
from tests.harness.shared.sim.kv_plans import THREE, TWO, checked, client, each, reads, simulate


def when_receiving(simulation, nodeid, since, *faults):
    """Inject faults once a node has a part of a transfer. The result has the time at which that happened."""
    network, times = simulation.network, []

    def look():
        node = network.nodes[nodeid]
        service = node.executive.services[KeyValue.id]
        receiver = (service._catch_up or service)._receiver
        if receiver and receiver.store.size:
            times.append(network.now)
            for verb, *arguments in map(str.split, faults):
                simulation.conductor.do(Step(network.now, verb, tuple(arguments)))
        elif network.now < since + 2:
            network.later(0.0005, look)

    network.later(since, look)
    return times


@pytest.mark.parametrize(
    "faults",
    [
        ("unplug 1",),
        ("unplug 1", "unplug 2", "unplug 3"),
        variant(("unplug 3",)),
        variant(("lose 1",)),
        variant(("pause 1 3",)),
        variant(("partition 1/2,3 4",)),
        variant(("partition 1,3/2 4",)),
    ],
    ids=" and ".join,
)
@pytest.mark.parametrize("sent", ["keys", variant("history")])
def test_ring_breaks_during_a_transfer_with_calls_waiting(faults, sent, monkeypatch):
    if sent == "keys":
        monkeypatch.setattr(Store, "follows_from", lambda self, stamp, revision: False)
    keys = [f"p{n}" for n in range(5)]
    plan = THREE + "heal 12\n" + client(1, 1, "put p0 0", "watch") + "2 leave 3\n"
    plan += client(3, 2, *(f"put {key} 50000" for key in keys)) + "4 start 3\n"
    plan += "".join(client(4.001, node, "work 40 0.01") for node in (1, 2, 3)) + each(12, "start")
    simulation = simulate(plan + "".join(client(16, node, "read") for node in (1, 2, 3)))
    broken = when_receiving(simulation, 3, 4.001, *faults)
    shown = reads(checked(simulation), 16)
    assert broken
    assert [set(map(str.encode, keys)) <= set(one) for one in shown] == [True] * 3


def test_journals_are_compacted_while_a_node_catches_up(monkeypatch):
    monkeypatch.setattr("aisexec.journal.journal.SEGMENT_BYTES_MIN", 16 * 1024)
    monkeypatch.setattr("aisexec.services.data.kv.persistence.COMPARED_AT_ONCE", 2)
    plan = THREE + "heal 8\n" + client(1, 1, *(f"put p{n} 1500" for n in range(10))) + "2 leave 3\n"
    plan += client(3, 1, *(f"put p{n} 1500" for n in range(5, 20))) + "4 start 3\n4.1 stall 3 0.3\n"
    plan += client(4.02, 1, "work 100 0.01")
    plan += "".join(client(4 + n / 50, 2, f"put p{n % 20} 6000") for n in range(50))
    plan += each(7, "unplug") + each(8, "start") + "".join(client(11, node, "read") for node in (1, 2, 3))
    simulation, sent, segments = simulate(plan), [], []
    nodes = simulation.network.nodes.values()
    for node in nodes:
        node.machine.pace = node.machine.pace._replace(step_bytes=1000)
    simulation.network.later(7.5, lambda: segments.extend(min(one.disk.read().segments) for one in nodes))
    senders = (len(set(one.executive.services[KeyValue.id]._haves.values())) for one in nodes)
    simulation.network.later(11, lambda: sent.extend(senders))
    shown = reads(checked(simulation), 11)
    assert min(segments) > 1, "no journal has dropped a segment"
    assert sent == [1] * 3, "a node did not serve from its own journal"
    assert [sum(key.startswith(b"p") for key in one) for one in shown] == [20] * 3


def go_on(simulation, at, awaited):
    node = simulation.network.nodes[1]

    def force():
        assert node.executive.map.text(AWAITED_KEY) == awaited
        node.executive.map.set(FORCE_RESUME_KEY, text(awaited))
        node.carry_out()

    simulation.network.later(at, force)


def test_go_on_raises_the_revision_and_ends_watches():
    plan = TWO + "heal 12\n" + client(1, 1, "put a 0", "watch") + "2 crash 2\n" + client(5, 1, "put b 0")
    simulation = simulate(plan + "9 start 2\n" + client(12, 2, "read"))
    go_on(simulation, 6, "2")
    calls = checked(simulation)
    assert reads(calls, 12) == [[b"a", b"b"]]
    assert calls[-1].header.revision == 3 + kv.REVISION_JUMP
    assert calls[1].answers[-1].answer.result == kv.Failure(kv.Error.COMPACTED, 2 + kv.REVISION_JUMP)


def test_returning_node_gives_up_the_writes_that_go_on_has_dropped():
    plan = TWO + "heal 14\n" + client(1, 1, "put a 0") + "2 leave 1\n" + client(3, 2, "put b 0", "put c 0")
    plan += "4 crash 2\n5 start 1\n" + client(8, 1, "put d 0") + "10 start 2\n" + client(13, 2, "read")
    simulation = simulate(plan)
    go_on(simulation, 7, "2")
    result = simulation.run()
    assert not result.failed, result.crash or result.what
    calls = observed(result.history).calls
    assert [call.header.revision for call in calls[:4]] == [2, 3, 4, 3 + kv.REVISION_JUMP]
    assert reads(calls, 13) == [[b"a", b"d"]]


def test_node_that_missed_a_write_does_not_serve_on_the_vote_of_a_corosync_node():
    plan = THREE + "0 corosync 3\nheal 40\n" + client(1, 1, "put a 0") + "2 partition 1,3/2 20\n"
    plan += client(20, 1, "put b 0") + "21 unplug 1\n" + client(30, 2, "read") + "40 start 1\n"
    calls = checked(simulate(plan + client(44, 2, "read")))
    assert calls[1].is_done
    assert reads(calls, 30) == [kv.Error.TIMEOUT, [b"a", b"b"]]
