"""Checkpoints when nodes join and fail, and when partitions form and heal."""

from __future__ import annotations

import gc
import random

import pytest

from aisexec.services.data.ckpt import receiver
from aisexec.services.data.ckpt.limits import CKPT_MISSING_SECONDS, CKPT_TOMBSTONES_MAX
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.ckpt import CkptOpenFlag, CkptRequest
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from tests.unit.services.data.ckpt.support import (
    ATTRIBUTES,
    CkptNode,
    Program,
    Ring,
    agree,
    checkpoint_request,
    create_request,
    overwrite_request,
)

pytestmark = pytest.mark.tier("ci")

SECOND = 10**9


def cluster(*nodeids: int, now: float = 10.0) -> tuple[Ring, list[CkptNode]]:
    nodes = [CkptNode(nodeid, now) for nodeid in nodeids]
    return Ring(*nodes, seq=4), nodes


def lines(node: CkptNode) -> list[str]:
    return [line for line in node.context.lines if "Checkpoint" in line]


# Joining.


def test_joining_node_receives_all_checkpoints() -> None:
    ring, (one, two) = cluster(1, 2)
    program = Program(ring, one)
    number = program.open(b"c")
    for index in range(300):
        program.create(number, b"%d" % index, b"x" * (index * 7))
    program.create(number, b"long", bytes(700_000))
    program.open(b"empty")
    three = CkptNode(3, 20.0)
    ring = program.ring = Ring(one, two, three, seq=8)
    ring.run()
    assert agree([one, two, three])
    assert len(three.content()[b"c"]) == 301
    assert not lines(three)
    assert program.overwrite(number, b"long", b"short") == CsError.OK
    assert three.content()[b"c"][b"long"] == b"short"


def test_clients_keep_writing_during_a_state_transfer() -> None:
    """Operations of every kind are interleaved with the messages of the transfer."""
    chance = random.Random(7)
    ring, (one, two) = cluster(1, 2)
    writer, other = Program(ring, one), Program(ring, two)
    writer.open(b"c")
    other.open(b"c")
    for index in range(200):
        writer.create(1, b"%d" % index, bytes([index]) * chance.randrange(5000))
    three = CkptNode(3, 20.0)
    ring = writer.ring = other.ring = Ring(one, two, three, seq=8)
    steps = 0
    while ring.step():
        steps += 1
        key, data = b"%d" % chance.randrange(220), chance.randbytes(chance.randrange(3000))
        if not writer.node.ckpt.counters()["operations_under_way"]:
            writer.send(CkptRequest.OVERWRITE, overwrite_request(1, key, data))
        if steps % 3 == 0 and three.ckpt.registry.table:
            random_change(other, chance, key, data)
        if steps > 3000:
            break
        if agree([one, two, three]):
            break
    assert 10 < steps < 3000
    ring.run()
    assert agree([one, two, three])


def random_change(program: Program, chance: random.Random, key: bytes, data: bytes) -> None:
    """Submit a random change without waiting for its response."""
    kind = chance.randrange(3)
    if kind == 0:
        vector = layouts.Vector(key, chance.randrange(4000), len(data), len(data), data)
        program.send(CkptRequest.WRITE, *layouts.pack_vectors(CkptRequest.WRITE, 1, [vector]))
    elif kind == 1:
        head = layouts.CkptSectionRequest(CkptRequest.SECTION_DELETE, 0, 0, 1, len(key))
        program.send(CkptRequest.SECTION_DELETE, layouts.CKPT_SECTION_REQUEST.pack(head), key)
    else:
        soon = int((program.node.context.now + chance.random()) * SECOND)
        expiration = chance.choice((TIME_END, TIME_END, soon))
        program.send(CkptRequest.SECTION_CREATE, create_request(1, key, data, expiration))


def test_overwrites_of_another_section_do_not_restart_a_transfer(monkeypatch) -> None:
    monkeypatch.setattr(receiver, "CKPT_HELD_BYTES_MAX", 100_000)
    ring, (one,) = cluster(1)
    writer = Program(ring, one)
    number = writer.open(b"c")
    writer.create(number, b"resting", bytes(900_000))
    writer.create(number, b"busy")
    two = CkptNode(2, 20.0)
    ring = writer.ring = Ring(one, two, seq=8)
    for _ in range(100):
        assert writer.overwrite(number, b"busy", bytes(30_000)) == CsError.OK
    assert not two.ckpt.counters()["checkpoints_incomplete"]
    assert one.ckpt.counters()["bytes_sent_to_joined_nodes"] < 1_000_000


