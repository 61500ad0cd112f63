"""The calls of the checkpoint service in a stable ring."""

from __future__ import annotations

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.ckpt import CkptOpenFlag, CkptRequest, CkptSectionsChosen
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import TIME_END
from tests.unit.services.data.ckpt.support import (
    ATTRIBUTES,
    EVERYTHING,
    CkptNode,
    Program,
    Ring,
    agree,
    checkpoint_request,
    create_request,
    overwrite_request,
)

pytestmark = pytest.mark.tier("test")

SECOND = 10**9


@pytest.fixture
def ring() -> Ring:
    return Ring(CkptNode(1), CkptNode(2), CkptNode(3), seq=4)


@pytest.fixture
def program(ring: Ring) -> Program:
    return Program(ring, ring.nodes[0])


def test_write_is_readable_on_another_node(ring: Ring, program: Program) -> None:
    mine = program.open(b"state")
    assert program.create(mine, b"a", b"first") == (CsError.OK, b"a")
    assert program.overwrite(mine, b"a", b"second") == CsError.OK
    other = Program(ring, ring.nodes[2])
    theirs = other.open(b"state", CkptOpenFlag.READ)
    assert other.value(theirs, b"a") == b"second"
    assert other.overwrite(theirs, b"a", b"no") == CsError.ACCESS
    assert agree(ring.nodes)


def test_open_compares_all_creation_attributes_except_retention(ring: Ring, program: Program) -> None:
    program.open(b"c")
    other = Program(ring, ring.nodes[1])
    same = ATTRIBUTES._replace(retention_duration=5)
    assert other.open(b"c", attributes=same) == 1
    request = other.open_request(b"c", attributes=ATTRIBUTES._replace(max_sections=7))
    assert other.error(CkptRequest.CHECKPOINT_OPEN, request) == CsError.EXIST
    request = other.open_request(b"?", CkptOpenFlag.READ)
    assert other.error(CkptRequest.CHECKPOINT_OPEN, request) == CsError.NOT_EXIST


@pytest.mark.parametrize(
    ("changes", "flags", "error"),
    [
        ({}, 8, CsError.BAD_FLAGS),
        ({"creation_flags": 0}, EVERYTHING, CsError.INVALID_PARAM),
        ({"creation_flags": 3}, EVERYTHING, CsError.INVALID_PARAM),
        ({"creation_flags": 17}, EVERYTHING, CsError.INVALID_PARAM),
        ({"max_section_size": 1}, EVERYTHING, CsError.INVALID_PARAM),
        ({"retention_duration": -1}, EVERYTHING, CsError.INVALID_PARAM),
    ],
)
def test_open_rejects_invalid_arguments(
    ring: Ring, program: Program, changes: dict[str, int], flags: int, error: CsError
) -> None:
    request = program.open_request(b"c", flags, ATTRIBUTES._replace(**changes))
    assert program.error(CkptRequest.CHECKPOINT_OPEN, request) == error
    assert ring.nodes[0].content() == {}


def test_asynchronous_open_is_answered_at_once_and_ends_with_an_event(ring: Ring, program: Program) -> None:
    request = program.open_request(b"c", request=CkptRequest.CHECKPOINT_OPEN_ASYNC)
    program.send(CkptRequest.CHECKPOINT_OPEN_ASYNC, request)
    assert [RESPONSE_HEADER.unpack(a).error for a in program.answers()] == [CsError.OK]
    assert program.node.context.events == []
    ring.run()
    ((client, event),) = program.node.context.events
    assert client == program.client.id
    opened = layouts.CKPT_OPEN_EVENT.unpack(event)
    assert (opened.error, opened.invocation, opened.checkpoint) == (CsError.OK, 77, 1)
    assert program.create(1, b"a")[0] == CsError.OK


