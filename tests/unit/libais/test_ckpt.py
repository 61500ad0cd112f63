"""Tests libais.ckpt against a fake daemon: requests, multi-part responses, events and interruptions."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import threading
from collections.abc import Iterator

import gevent
import pytest

from aisexec.services.data.ckpt.responses import response_with
from aisexec_ipc.connection import IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layout
from aisexec_ipc.layouts.ckpt import DATA_MAX, HEADS_MAX, CkptRequest, Vector
from aisexec_ipc.layouts.headers import REQUEST_HEADER
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.waiting import GeventWaiter
from libais import ckpt, errors
from libais.ckpt._vectors import Batch, Reading, write_batches
from tests.unit.libais.scripted_executive import TIMEOUT, ScriptedExecutive

WHAT = "test"


# --- splitting ----------------------------------------------------------------------------------------


def bytes_written(batches: list[Batch], name: bytes) -> bytes:
    """Apply the writes to an empty section and return its content, checking each piece's total_size."""
    section = bytearray()
    for batch in batches:
        for vector in batch.vectors:
            if vector.section_id == name:
                end = vector.data_offset + vector.data_size
                section.extend(bytes(max(0, end - len(section))))
                section[vector.data_offset : end] = vector.data
                assert vector.total_size >= vector.data_size
    return bytes(section)