@pytest.mark.parametrize("before", ["membership change", "expiry", "pending expiry"])
def test_deleted_checkpoint_leaves_no_reference(before) -> None:
    ring, (one, two) = cluster(1, 2)
    program = Program(ring, one)
    number = program.open(b"c")
    if before == "membership change":
        ring = program.ring = Ring(one, two, seq=8)
    else:
        program.create(number, b"a", b"data", expiration=one.context.wall_time + SECOND)
        ring.pass_time(5 if before == "expiry" else 0)
    checkpoint = two.ckpt.registry.table.named(b"c")
    assert (program.close(number), program.unlink(b"c")) == (CsError.OK, CsError.OK)
    assert not [holder for holder in gc.get_referrers(checkpoint) if isinstance(holder, dict | list)]


def test_requests_wait_for_the_transfer_of_their_checkpoint() -> None:
    ring, (one,) = cluster(1)
    program = Program(ring, one)
    program.open(b"c")
    program.create(1, b"a", bytes(100_000))
    two = CkptNode(2, 20.0)
    ring = Ring(one, two, seq=8)
    reader = Program(ring, two)
    reader.send(CkptRequest.CHECKPOINT_OPEN, reader.open_request(b"c"))
    reader.send(CkptRequest.STATUS_GET, checkpoint_request(CkptRequest.STATUS_GET, 1))
    reader.send(CkptRequest.OVERWRITE, overwrite_request(1, b"a", b"mine"))
    ring.step()
    ring.step()
    assert len(reader.answers()) == 1
    ring.run()
    assert len(reader.answers()) == 3
    assert agree([one, two])
    assert one.content()[b"c"][b"a"] == b"mine"


def test_request_while_others_still_merge_does_not_stall_the_transfer() -> None:
    ring, (one, two) = cluster(1, 2)
    writer, reader = Program(ring, one), Program(ring, two)
    writer.create(writer.open(b"c"), b"a", b"old")
    reader.open(b"c")
    Ring(two, seq=8)
    writer.ring = Ring(one, seq=8)
    writer.overwrite(1, b"a", b"new")
    ring = Ring(one, two, seq=12, synchronise=False)
    while not two.ckpt.sync_process():
        if not one.ckpt._exchange.is_complete:
            one.ckpt.sync_process()
        ring.step(urgent=True)
    reader.send(CkptRequest.STATUS_GET, checkpoint_request(CkptRequest.STATUS_GET, 1))
    ring.step(urgent=True)
    while not one.ckpt.sync_process():
        ring.step(urgent=True)
    for node in ring.nodes:
        node.context.synchronising = False
        node.ckpt.on_synchronised()
    ring.run()
    assert len(reader.answers()) == 2
    assert two.content()[b"c"][b"a"] == b"new"


def test_old_version_is_restored_if_the_only_complete_copy_is_lost() -> None:
    ring, (one, two) = cluster(1, 2)
    program, stale = Program(ring, one), Program(ring, two)
    program.open(b"c")
    stale.open(b"c")
    program.create(1, b"a", b"old" * 100_000)
    program.ring = Ring(one, seq=8)
    Ring(two, seq=9)
    program.overwrite(1, b"a", b"new" * 100_000)
    ring = Ring(one, two, seq=12)
    ring.step()
    assert not agree([one, two])
    stale.ring = Ring(two, seq=16)
    assert stale.value(1, b"a") == b"old" * 100_000
    fresh = CkptNode(3, 30.0)
    ring = Ring(two, fresh, seq=20)
    ring.step()
    lost = Program(Ring(fresh, seq=24), fresh)
    assert any("is unavailable" in line for line in lines(fresh))
    lost.ring.pass_time(CKPT_MISSING_SECONDS)
    assert any("is lost" in line for line in lines(fresh))
    assert lost.open(b"c") == 1