def test_single_section_checkpoint_has_a_default_section(program: Program) -> None:
    mine = program.open(b"one", attributes=ATTRIBUTES._replace(max_sections=1))
    assert program.value(mine, b"") == b""
    assert program.overwrite(mine, b"", b"data") == CsError.OK
    assert program.value(mine, b"") == b"data"
    assert program.create(mine, b"a")[0] == CsError.EXIST
    assert program.section(CkptRequest.SECTION_DELETE, mine, b"") == CsError.INVALID_PARAM


def test_sections_obey_the_limits_of_their_checkpoint(program: Program) -> None:
    attributes = ATTRIBUTES._replace(
        max_sections=3, max_section_size=10, checkpoint_size=15, max_section_id_size=2
    )
    mine = program.open(b"c", attributes=attributes)
    assert program.create(mine, b"abc")[0] == CsError.INVALID_PARAM
    assert program.create(mine, b"a", bytes(11))[0] == CsError.INVALID_PARAM
    assert program.create(mine, b"a", bytes(10))[0] == CsError.OK
    assert program.create(mine, b"a", bytes(1))[0] == CsError.EXIST
    assert program.create(mine, b"b", bytes(6))[0] == CsError.NO_SPACE
    assert program.create(mine, b"b", bytes(5))[0] == CsError.OK
    assert program.create(mine, b"c")[0] == CsError.OK
    assert program.create(mine, b"d")[0] == CsError.NO_SPACE
    assert program.overwrite(mine, b"b", bytes(6)) == CsError.NO_SPACE
    assert program.overwrite(mine, b"b", bytes(11)) == CsError.INVALID_PARAM
    assert program.overwrite(mine, b"?", b"") == CsError.NOT_EXIST
    assert program.write(mine, (b"a", 0, b"x"), (b"b", 8, b"xyz")) == (CsError.INVALID_PARAM, 1)
    assert program.write(mine, (b"a", 0, b"x"), (b"b", 5, b"x")) == (CsError.NO_SPACE, 1)
    assert program.value(mine, b"a") == bytes(10)
    status = program.status(mine)
    assert (status.memory_used, status.section_count, status.attributes) == (15, 3, attributes)


def test_generated_section_ids_skip_existing_ones(program: Program) -> None:
    mine = program.open(b"c")
    assert program.create(mine, b"2") == (CsError.OK, b"2")
    assert [program.create(mine, b"")[1] for _ in range(3)] == [b"1", b"3", b"4"]


def test_vectored_write_is_atomic(ring: Ring, program: Program) -> None:
    mine = program.open(b"c")
    program.create(mine, b"a", b"abcdef")
    program.create(mine, b"b", b"")
    assert program.write(mine, (b"a", 2, b"XY"), (b"b", 3, b"z")) == (CsError.OK, 0)
    assert program.read(mine, (b"a", 1, 3), (b"b", 0, 99), (b"a", 6, 5)) == [b"bXY", b"\0\0\0z", b""]
    assert program.write(mine, (b"a", 0, b"no"), (b"?", 0, b"no")) == (CsError.NOT_EXIST, 1)
    assert program.read(mine, (b"a", 0, 9), (b"?", 0, 1)) == (CsError.NOT_EXIST, 1)
    assert program.read(mine, (b"a", 7, 1)) == (CsError.INVALID_PARAM, 0)
    assert program.value(mine, b"a") == b"abXYef"
    assert agree(ring.nodes)


def test_partial_writes_to_a_large_section_agree_on_all_nodes(ring: Ring, program: Program) -> None:
    mine = program.open(b"c")
    program.create(mine, b"a", bytes(100_000))
    program.write(mine, (b"a", 50_000, b"x"))
    program.write(mine, (b"a", 0, b"y" * 100_000))
    program.write(mine, (b"a", 100_000, b"z"))
    assert program.value(mine, b"a") == b"y" * 100_000 + b"z"
    assert agree(ring.nodes)


