"""Uploads and pinned reads: their atomicity, their limits, and their end with a client or a node."""

from __future__ import annotations

import random

import pytest

from aisexec.services.data.ckpt import long_version, ops, pins, state, uploading, uploads
from aisexec.services.data.ckpt.limits import CKPT_IDLE_CALL_SECONDS, Limits
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.ckpt import CkptRequest, Vector
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.ckpt.support import (
    ATTRIBUTES,
    CkptNode,
    Program,
    Ring,
    agree,
    checkpoint_request,
    create_request,
    overwrite_request,
    read_answer,
)

HANDLE = 1
PIECE = 100
OLD, NEW, OTHER = b"o" * 300, b"n" * 300, b"x" * 250


@pytest.fixture
def ring():
    return Ring(CkptNode(1), CkptNode(2), seq=4)


def opened(ring, node):
    program = Program(ring, ring.nodes[node])
    program.open(b"c")
    program.create(HANDLE, b"a", OLD)
    return program


def piece_request(request, offset):
    head = layouts.CkptUploadRequest(CkptRequest.UPLOAD, 0, len(request), offset, HANDLE)
    return layouts.CKPT_UPLOAD_REQUEST.pack(head) + request[offset : offset + PIECE]


def send_piece(program, request, offset):
    return program.error(CkptRequest.UPLOAD, piece_request(request, offset))


def send_pieces(program, request):
    for offset in range(0, len(request), PIECE):
        assert send_piece(program, request, offset) == CsError.OK


def commit(program):
    """Return the error, the failing vector and the section id."""
    answer = program.call(CkptRequest.UPLOAD_COMMIT, checkpoint_request(CkptRequest.UPLOAD_COMMIT, HANDLE))
    head = layouts.CKPT_COMMIT_RESPONSE.unpack(answer)
    return CsError(head.error), head.erroneous_vector, answer[layouts.CKPT_COMMIT_RESPONSE.size :]


def upload(program, request):
    send_pieces(program, request)
    return commit(program)


def write_request(*writes):
    vectors = [Vector(key, offset, len(data), len(data), data) for key, offset, data in writes]
    return b"".join(layouts.pack_vectors(CkptRequest.WRITE, HANDLE, vectors))


def unfinished(ring):
    return [sum(map(len, node.ckpt._uploads.by_node.values())) for node in ring.nodes]


def pin(program, *keys):
    vectors = [Vector(key, 0, 0, 0) for key in keys]
    return program.error(CkptRequest.PIN, *layouts.pack_vectors(CkptRequest.PIN, HANDLE, vectors))


def read_pinned(program, key):
    request = layouts.pack_vectors(CkptRequest.READ_PINNED, HANDLE, [Vector(key, 0, 1000, 1000)])
    answer = program.call(CkptRequest.READ_PINNED, *request)
    error = CsError(RESPONSE_HEADER.unpack(answer).error)
    return read_answer(answer)[0] if error == CsError.OK else error


def test_old_value_stays_until_the_commit_beside_a_second_writer(ring):
    first, second = opened(ring, 0), opened(ring, 0)
    requests = overwrite_request(HANDLE, b"a", NEW), overwrite_request(HANDLE, b"a", OTHER)
    for offset in range(0, len(requests[0]), PIECE):
        for program, request in zip((first, second), requests, strict=True):
            assert offset >= len(request) or send_piece(program, request, offset) == CsError.OK
            assert [node.content()[b"c"][b"a"] for node in ring.nodes] == [OLD, OLD]
    assert commit(second)[0] == CsError.OK
    assert first.value(HANDLE, b"a") == OTHER
    assert commit(first)[0] == CsError.OK
    assert first.value(HANDLE, b"a") == NEW
    assert agree(ring.nodes)
    assert unfinished(ring) == [0, 0]