def test_transfer_resumes_after_a_membership_change() -> None:
    ring, (one, two) = cluster(1, 2)
    program = Program(ring, one)
    program.open(b"c")
    for index in range(100):
        program.create(1, b"%d" % index, bytes(20_000))
    three = CkptNode(3, 20.0)
    ring = program.ring = Ring(one, two, three, seq=8)
    for _ in range(60):
        ring.step()
    (checkpoint,) = three.ckpt.registry.table
    here = sum(section.data is not None for section in checkpoint.sections.values())
    assert 0 < here < 100
    ring = program.ring = Ring(two, three, seq=12)
    before = ring.delivered
    ring.run()
    assert agree([two, three])
    assert ring.delivered - before < 200 - here


def test_unchanged_sections_are_not_transferred() -> None:
    ring, (one, two) = cluster(1, 2)
    program = Program(ring, one)
    program.open(b"c")
    for index in range(100):
        program.create(1, b"%d" % index, bytes(20_000))
    program.ring = Ring(one, seq=8)
    Ring(two, seq=9)
    program.overwrite(1, b"5", b"changed")
    ring = Ring(one, two, seq=12)
    before = ring.delivered
    ring.run()
    assert agree([one, two])
    assert ring.delivered - before < 12
    assert not lines(one)


# Operations in flight.


def test_operation_in_flight_during_a_ring_change_is_applied_once() -> None:
    ring, (one, two) = cluster(1, 2)
    program = Program(ring, one)
    program.open(b"c")
    program.send(CkptRequest.SECTION_CREATE, create_request(1, b"a", b"x"))
    before = len(program.answers())
    ring = program.ring = Ring(one, two, seq=8, synchronise=False)
    ring.deliver_to_all(1, one.context.ordinary.popleft())  # delivered during the sync, so it is discarded
    ring.synchronise()
    ring.run()
    assert len(program.answers()) == before + 1
    assert one.ckpt.counters()["operations_repeated"] == 1
    assert agree([one, two])
    assert one.content() == {b"c": {b"a": b"x"}}


def test_operation_of_a_stale_node_waits_for_the_transfer() -> None:
    ring, (one, two) = cluster(1, 2)
    program, other = Program(ring, one), Program(ring, two)
    program.open(b"c")
    other.open(b"c")
    program.create(1, b"a", b"0" * 50_000)
    program.ring = Ring(one, seq=8)
    program.overwrite(1, b"a", b"1" * 50_000)
    ring = Ring(two, seq=9)
    other.send(CkptRequest.OVERWRITE, overwrite_request(1, b"a", b"2"))
    before = len(other.answers())
    ring = Ring(one, two, seq=12)
    ring.run()
    assert len(other.answers()) == before + 1
    assert agree([one, two])
    assert one.content() == {b"c": {b"a": b"2"}}


# Open counts and timers.


def test_opens_of_a_failed_node_are_released_and_retention_starts() -> None:
    ring, (one, two) = cluster(1, 2)
    short = ATTRIBUTES._replace(retention_duration=5 * SECOND)
    Program(ring, two).open(b"kept", attributes=short)
    Program(ring, two).open(b"gone", attributes=ATTRIBUTES._replace(retention_duration=0))
    unlinking = Program(ring, one)
    Program(ring, two).open(b"unlinked")
    unlinking.unlink(b"unlinked")
    ring = Ring(one, seq=8)
    assert set(one.content()) == {b"kept"}
    ring.pass_time(4)
    assert set(one.content()) == {b"kept"}
    ring.pass_time(2)
    assert one.content() == {}


def test_timers_keep_running_across_membership_changes() -> None:
    ring, (one, two) = cluster(1, 2)
    program = Program(ring, one)
    program.open(b"c", attributes=ATTRIBUTES._replace(retention_duration=10 * SECOND))
    program.create(1, b"a", b"x", expiration=15 * SECOND)
    program.create(1, b"b", b"x")
    program.close(1)
    ring.pass_time(4)
    three = CkptNode(3, 500.0)  # its clock starts at another value
    three.context.now = one.context.now
    ring = Ring(one, two, three, seq=8)
    ring.run()
    ring.pass_time(2)
    assert set(three.content()[b"c"]) == {b"b"}
    ring = Ring(two, three, seq=12)
    ring.pass_time(3)
    assert three.content()
    ring.pass_time(2)
    assert [two.content(), three.content()] == [{}, {}]


