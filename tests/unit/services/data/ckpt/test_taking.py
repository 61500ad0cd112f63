"""TAKE_SECTION answers with the data that its deletion has removed."""

from __future__ import annotations

import pytest

from aisexec.services.data.ckpt import pins, taking
from aisexec.services.data.ckpt.limits import CKPT_IDLE_CALL_SECONDS
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.ckpt import CkptOpenFlag, CkptRequest, Vector
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.ckpt.support import CkptNode, Program, Ring, agree, read_answer, take_request

HANDLE = 1
TAKE = CkptRequest.TAKE_SECTION


@pytest.fixture
def ring():
    return Ring(CkptNode(1), CkptNode(2), CkptNode(3), seq=4)


@pytest.fixture
def programs(ring):
    """A writer on the first node, and a taker on the last."""
    writer, taker = Program(ring, ring.nodes[0]), Program(ring, ring.nodes[2])
    writer.open(b"c")
    taker.open(b"c")
    writer.create(HANDLE, b"k", b"old")
    return writer, taker


def begin_take(program, handle=HANDLE):
    program.node.context.answers.clear()
    program.send(TAKE, take_request(handle, b"k"))


def result(program):
    """Return the data, None if it is pinned, or the error."""
    program.ring.run()
    (answer,) = program.answers()
    head = RESPONSE_HEADER.unpack(answer)
    assert (head.id, head.size) == (TAKE, len(answer))
    return dict(layouts.unpack_contents(answer)[1])[b"k"] if head.error == CsError.OK else CsError(head.error)


def overtake(taker, change):
    """Let `change` come first in the total order."""
    deletion = taker.node.context.ordinary.popleft()
    change()
    taker.node.context.ordinary.append(deletion)


def pinned(program):
    return program.node.ckpt._requests.reading.pins.by_client


@pytest.mark.parametrize("is_in_place", [False, True])
def test_answer_has_a_write_that_overtakes_the_deletion(ring, programs, is_in_place):
    writer, taker = programs
    begin_take(taker)
    if is_in_place:
        overtake(taker, lambda: writer.write(HANDLE, (b"k", 1, b"dd")))
    else:
        overtake(taker, lambda: writer.overwrite(HANDLE, b"k", b"odd"))
    assert result(taker) == b"odd"
    assert agree(ring.nodes)
    assert ring.nodes[0].content() == {b"c": {}}
    assert not pinned(taker)


def test_only_the_first_of_two_deletions_gets_the_data(programs):
    for program in programs:
        begin_take(program)
    assert list(map(result, programs)) == [b"old", CsError.NOT_EXIST]
    assert not any(map(pinned, programs))


def test_other_nodes_see_an_ordinary_deletion(programs):
    _, taker = programs
    begin_take(taker)
    assert taker.node.context.ordinary[0][0] == CkptRequest.SECTION_DELETE


@pytest.mark.parametrize("flag", [CkptOpenFlag.READ, CkptOpenFlag.WRITE])
def test_handle_needs_both_rights(programs, flag):
    _, taker = programs
    begin_take(taker, taker.open(b"c", flag))
    assert result(taker) == CsError.ACCESS
    assert taker.value(HANDLE, b"k") == b"old"


@pytest.mark.parametrize("has_reached_others", [False, True])
def test_answer_agrees_with_the_copy_that_a_merge_keeps(has_reached_others):
    nodes = [CkptNode(nodeid, 10.0, "wait") for nodeid in (1, 2, 3)]
    ring = Ring(*nodes, seq=4, quorate=True)
    writer, taker = Program(ring, nodes[0]), Program(ring, nodes[2])
    writer.open(b"c")
    taker.open(b"c")
    writer.create(HANDLE, b"k", b"old")
    begin_take(taker)
    deletion = taker.node.context.ordinary.popleft()
    for node in nodes:
        node.context.last_rotation_at = 10.0
        node.ckpt.on_configuration(Configuration(True, (node.nodeid,), (), (), RingId(1, 6)))
        if has_reached_others or node is taker.node:
            node.deliver(3, deletion)
    Ring(nodes[2], seq=8)
    writer.ring = Ring(*nodes[:2], seq=8, quorate=True)
    writer.create(HANDLE, b"k", b"new")
    writer.overwrite(HANDLE, b"k", b"new")
    assert not taker.answers()
    taker.ring = Ring(*nodes, seq=12, quorate=True)
    assert result(taker) == (b"old" if has_reached_others else b"new")
    assert agree(nodes)
    assert nodes[0].content() == {b"c": {b"k": b"new"} if has_reached_others else {}}


def test_long_data_stays_pinned_and_a_take_without_room_deletes_nothing(ring, programs, monkeypatch):
    monkeypatch.setattr(taking, "DATA_MAX", 2)
    monkeypatch.setattr(pins, "CKPT_PINNED_BYTES_MAX", 4)
    writer, taker = programs
    late = Program(ring, taker.node)
    late.open(b"c")
    begin_take(taker)
    assert result(taker) is None
    writer.create(HANDLE, b"k", b"new")
    read = layouts.pack_vectors(CkptRequest.READ_PINNED, HANDLE, [Vector(b"k", 0, 9, 9)])
    for _ in range(2):
        ring.pass_time(CKPT_IDLE_CALL_SECONDS + 1)
        begin_take(late)
        assert result(late) == CsError.TRY_AGAIN
        assert read_answer(taker.call(CkptRequest.READ_PINNED, *read)) == [b"old"]
    assert taker.numbered(CkptRequest.UNPIN, HANDLE) == CsError.OK
    assert writer.value(HANDLE, b"k") == b"new"


def test_client_that_has_left_keeps_nothing_pinned(ring, programs):
    _, taker = programs
    begin_take(taker)
    taker.die()
    ring.run()
    assert agree(ring.nodes)
    assert not pinned(taker)