def test_creation_returns_the_generated_id(ring):
    program = opened(ring, 0)
    assert upload(program, create_request(HANDLE, b"", NEW)) == (CsError.OK, 0, b"1")
    assert upload(program, create_request(HANDLE, b"1", OTHER))[0] == CsError.EXIST
    assert upload(program, create_request(HANDLE, b"b", NEW, expiration=-1))[0] == CsError.INVALID_PARAM
    assert ring.nodes[1].content()[b"c"] == {b"a": OLD, b"1": NEW}
    assert unfinished(ring) == [0, 0]


def test_failed_vector_is_named_and_no_other_is_written(ring):
    program = opened(ring, 0)
    request = write_request((b"a", 0, NEW), (b"missing", 0, NEW))
    assert upload(program, request) == (CsError.NOT_EXIST, 1, b"")
    assert program.value(HANDLE, b"a") == OLD


@pytest.mark.parametrize("is_in_flight", [False, True])
def test_pieces_are_freed_with_their_client(ring, is_in_flight):
    program = opened(ring, 0)
    program.send(CkptRequest.UPLOAD, piece_request(overwrite_request(HANDLE, b"a", NEW), 0))
    if not is_in_flight:
        ring.run()
        assert unfinished(ring) == [1, 1]
    program.die()
    ring.run()
    assert unfinished(ring) == [0, 0]
    assert ring.nodes[0].ckpt.counters()["operations_under_way"] == 0
    assert ring.nodes[1].content()[b"c"][b"a"] == OLD


def test_pieces_are_freed_with_their_node(ring):
    send_pieces(opened(ring, 0), overwrite_request(HANDLE, b"a", NEW))
    assert unfinished(Ring(ring.nodes[1], seq=8)) == [0]


def test_join_interrupts_the_upload_which_can_then_be_repeated(ring):
    program, request = opened(ring, 0), overwrite_request(HANDLE, b"a", NEW)
    send_pieces(program, request)
    program.ring = larger = Ring(*ring.nodes, CkptNode(3), seq=8)
    assert commit(program)[0] == CsError.INTERRUPT
    assert send_piece(program, request, PIECE) == CsError.INTERRUPT
    assert program.value(HANDLE, b"a") == OLD
    assert upload(program, request)[0] == CsError.OK
    larger.pass_time(1)
    assert larger.nodes[2].content()[b"c"][b"a"] == NEW


def test_only_a_write_is_too_long_to_be_uploaded(ring, monkeypatch):
    monkeypatch.setattr(uploading, "CKPT_ATOMIC_WRITE_BYTES_MAX", len(NEW))
    program = opened(ring, 0)
    assert send_piece(program, write_request((b"a", 0, NEW)), 0) == CsError.NOT_SUPPORTED
    assert upload(program, overwrite_request(HANDLE, b"a", NEW))[0] == CsError.OK


def test_uploaded_section_is_written_in_place_unless_it_is_pinned(ring, monkeypatch):
    monkeypatch.setattr(ops, "COPIED_MAX", 10)
    program = opened(ring, 0)
    assert upload(program, overwrite_request(HANDLE, b"a", NEW))[0] == CsError.OK
    section = program.node.ckpt.registry.table.named(b"c").sections[b"a"]
    uploaded = section.data
    program.write(HANDLE, (b"a", 1, b"p"))
    assert section.data is uploaded
    assert pin(program, b"a") == CsError.OK
    program.write(HANDLE, (b"a", 2, b"q"))
    assert read_pinned(program, b"a") == b"np" + NEW[2:]
    assert [node.content()[b"c"][b"a"] for node in ring.nodes] == [b"npq" + NEW[3:]] * 2