def test_active_replica_is_cleared_when_its_node_fails() -> None:
    ring, (one, two) = cluster(1, 2)
    collocated = ATTRIBUTES._replace(creation_flags=2 | 8)
    active, standby = Program(ring, two), Program(ring, one)
    active.open(b"c", attributes=collocated)
    standby.open(b"c", attributes=collocated)
    active.numbered(CkptRequest.ACTIVE_REPLICA_SET, 1)
    assert standby.create(1, b"a")[0] == CsError.OK
    standby.ring = Ring(one, seq=8)
    assert standby.create(1, b"b")[0] == CsError.NOT_EXIST
    assert standby.numbered(CkptRequest.ACTIVE_REPLICA_SET, 1) == CsError.OK
    assert standby.create(1, b"b")[0] == CsError.OK


# Merges.


def test_only_partition_that_wrote_wins_even_if_it_is_smaller() -> None:
    ring, nodes = cluster(1, 2, 3)
    program = Program(ring, nodes[0])
    program.open(b"c")
    program.create(1, b"a", b"old")
    program.ring = Ring(nodes[0], seq=8)
    Ring(*nodes[1:], seq=9)
    program.overwrite(1, b"a", b"acknowledged")
    ring = Ring(*nodes, seq=12)
    ring.run()
    assert agree(nodes)
    assert nodes[2].content() == {b"c": {b"a": b"acknowledged"}}
    assert not any(lines(node) for node in nodes)


def test_larger_partition_wins_if_both_wrote() -> None:
    ring, nodes = cluster(1, 2, 3)
    small, large = Program(ring, nodes[0]), Program(ring, nodes[1])
    small.open(b"c")
    large.open(b"c")
    small.create(1, b"a", b"old")
    large.ring = Ring(*nodes[1:], seq=9)
    large.overwrite(1, b"a", b"large")
    small.ring = Ring(nodes[0], seq=8)
    nodes[0].context.pass_time(5)
    small.overwrite(1, b"a", b"small")
    ring = small.ring = large.ring = Ring(*nodes, seq=12)
    ring.run()
    assert agree(nodes)
    assert small.value(1, b"a") == b"large"
    warning = "Checkpoint 'c' was changed in several partitions:"
    assert [lines(node) for node in nodes] == [
        [f"{warning} kept the copy of nodes 2 3, dropped the copy of node 1"]
    ] * 3
    assert small.overwrite(1, b"a", b"again") == CsError.OK
    assert large.value(1, b"a") == b"again"


def test_namesakes_from_two_partitions_merge_into_one() -> None:
    one, two = CkptNode(1, 10.0), CkptNode(2, 20.0)
    first, second = Program(Ring(one, seq=4), one), Program(Ring(two, seq=5), two)
    first.open(b"c")
    first.create(1, b"a", b"first")
    second.open(b"c")
    second.create(1, b"b", b"second")
    Program(second.ring, two).open(b"alone")
    ring = first.ring = second.ring = Ring(one, two, seq=8)
    assert second.value(1, b"a") == b"first"
    ring.run()
    assert agree([one, two])
    assert set(one.content()) == {b"c", b"alone"}
    assert "was created in several partitions" in lines(one)[0]
    assert second.close(1) == first.close(1) == CsError.OK
    assert one.ckpt.registry.table.named(b"c").opens == {}  # type: ignore[union-attr]


def test_empty_namesake_loses_without_a_warning() -> None:
    one, two, three = (CkptNode(nodeid, 10.0 + nodeid) for nodeid in (1, 2, 3))
    program = Program(Ring(three, seq=4), three)
    program.open(b"c")
    program.create(1, b"a", b"precious")
    early = Program(Ring(one, two, seq=8), one)
    early.open(b"c")
    early.ring = Ring(one, two, three, seq=12)
    assert early.value(1, b"a") == b"precious"
    assert not lines(one)


def test_checkpoint_deleted_in_one_partition_does_not_come_back() -> None:
    ring, (one, two) = cluster(1, 2)
    program = Program(ring, one)
    for name in (b"deleted", b"used", b"changed"):
        program.open(name)
        program.create(program.last, b"a", b"x")
        program.close(program.last)
    user = Program(ring, two)
    user.open(b"used")
    program.ring, user.ring = Ring(one, seq=8), Ring(two, seq=9)
    for name in (b"deleted", b"used", b"changed"):
        program.unlink(name)
    user.open(b"changed")
    user.overwrite(2, b"a", b"y")
    user.close(2)
    ring = user.ring = program.ring = Ring(one, two, seq=12)
    ring.run()
    assert agree([one, two])
    assert set(one.content()) == {b"used", b"changed"}
    assert user.value(1, b"a") == b"x"
    assert (
        program.error(CkptRequest.CHECKPOINT_OPEN, program.open_request(b"used", CkptOpenFlag.READ))
        == CsError.NOT_EXIST
    )