def test_read_is_truncated_to_the_maximum_message_size(program: Program) -> None:
    attributes = ATTRIBUTES._replace(checkpoint_size=1 << 22, max_section_size=1 << 21)
    mine = program.open(b"c", attributes=attributes)
    half = bytes(600_000)
    program.create(mine, b"a", half)
    program.write(mine, (b"a", 600_000, half))
    program.create(mine, b"b", b"behind")
    found = program.read(mine, (b"a", 100, 2_000_000), (b"b", 0, 10))
    assert [len(data) for data in found] == [layouts.DATA_MAX, 0]


def test_unlinked_checkpoints_live_until_they_are_closed(ring: Ring, program: Program) -> None:
    mine = program.open(b"c")
    program.create(mine, b"a", b"old")
    other = Program(ring, ring.nodes[1])
    assert other.unlink(b"c") == CsError.OK
    assert other.unlink(b"c") == CsError.NOT_EXIST
    new = other.open(b"c")
    assert other.value(new, b"a") == CsError.NOT_EXIST
    assert program.value(mine, b"a") == b"old"
    assert program.close(mine) == CsError.OK
    assert program.close(mine) == CsError.BAD_HANDLE
    assert all(len(node.ckpt.registry.table) == 1 for node in ring.nodes)


def test_disconnect_closes_the_open_checkpoints(ring: Ring, program: Program) -> None:
    attributes = ATTRIBUTES._replace(retention_duration=0)
    program.open(b"a", attributes=attributes)
    program.open(b"b", attributes=attributes)
    program.send(CkptRequest.CHECKPOINT_OPEN, program.open_request(b"c", attributes=attributes))
    program.die()
    ring.run()
    assert [node.content() for node in ring.nodes] == [{}, {}, {}]
    assert ring.nodes[0].ckpt.counters()["operations_under_way"] == 0


def test_requests_of_one_connection_are_served_in_order(ring: Ring, program: Program) -> None:
    program.open(b"c")
    program.create(1, b"a", b"0")
    for text in (b"1", b"2", b"3"):
        program.send(CkptRequest.OVERWRITE, overwrite_request(1, b"a", text))
        program.send(CkptRequest.STATUS_GET, checkpoint_request(CkptRequest.STATUS_GET, 1))
    before = len(program.answers())
    ring.run()
    expected = [CkptRequest.OVERWRITE, CkptRequest.STATUS_GET] * 3
    assert [RESPONSE_HEADER.unpack(a).id for a in program.answers()[before:]] == expected
    assert program.value(1, b"a") == b"3"


def test_operation_waits_for_room_in_the_send_queue(ring: Ring, program: Program) -> None:
    program.open(b"c")
    program.node.context.room = 0
    program.send(CkptRequest.SECTION_CREATE, create_request(1, b"a", b"x"))
    assert program.node.ckpt.wants_token
    assert program.node.context.token_wanted
    before = len(program.answers())
    program.node.context.room = 1
    program.node.ckpt.on_token_passed()
    ring.run()
    assert len(program.answers()) == before + 1
    assert agree(ring.nodes)


# Timers.


def test_unused_checkpoint_is_kept_for_its_retention_duration(ring: Ring, program: Program) -> None:
    mine = program.open(b"c", attributes=ATTRIBUTES._replace(retention_duration=5 * SECOND))
    program.close(mine)
    ring.pass_time(4)
    mine = program.open(b"c", CkptOpenFlag.READ)
    program.close(mine)
    ring.pass_time(4)
    assert all(node.content() for node in ring.nodes)
    ring.pass_time(2)
    assert not any(node.content() for node in ring.nodes)


def test_sections_expire_at_their_time(ring: Ring, program: Program) -> None:
    mine = program.open(b"c")
    for number in range(9):
        program.create(mine, b"%d" % number, b"x", expiration=(number + 1) * SECOND)
    program.create(mine, b"ever", b"x")
    set_time = CkptRequest.EXPIRATION_TIME_SET
    assert program.section(set_time, mine, b"0", 20 * SECOND) == CsError.OK
    assert program.section(set_time, mine, b"0", -1) == CsError.INVALID_PARAM
    assert program.section(set_time, mine, b"?", 1) == CsError.NOT_EXIST
    for _ in range(31):
        ring.pass_time(0.1)
    assert set(ring.nodes[1].content()[b"c"]) == {b"0", b"3", b"4", b"5", b"6", b"7", b"8", b"ever"}
    for _ in range(20):
        ring.pass_time(1)
    assert set(ring.nodes[1].content()[b"c"]) == {b"ever"}
    assert program.status(mine).memory_used == 1
    assert agree(ring.nodes)