def test_writes_that_fit_together_are_one_request() -> None:
    half = b"x" * (DATA_MAX // 2)
    batches = list(write_batches([("a", 0, half), ("b", 0, half), ("c", 0, b"1"), ("d", 3, b"2")], WHAT))
    assert [(batch.first, len(batch.vectors)) for batch in batches] == [(0, 2), (2, 2)]


def test_long_writes_are_split_and_carry_the_remaining_size() -> None:
    long = bytes(range(256)) * 10_000
    batches = list(write_batches([("a", 0, b"1"), ("b", 5, long), ("c", 0, b"2")], WHAT))
    assert bytes_written(batches, b"b") == bytes(5) + long
    assert bytes_written(batches, b"a") + bytes_written(batches, b"c") == b"12"
    totals = [vector.total_size for batch in batches for vector in batch.vectors if vector.section_id == b"b"]
    assert totals == [len(long), len(long) - DATA_MAX, len(long) - 2 * DATA_MAX]
    assert [batch.first for batch in batches] == [0, 1, 1, 1, 2]


def test_many_small_writes_stay_below_heads_max() -> None:
    batches = list(write_batches([(f"{number:0100}", 0, b"") for number in range(1000)], WHAT))
    assert sum(len(batch.vectors) for batch in batches) == 1000
    for batch in batches:
        heads = sum(layout.CKPT_VECTOR.size + len(vector.section_id) for vector in batch.vectors)
        assert heads <= HEADS_MAX


def read_response(vectors: list[Vector], sections: dict[bytes, bytes]) -> bytes:
    """Build a READ response as the daemon does, cutting the data off at DATA_MAX bytes."""
    results, data = [], b""
    for vector in vectors:
        section = sections[vector.section_id]
        wanted = min(vector.data_size, DATA_MAX - len(data))
        piece = section[vector.data_offset : vector.data_offset + wanted]
        results.append(layout.CKPT_READ_RESULT.pack(layout.CkptReadResult(len(piece), len(section))))
        data += piece
    body = b"".join(results) + data
    size = layout.CKPT_READ_RESPONSE.size + len(body)
    head = layout.CkptReadResponse(CkptRequest.READ, size, CsError.OK, 0, len(vectors))
    return layout.CKPT_READ_RESPONSE.pack(head) + body


def test_reads_are_joined_from_several_answers() -> None:
    sections = {b"small": b"0123456789", b"large": bytes(range(256)) * 10_000, b"empty": b""}
    reading = Reading(
        [("small", 2, 3), ("large", 7, None), ("empty", 0, None), ("large", 0, 12), ("small", 10, 5)], WHAT
    )
    answers = 0
    while batch := reading.next_batch():
        reading.take(batch, read_response(batch.vectors, sections))
        answers += 1
    assert answers == 3
    assert reading.results() == [b"234", sections[b"large"][7:], b"", sections[b"large"][:12], b""]


def test_read_response_without_progress_is_an_error() -> None:
    reading = Reading([("large", 0, None)], WHAT)
    batch = reading.next_batch()
    assert batch is not None
    nothing = layout.CKPT_READ_RESULT.pack(layout.CkptReadResult(0, 100))
    head = layout.CkptReadResponse(CkptRequest.READ, 0, CsError.OK, 0, 1)
    with pytest.raises(errors.LibraryError):
        reading.take(batch, layout.CKPT_READ_RESPONSE.pack(head) + nothing)


# --- calls --------------------------------------------------------------------------------------------


@pytest.fixture
def executive() -> Iterator[ScriptedExecutive]:
    scripted = ScriptedExecutive(MESSAGE_SIZE)
    yield scripted
    scripted.close()


@pytest.fixture
def handle(executive: ScriptedExecutive, monkeypatch: pytest.MonkeyPatch) -> Iterator[ckpt.Handle]:
    monkeypatch.setattr(ckpt, "SERVICE_NAME", executive.service)
    with executive.serving(executive.answer), ckpt.Handle(connect_timeout=TIMEOUT) as made:
        yield made


@pytest.fixture
def checkpoint(executive: ScriptedExecutive, handle: ckpt.Handle) -> ckpt.Checkpoint:
    executive.respond(CsError.OK)
    opened = handle.open("state", ckpt.Attributes(max_sections=4))
    executive.request()
    return opened


def request_id(executive: ScriptedExecutive) -> int:
    return REQUEST_HEADER.unpack(executive.request()).id


def test_attributes_imply_the_create_flag(executive: ScriptedExecutive, handle: ckpt.Handle) -> None:
    for attributes in (None, ckpt.Attributes(max_sections=3, max_section_size=10, retention_duration=None)):
        executive.respond(CsError.OK)
        handle.open("state", attributes)
    existing, created = (layout.CKPT_OPEN_REQUEST.unpack(executive.request()) for _ in range(2))
    assert existing.open_flags == ckpt.OpenFlag.READ | ckpt.OpenFlag.WRITE
    assert created.open_flags == existing.open_flags | ckpt.OpenFlag.CREATE
    assert existing.checkpoint != created.checkpoint
    assert created.attributes.checkpoint_size == 30
    assert created.attributes.retention_duration == 2**63 - 1
    with pytest.raises(errors.InvalidParamError):
        handle.open("state", flags=ckpt.OpenFlag.CREATE)
    with pytest.raises(errors.InvalidParamError):
        handle.open("x" * 257)


@pytest.mark.parametrize(
    ("given", "durable", "sent"),
    [
        ({}, True, 2**63 - 1),
        ({}, False, 0),
        ({"retention_duration": 0}, True, 0),
        ({"retention_duration": 0.0}, True, 0),
        ({"retention_duration": 2}, True, 2 * 10**9),
    ],
)
def test_durable_checkpoint_is_kept_unless_a_retention_is_given(executive, handle, given, durable, sent):
    executive.respond(CsError.OK)
    handle.mapping("sessions", ckpt.Attributes(max_sections=100_000, **given), durable=durable)
    assert layout.CKPT_OPEN_REQUEST.unpack(executive.request()).attributes.retention_duration == sent
    assert ckpt.Attributes() == ckpt.Attributes(retention_duration=0.0)


def test_follower_sees_the_whole_exit_of_the_daemon(executive, handle, checkpoint, monkeypatch):
    """The waiting connection may end first. `libais.connect` reconnects only if the other has ended too."""

    def exit_slowly():
        executive.request()
        executive.hang_up()

    def lose_waiting_connection(request):
        executive.request()
        exiting.start()
        raise IpcError(errno.ENOTCONN, "the daemon has closed the connection")

    exiting = threading.Thread(target=exit_slowly)
    monkeypatch.setattr(handle._waiting, "call", lose_waiting_connection)
    ticket = layout.CkptFollowResponse(CkptRequest.FOLLOW, layout.CKPT_FOLLOW_RESPONSE.size, CsError.OK, 7)
    assert executive.rings[1].write(layout.CKPT_FOLLOW_RESPONSE.pack(ticket))
    with pytest.raises(errors.LibraryError):
        checkpoint.changes(None)
    is_broken = handle._connection.is_broken
    exiting.join()
    assert is_broken


def test_closed_checkpoint_raises_bad_handle(
    executive: ScriptedExecutive, checkpoint: ckpt.Checkpoint
) -> None:
    executive.respond(CsError.OK)
    checkpoint.close()
    checkpoint.close()
    assert request_id(executive) == CkptRequest.CHECKPOINT_CLOSE
    assert executive.rings[0].pending() == 0
    with pytest.raises(errors.BadHandleError):
        checkpoint.read()
    with pytest.raises(errors.BadHandleError):
        checkpoint.sections()


@contextlib.contextmanager
def answering(executive, *responses):
    """Answer one request after the other with these errors or messages, and yield the requests."""
    requests = []

    def answer():
        for response in responses:
            requests.append(executive.request())
            if isinstance(response, bytes):
                assert executive.rings[1].write(response)
            else:
                executive.respond(response)

    thread = threading.Thread(target=answer)
    thread.start()
    yield requests
    thread.join(TIMEOUT)


def test_interrupted_upload_begins_again(executive, checkpoint):
    results = CsError.OK, CsError.INTERRUPT, CsError.OK, CsError.OK
    committed = layout.CkptCommitResponse(CkptRequest.UPLOAD_COMMIT, 0, CsError.OK, 0, 3)
    data = b"x" * DATA_MAX + b"yz"
    with answering(executive, *results, layout.CKPT_COMMIT_RESPONSE.pack(committed) + b"new") as requests:
        assert checkpoint.section_create(data=data) == b"new"
    *pieces, commit = requests
    assert [layout.CKPT_UPLOAD_REQUEST.unpack(piece).offset for piece in pieces] == [0, DATA_MAX] * 2
    whole = b"".join(piece[layout.CKPT_UPLOAD_REQUEST.size :] for piece in pieces[2:])
    assert layout.CKPT_SECTION_CREATE_REQUEST.unpack(whole).data_size == len(data)
    assert whole[layout.CKPT_SECTION_CREATE_REQUEST.size :] == data
    assert REQUEST_HEADER.unpack(commit).id == CkptRequest.UPLOAD_COMMIT


@pytest.mark.parametrize("refusal", [CsError.INVALID_PARAM, CsError.NOT_SUPPORTED], ids=["section", "atomic"])
def test_long_data_follows_in_writes_if_the_upload_is_refused(
    executive: ScriptedExecutive, checkpoint: ckpt.Checkpoint, refusal: CsError
) -> None:
    created = layout.CkptSectionCreateResponse(CkptRequest.SECTION_CREATE, 0, CsError.OK, 3)
    response = layout.CKPT_SECTION_CREATE_RESPONSE.pack(created) + b"new"
    with answering(executive, refusal, response, CsError.OK) as requests:
        assert checkpoint.section_create(data=b"x" * DATA_MAX + b"yz") == b"new"
    del requests[0]
    create = layout.CKPT_SECTION_CREATE_REQUEST.unpack(requests[0])
    assert (create.total_size, create.data_size, create.section_id_size) == (DATA_MAX + 2, DATA_MAX, 0)
    [(vector, key)], at = layout.unpack_vectors(requests[1], layout.CKPT_VECTORS_REQUEST.size, 1)
    assert (vector.data_offset, key, requests[1][at:]) == (DATA_MAX, b"new", b"yz")


def test_interrupted_open_is_closed_later(
    executive: ScriptedExecutive, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ckpt, "SERVICE_NAME", executive.service)
    with executive.serving(executive.answer), ckpt.Handle(waiter=GeventWaiter()) as handle:
        with pytest.raises(gevent.Timeout), gevent.Timeout(0.02):
            handle.open("state")
        abandoned = layout.CKPT_OPEN_REQUEST.unpack(executive.request()).checkpoint
        for _ in range(3):
            executive.respond(CsError.OK)
        handle.open("other")
        close = layout.CKPT_CHECKPOINT_REQUEST.unpack(executive.request())
        assert (close.id, close.checkpoint) == (CkptRequest.CHECKPOINT_CLOSE, abandoned)


def test_asynchronous_calls_report_results_as_events(
    executive: ScriptedExecutive, handle: ckpt.Handle
) -> None:
    for invocation, error in ((7, CsError.OK), (8, CsError.EXIST)):
        executive.respond(CsError.OK)
        handle.open_async(invocation, "state")
        number = layout.CKPT_OPEN_REQUEST.unpack(executive.request()).checkpoint
        event = layout.CkptOpenEvent(layout.CkptEvent.CHECKPOINT_OPEN, 0, error, invocation, number)
        executive.event(layout.CKPT_OPEN_EVENT.pack(event))
    done = layout.CkptSynchronizeEvent(layout.CkptEvent.SYNCHRONIZE, 0, CsError.OK, 9)
    executive.event(layout.CKPT_SYNCHRONIZE_EVENT.pack(done))
    opened, refused, synchronized = handle.events(timeout=0)
    assert isinstance(opened, ckpt.Opened)
    assert opened.invocation == 7
    assert opened.checkpoint is not None
    assert opened.checkpoint.name == b"state"
    assert isinstance(refused, ckpt.Opened)
    assert refused.checkpoint is None
    assert isinstance(refused.error, errors.ExistError)
    assert synchronized == ckpt.Synchronized(9, None)


def test_the_loop_runs_while_a_call_waits(executive: ScriptedExecutive, handle: ckpt.Handle) -> None:
    async def main() -> None:
        opening = asyncio.create_task(handle.aopen("state"))
        while executive.rings[0].pending() == 0:
            await asyncio.sleep(0.001)
        assert not opening.done()
        executive.respond(CsError.OK)
        opened = await asyncio.wait_for(opening, TIMEOUT)
        executive.respond(CsError.NOT_EXIST)
        with pytest.raises(errors.NotExistError):
            await opened.aread("nothing")

    asyncio.run(main())


def test_cancelled_open_leaves_nothing_open(executive: ScriptedExecutive, handle: ckpt.Handle) -> None:
    async def main() -> None:
        opening = asyncio.create_task(handle.aopen("state"))
        while executive.rings[0].pending() == 0:
            await asyncio.sleep(0.001)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(opening, 0.02)

    asyncio.run(main())
    assert request_id(executive) == CkptRequest.CHECKPOINT_OPEN
    executive.respond(CsError.OK)
    executive.respond(CsError.OK)
    assert request_id(executive) == CkptRequest.CHECKPOINT_CLOSE


# --- the dictionary -----------------------------------------------------------------------------------


def test_assignment_retries_after_a_concurrent_create(
    executive: ScriptedExecutive, checkpoint: ckpt.Checkpoint
) -> None:
    """Another program keeps creating and deleting the key."""
    assert executive.rings[1].write(response_with(CkptRequest.STORE_SECTIONS, b"\x00"))
    for answer in (CsError.NOT_EXIST, CsError.EXIST, CsError.OK):
        executive.respond(answer)
    ckpt.Mapping(checkpoint)["key"] = b"value"
    sent = [CkptRequest(request_id(executive)).name for _ in range(4)]
    assert sent == ["STORE_SECTIONS", "OVERWRITE", "SECTION_CREATE", "OVERWRITE"]


def test_default_section_is_no_item(executive: ScriptedExecutive, checkpoint: ckpt.Checkpoint) -> None:
    assert executive.rings[1].write(response_with(CkptRequest.FIRST_SECTION, b""))
    with pytest.raises(KeyError, match="empty"):
        ckpt.Mapping(checkpoint).popitem()


def test_missing_keys_behave_as_in_a_dict(executive: ScriptedExecutive, checkpoint: ckpt.Checkpoint) -> None:
    mapping = ckpt.Mapping(checkpoint)
    for _ in range(4):
        executive.respond(CsError.NOT_EXIST)
    with pytest.raises(KeyError):
        mapping["key"]
    with pytest.raises(KeyError):
        del mapping[b"key"]
    assert mapping.get("key", b"default") == b"default"
    assert "key" not in mapping
    assert "" not in mapping
    with pytest.raises(KeyError):
        mapping[""] = b"value"


def test_number_as_value_raises_a_clear_type_error(checkpoint: ckpt.Checkpoint) -> None:
    with pytest.raises(TypeError, match="values must be bytes or str, not int"):
        ckpt.Mapping(checkpoint)["key"] = 7  # type: ignore[assignment]