def test_number_of_tombstones_is_limited() -> None:
    ring, (one,) = cluster(1)
    program = Program(ring, one)
    for index in range(CKPT_TOMBSTONES_MAX + 10):
        program.open(b"%d" % index)
        program.close(program.last)
        program.unlink(b"%d" % index)
    assert len(one.ckpt.registry.tombstones) == CKPT_TOMBSTONES_MAX


@pytest.mark.tier("all", after=1)
@pytest.mark.tier("all", from_seed=3)
@pytest.mark.parametrize("seed", range(12))
def test_after_any_history_all_nodes_agree_and_leak_nothing(seed: int) -> None:
    """Clients write, open, close, unlink and exit while nodes are partitioned, merge, fail and restart."""
    chance = random.Random(seed)
    nodes = [CkptNode(nodeid, 10.0) for nodeid in (1, 2, 3, 4)]
    seq = 4
    rings = [Ring(*nodes, seq=seq)]
    programs: list[Program] = []
    for _ in range(25):
        for ring in rings:
            programs += [Program(ring, chance.choice(ring.nodes)) for _ in range(2)]
        for _ in range(60):
            program = chance.choice(programs)
            act(program, chance)
            for ring in rings:
                if chance.random() < 0.7:
                    ring.step()
        for program in [p for p in programs if chance.random() < 0.4]:
            programs.remove(program)
            program.die()
        if chance.random() < 0.3:
            index = chance.randrange(len(nodes))
            programs = [p for p in programs if p.node is not nodes[index]]
            now = nodes[index].context.now + 1
            nodes[index] = CkptNode(nodes[index].nodeid, now)
        cut = chance.choice((0, 0, 1, 2, 3))
        shuffled = chance.sample(nodes, len(nodes))
        if chance.random() < 0.3:
            seq += 4
            ring = Ring(*nodes, seq=seq, synchronise=False)
            ring.abort_sync(chance.randrange(5), shuffled[cut:])
        rings = []
        for partition in (shuffled[:cut], shuffled[cut:]):
            if partition:
                seq += 4
                rings.append(Ring(*sorted(partition, key=lambda node: node.nodeid), seq=seq + len(rings)))
        for program in programs:
            program.ring = next(ring for ring in rings if program.node in ring.nodes)
        for node in nodes:
            node.context.pass_time(chance.random())
    ring = Ring(*nodes, seq=seq + 8)
    for _ in range(4):
        ring.pass_time(1)
    assert [node.anomalies for node in nodes] == [[], [], [], []]
    assert agree(nodes)
    for program in programs:
        program.ring = ring
        program.die()
    ring.run()
    for node in nodes:
        assert all(one.opens == {} for one in node.ckpt.registry.table)
        assert node.ckpt.counters()["operations_under_way"] == 0


def act(program: Program, chance: random.Random) -> None:
    name = chance.choice((b"a", b"b", b"c"))
    if not program.last or chance.random() < 0.05:
        retention = chance.choice((0, 2 * SECOND, TIME_END))
        attributes = ATTRIBUTES._replace(retention_duration=retention)
        program.send(CkptRequest.CHECKPOINT_OPEN, program.open_request(name, attributes=attributes))
    elif chance.random() < 0.05:
        number = chance.randint(1, program.last)
        program.send(CkptRequest.CHECKPOINT_CLOSE, checkpoint_request(CkptRequest.CHECKPOINT_CLOSE, number))
    elif chance.random() < 0.03:
        request = layouts.CkptUnlinkRequest(CkptRequest.CHECKPOINT_UNLINK, 0, pack_name(name))
        program.send(CkptRequest.CHECKPOINT_UNLINK, layouts.CKPT_UNLINK_REQUEST.pack(request))
    else:
        random_change(program, chance, b"%d" % chance.randrange(8), chance.randbytes(chance.randrange(9000)))
