"""Answers read-only requests from this node's copy of a checkpoint."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from itertools import islice

from aisexec.services.data.ckpt.limits import (
    CKPT_ITERATION_SECTIONS_MAX,
    CKPT_ITERATIONS_PER_CLIENT_MAX,
    CKPT_SECTIONS_PER_ANSWER_MAX,
)
from aisexec.services.data.ckpt.long_version import LongVersion
from aisexec.services.data.ckpt.responses import response_with
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec.services.data.ckpt.user import Answer, Iteration, User
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.calls import BadMessageError, pack_response
from aisexec_ipc.layouts.ckpt import (
    CKPT_CHECKPOINT_REQUEST,
    CKPT_ITERATION_INITIALIZE_REQUEST,
    CKPT_ITERATION_INITIALIZE_RESPONSE,
    CKPT_READ_RESPONSE,
    CKPT_READ_RESULT,
    CKPT_SECTIONS_REQUEST,
    CKPT_STATUS_RESPONSE,
    CKPT_VECTORS_REQUEST,
    DATA_MAX,
    READ_SECTIONS_MAX,
    STRING_OVERHEAD,
    CkptIterationInitializeResponse,
    CkptReadResponse,
    CkptRequest,
    CkptSectionsChosen,
    CkptSectionState,
    CkptStatusResponse,
    CkptVector,
    pack_contents,
    pack_sections,
    unpack_strings,
    unpack_vectors,
)
from aisexec_ipc.layouts.sa import TIME_END


def read(user: User, checkpoint: Checkpoint, message: bytes) -> Answer:
    """Return data from one or more sections, read atomically."""

    def data_of(key: bytes) -> Buffer | None:
        section = checkpoint.sections.get(key)
        return None if section is None or checkpoint.inactive else section.data

    return Answer(b"".join(read_response(CkptRequest.READ, data_of, message)))


def read_response(
    request: CkptRequest, data_of: Callable[[bytes], Buffer | LongVersion | None], message: bytes
) -> list[Buffer]:
    """Return the parts of the response to READ or READ_PINNED: its head, and the data of each vector."""
    count = CKPT_VECTORS_REQUEST.unpack(message).vector_count
    vectors, _ = unpack_vectors(message, CKPT_VECTORS_REQUEST.size, count)
    results: list[Buffer] = []
    data: list[Buffer] = []
    room = DATA_MAX
    for index, (vector, key) in enumerate(vectors):
        whole = data_of(key)
        if whole is None or vector.data_offset > len(whole):
            error = CsError.NOT_EXIST if whole is None else CsError.INVALID_PARAM
            return [_read_head(request, error, index, 0, 0)]
        some = _bytes_of(whole, vector, room)
        room -= len(some)
        results.append(CKPT_READ_RESULT.struct.pack(len(some), len(whole)))
        data.append(some)
    head = _read_head(request, CsError.OK, 0, count, DATA_MAX - room)
    return [b"".join((head, *results)), *data]


def status(user: User, checkpoint: Checkpoint, message: bytes) -> Answer:
    """Return the checkpoint's attributes, size and section count."""
    response = CkptStatusResponse(
        id=CkptRequest.STATUS_GET,
        size=CKPT_STATUS_RESPONSE.size,
        error=CsError.NOT_EXIST if checkpoint.inactive else CsError.OK,
        attributes=checkpoint.attributes,
        memory_used=checkpoint.used,
        section_count=len(checkpoint.sections),
    )
    return Answer(CKPT_STATUS_RESPONSE.pack(response))


def first_section(user: User, checkpoint: Checkpoint, message: bytes) -> Answer:
    """Return the id of the oldest section."""
    if checkpoint.inactive:
        return Answer(pack_response(CkptRequest.FIRST_SECTION, CsError.NOT_EXIST))
    if not checkpoint.sections:
        return Answer(pack_response(CkptRequest.FIRST_SECTION, CsError.NO_SECTIONS))
    return Answer(response_with(CkptRequest.FIRST_SECTION, checkpoint.first_key()))


def iteration_initialize(user: User, checkpoint: Checkpoint, message: bytes) -> Answer:
    """Start an iteration over the sections that exist now."""
    request = CKPT_ITERATION_INITIALIZE_REQUEST.unpack(message)
    chosen = _CHOSEN.get(request.sections_chosen)
    error, number = CsError.OK, 0
    keys = deque[bytes]()
    if chosen is None:
        error = CsError.INVALID_PARAM
    elif checkpoint.inactive:
        error = CsError.NOT_EXIST
    elif len(user.iterations) >= CKPT_ITERATIONS_PER_CLIENT_MAX:
        error = CsError.NO_RESOURCES
    else:
        time = request.expiration_time
        keys.extend(key for key, one in checkpoint.sections.items() if chosen(one.expiration, time))
        unvisited = len(keys) + sum(len(iteration.keys) for iteration in user.iterations.values())
        error = CsError.NO_RESOURCES if unvisited > CKPT_ITERATION_SECTIONS_MAX else CsError.OK
    if error is CsError.OK:
        user.last_iteration = number = user.last_iteration % 0xFFFFFFFF + 1
        user.iterations[number] = Iteration(request.checkpoint, keys)
    response = CkptIterationInitializeResponse(
        CkptRequest.ITERATION_INITIALIZE, CKPT_ITERATION_INITIALIZE_RESPONSE.size, error, number
    )
    packed = CKPT_ITERATION_INITIALIZE_RESPONSE.pack(response)
    return Answer(packed, lambda: user.iterations.pop(number, None))