@pytest.mark.parametrize(
    ("chosen", "keys"),
    [
        (CkptSectionsChosen.FOREVER, {b"d"}),
        (CkptSectionsChosen.LEQ_EXPIRATION_TIME, {b"a", b"b"}),
        (CkptSectionsChosen.GEQ_EXPIRATION_TIME, {b"b", b"c", b"d"}),
        (CkptSectionsChosen.CORRUPTED, set()),
        (CkptSectionsChosen.ANY, {b"a", b"b", b"c", b"d"}),
    ],
)
def test_iteration_filters_by_expiration_time(program: Program, chosen: int, keys: set[bytes]) -> None:
    mine = program.open(b"c")
    for key, expiration in ((b"a", 100), (b"b", 200), (b"c", 300), (b"d", TIME_END)):
        assert program.create(mine, key, key * 3, expiration * SECOND if expiration < 999 else expiration)
    assert iterated(program, mine, chosen, 200 * SECOND) == keys


def iterated(program: Program, checkpoint: int, chosen: int, time: int = 0) -> set[bytes]:
    head = layouts.CkptIterationInitializeRequest(
        CkptRequest.ITERATION_INITIALIZE, 0, time, checkpoint, chosen
    )
    answer = program.call(
        CkptRequest.ITERATION_INITIALIZE, layouts.CKPT_ITERATION_INITIALIZE_REQUEST.pack(head)
    )
    number = layouts.CKPT_ITERATION_INITIALIZE_RESPONSE.unpack(answer).iteration
    found: set[bytes] = set()
    request = layouts.CkptIterationRequest(CkptRequest.ITERATION_NEXT, 0, number, 3)
    while True:
        answer = program.call(CkptRequest.ITERATION_NEXT, layouts.CKPT_ITERATION_REQUEST.pack(request))
        if RESPONSE_HEADER.unpack(answer).error != CsError.OK:
            assert RESPONSE_HEADER.unpack(answer).error == CsError.NO_SECTIONS
            break
        found.update(key for _, key in layouts.unpack_sections(answer))
    request = request._replace(id=CkptRequest.ITERATION_FINALIZE)
    finalize = layouts.CKPT_ITERATION_REQUEST.pack(request)
    assert program.error(CkptRequest.ITERATION_FINALIZE, finalize) == CsError.OK
    assert program.error(CkptRequest.ITERATION_FINALIZE, finalize) == CsError.BAD_HANDLE
    return found


# Replicas.


def test_collocated_checkpoints_need_an_active_replica(ring: Ring, program: Program) -> None:
    mine = program.open(b"c", attributes=ATTRIBUTES._replace(creation_flags=2 | 8))
    assert program.create(mine, b"a")[0] == CsError.NOT_EXIST
    assert program.numbered(CkptRequest.ACTIVE_REPLICA_SET, mine) == CsError.OK
    assert program.create(mine, b"a")[0] == CsError.OK
    assert program.numbered(CkptRequest.SYNCHRONIZE, mine) == CsError.OK
    plain = program.open(b"d")
    assert program.numbered(CkptRequest.ACTIVE_REPLICA_SET, plain) == CsError.BAD_OPERATION
    assert program.numbered(CkptRequest.SYNCHRONIZE, plain) == CsError.BAD_OPERATION
    reader = Program(ring, ring.nodes[1])
    theirs = reader.open(b"c", CkptOpenFlag.READ)
    assert reader.numbered(CkptRequest.ACTIVE_REPLICA_SET, theirs) == CsError.ACCESS
    assert reader.numbered(CkptRequest.SYNCHRONIZE, theirs) == CsError.ACCESS