def test_full_cluster_can_overwrite_but_not_grow(ring):
    program = opened(ring, 0)
    program.create(HANDLE, b"b")
    ring.nodes[0].ckpt._requests.limits = Limits(bytes=len(OLD) + 10)
    assert upload(program, overwrite_request(HANDLE, b"a", NEW))[0] == CsError.OK
    assert send_piece(program, overwrite_request(HANDLE, b"a", NEW + bytes(11)), 0) == CsError.NO_RESOURCES
    growing = write_request((b"a", len(OLD), bytes(6)), (b"b", 0, bytes(6)))
    assert upload(program, growing) == (CsError.NO_RESOURCES, 1, b"")
    assert program.write(HANDLE, (b"a", len(OLD), bytes(6)), (b"b", 0, bytes(6))) == (CsError.NO_RESOURCES, 1)
    assert unfinished(ring) == [0, 0]


def test_cluster_that_fills_during_an_upload_refuses_its_commit(ring):
    program = opened(ring, 0)
    send_pieces(program, overwrite_request(HANDLE, b"a", NEW + bytes(11)))
    ring.nodes[0].ckpt._requests.limits = Limits(bytes=len(OLD) + 10)
    assert commit(program)[0] == CsError.NO_RESOURCES


COLLOCATED = layouts.CkptCreationFlag.COLLOCATED | layouts.CkptCreationFlag.WR_ACTIVE_REPLICA


@pytest.mark.parametrize(
    ("attributes", "expiration", "error"),
    [
        ({}, -1, CsError.INVALID_PARAM),
        ({"creation_flags": COLLOCATED}, 0, CsError.NOT_EXIST),
        ({"max_sections": 1}, 0, CsError.EXIST),
        ({"max_section_id_size": 1}, 0, CsError.INVALID_PARAM),
    ],
)
def test_lack_of_space_hides_no_other_error_of_an_upload(ring, attributes, expiration, error):
    program = Program(ring, ring.nodes[0])
    program.open(b"c", attributes=ATTRIBUTES._replace(checkpoint_size=len(NEW) - 1, **attributes))
    assert program.create(HANDLE, b"ab", NEW, expiration)[0] == error
    assert upload(program, create_request(HANDLE, b"ab", NEW, expiration))[0] == error


def test_full_cluster_collects_no_section_beyond_its_attributes(ring):
    program = Program(ring, ring.nodes[0])
    program.open(b"c", attributes=ATTRIBUTES._replace(checkpoint_size=1000, max_section_size=len(NEW) - 1))
    program.create(HANDLE, b"a")
    ring.nodes[0].ckpt._requests.limits = Limits(bytes=10)
    assert send_piece(program, overwrite_request(HANDLE, b"a", NEW), 0) == CsError.INVALID_PARAM
    assert unfinished(ring) == [0, 0]


@pytest.mark.parametrize("key", [b"a", b"missing"])
@pytest.mark.parametrize("make_request", [overwrite_request, create_request])
def test_section_beyond_its_attributes_is_refused_at_the_first_piece(ring, make_request, key):
    request = make_request(HANDLE, key, bytes(ATTRIBUTES.max_section_size + 1))
    assert send_piece(opened(ring, 0), request, 0) == CsError.INVALID_PARAM
    assert unfinished(ring) == [0, 0]


def test_upload_without_room_waits_until_the_other_has_stalled(ring, monkeypatch):
    stalled, waiting, request = opened(ring, 0), opened(ring, 0), overwrite_request(HANDLE, b"a", NEW)
    monkeypatch.setattr(uploads, "CKPT_UPLOADS_BYTES_MAX", len(request))
    assert send_piece(stalled, request, 0) == CsError.OK
    assert send_piece(waiting, request, 0) == CsError.TRY_AGAIN
    assert upload(opened(ring, 1), request)[0] == CsError.OK  # each node has its own room
    ring.pass_time(CKPT_IDLE_CALL_SECONDS + 1)
    assert upload(waiting, request)[0] == CsError.OK
    assert send_piece(stalled, request, PIECE) == CsError.INTERRUPT