def iteration_next(iteration: Iteration, checkpoint: Checkpoint, wanted: int) -> Answer:
    """Return the next sections of an iteration, skipping those deleted since it started."""
    wanted = min(max(wanted, 1), CKPT_SECTIONS_PER_ANSWER_MAX)
    found: list[tuple[tuple[int, int, int, int, int], bytes]] = []
    taken, valid = [], CkptSectionState.VALID
    while iteration.keys and len(found) < wanted:
        key = iteration.keys.popleft()
        taken.append(key)
        section = checkpoint.sections.get(key)
        if section is not None:
            found.append(((section.expiration, section.last_update, section.size, valid, len(key)), key))
    end = pack_response(CkptRequest.ITERATION_NEXT, CsError.NO_SECTIONS)
    return Answer(pack_sections(found) if found else end, lambda: iteration.keys.extendleft(reversed(taken)))


def iteration_read(iteration: Iteration, checkpoint: Checkpoint, wanted: int) -> Answer:
    """Return the ids and the data of the next sections of an iteration, as many as fit."""
    if not iteration.keys:
        return Answer(pack_response(CkptRequest.ITERATION_READ, CsError.NO_SECTIONS))
    keys = islice(iteration.keys, READ_SECTIONS_MAX)
    examined, response = _contents(CkptRequest.ITERATION_READ, checkpoint, keys)
    taken = [iteration.keys.popleft() for _ in range(examined)]
    return Answer(response, lambda: iteration.keys.extendleft(reversed(taken)))


def read_sections(user: User, checkpoint: Checkpoint, message: bytes) -> Answer:
    """Return the data of those of the named sections that exist, as many as fit."""
    count = CKPT_SECTIONS_REQUEST.unpack(message).section_count
    if not 0 < count <= READ_SECTIONS_MAX:
        raise BadMessageError(f"a read of {count} sections, limit {READ_SECTIONS_MAX}")
    keys, _ = unpack_strings(message, CKPT_SECTIONS_REQUEST.size, count)
    return Answer(_contents(CkptRequest.READ_SECTIONS, checkpoint, keys)[1])


def _contents(request: CkptRequest, checkpoint: Checkpoint, keys: Iterable[bytes]) -> tuple[int, bytes]:
    """Return how many of the ids one response covers, and that response."""
    if checkpoint.inactive:
        return 0, pack_response(request, CsError.NOT_EXIST)
    found: list[bytes] = []
    data: list[Buffer] = []
    examined, room, is_long = 0, DATA_MAX, False
    for key in keys:
        section = checkpoint.sections.get(key)
        if section is not None:
            assert section.data is not None
            room -= 2 * STRING_OVERHEAD + len(key) + section.size
            if room < 0 and found:
                break
            is_long = room < 0
            found.append(key)
            data.append(b"" if is_long else section.data)
        examined += 1
    return examined, pack_contents(request, examined, found, data, is_long)


def requested_checkpoint(message: bytes) -> int:
    """Return the checkpoint handle from a request that contains only a handle."""
    return CKPT_CHECKPOINT_REQUEST.unpack(message).checkpoint


def _read_head(request: CkptRequest, error: CsError, index: int, count: int, size: int) -> bytes:
    total = CKPT_READ_RESPONSE.size + count * CKPT_READ_RESULT.size + size
    return CKPT_READ_RESPONSE.pack(CkptReadResponse(request, total, error, index, count))


def _bytes_of(data: Buffer | LongVersion, vector: CkptVector, room: int) -> Buffer:
    size = min(vector.data_size, room)
    if isinstance(data, LongVersion):
        return data.read(vector.data_offset, size)
    if vector.data_offset == 0 and size >= len(data):
        return data
    return memoryview(data)[vector.data_offset : vector.data_offset + size]


_CHOSEN: dict[int, Callable[[int, int], bool]] = {
    CkptSectionsChosen.FOREVER: lambda expiration, _: expiration == TIME_END,
    CkptSectionsChosen.LEQ_EXPIRATION_TIME: lambda expiration, time: expiration <= time,
    CkptSectionsChosen.GEQ_EXPIRATION_TIME: lambda expiration, time: expiration >= time,
    CkptSectionsChosen.CORRUPTED: lambda expiration, time: False,
    CkptSectionsChosen.ANY: lambda expiration, time: True,
}
"""The section filters for iterations. Each takes a section's expiration time and the requested time.

CORRUPTED matches nothing, because a node fetches any missing data before it answers.
"""