def test_malformed_upload_changes_nothing_or_is_a_valid_request(ring):
    chance = random.Random(1)
    program = opened(ring, 0)
    valid = overwrite_request(HANDLE, b"a", b"x"), create_request(HANDLE, b"b"), write_request((b"a", 0, b""))
    for _ in range(300):
        request = bytearray(chance.choice(valid))
        request[chance.randrange(len(request))] = chance.choice((0, 1, 15, 255))
        send_pieces(program, bytes(request[: chance.choice((None, None, 5, 30))]))
        context = program.node.context
        before = len(context.answers) + len(context.closed)
        program.send(CkptRequest.UPLOAD_COMMIT, checkpoint_request(CkptRequest.UPLOAD_COMMIT, HANDLE))
        ring.run()
        assert len(context.answers) + len(context.closed) == before + 1
    assert context.closed
    assert agree(ring.nodes)


@pytest.mark.parametrize("keys", [(b"a",), ()], ids=["named", "all"])
def test_pinned_version_outlasts_every_change(ring, keys):
    reader, writer = opened(ring, 0), opened(ring, 1)
    writer.write(HANDLE, (b"a", 0, b"p"))  # the section is now changed in place
    assert pin(reader, *keys) == CsError.OK
    writer.write(HANDLE, (b"a", 1, b"q"))
    assert reader.value(HANDLE, b"a") == b"pq" + OLD[2:]
    writer.section(CkptRequest.SECTION_DELETE, HANDLE, b"a")
    writer.create(HANDLE, b"b", NEW)
    assert read_pinned(reader, b"a") == b"p" + OLD[1:]
    assert read_pinned(reader, b"b") == CsError.NOT_EXIST
    assert reader.numbered(CkptRequest.UNPIN, HANDLE) == CsError.OK
    assert read_pinned(reader, b"a") == CsError.INTERRUPT


def test_writes_beside_long_reads_stay_in_place(ring, monkeypatch):
    monkeypatch.setattr(state, "DATA_MAX", 10)
    monkeypatch.setattr(long_version, "PAGE_BYTES", 16)
    chance, writer = random.Random(1), opened(ring, 0)
    readers = [opened(ring, 0) for _ in range(3)]
    writer.write(HANDLE, (b"a", 0, b"p"))
    checkpoint = writer.node.ckpt.registry.table.named(b"c")
    data, expected = checkpoint.sections[b"a"].data, {}
    for _ in range(100):
        reader = chance.choice(readers)
        assert pin(reader, b"a") == CsError.OK
        expected[reader] = bytes(data)
        checkpoint.snapshots = chance.randrange(2)
        offset = chance.randrange(1, len(data) + 20)
        writer.write(HANDLE, (b"a", offset, chance.randbytes(chance.randrange(40))))
        assert checkpoint.sections[b"a"].data is data
        assert {reader: read_pinned(reader, b"a") for reader in expected} == expected
    assert len(checkpoint.sections[b"a"].versions) <= len(readers)


def test_long_version_is_read_at_any_offset(monkeypatch):
    monkeypatch.setattr(long_version, "PAGE_BYTES", 4)
    old = bytes(range(10))
    version = long_version.LongVersion(data := bytearray(old))
    version.save(7, 5)
    data[7:] = b"later"
    for offset in range(11):
        for size in range(12):
            assert version.read(offset, size) == old[offset:][:size]


def test_readers_of_one_version_share_its_room(ring, monkeypatch):
    monkeypatch.setattr(pins, "CKPT_PINNED_BYTES_MAX", len(OLD))
    first, second, late = opened(ring, 0), opened(ring, 0), opened(ring, 0)
    assert pin(first, b"a") == pin(second, b"a") == CsError.OK
    late.overwrite(HANDLE, b"a", NEW)
    assert pin(late, b"a") == CsError.TRY_AGAIN
    second.die()
    ring.pass_time(CKPT_IDLE_CALL_SECONDS + 1)
    assert pin(late, b"a") == CsError.OK
    assert read_pinned(late, b"a") == NEW
    assert read_pinned(first, b"a") == CsError.INTERRUPT
