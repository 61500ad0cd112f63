"""The checkpoint service on the border: ids, structures, and what follows them (SA Forum B.01.01, saCkpt).

A connection is what programs call a checkpoint service handle.  Its requests are carried out, and answered,
in the order in which they were sent, each when the one before is done.  A checkpoint that is opened is known
by a number that the client chooses, any that is not in use on this connection; a library that gives up
waiting for CHECKPOINT_OPEN sends CHECKPOINT_CLOSE for the same number, and nothing is left behind.

What the client library checks, because only it can: pointers that are NULL, handles, versions, callbacks
that are missing (INIT), time-outs, and that creation attributes are given if and only if the open flags
contain CREATE (INVALID_PARAM).  Everything else is decided here, in the executive: unknown flags, sizes,
access modes, names and ids.  A name or id that is longer than its field is the library's: INVALID_PARAM for
a name; a section id beyond SECTION_ID_MAX names nothing (NOT_EXIST) and cannot be created (NO_RESOURCES).

Variable parts follow the structure without any gap, unless said otherwise.  A request carries at most
DATA_MAX bytes of data, and at most HEADS_MAX bytes of vectors and section ids: libraries cut longer ones
into several, vector by vector, and long vectors into pieces.  One request is atomic, several are not.
Responses that carry an error may end behind their header, except where a structure says otherwise.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import I64, U32, U64, Buffer, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError, Call, payload
from aisexec_ipc.layouts.headers import WideI32
from aisexec_ipc.layouts.sa import SA_NAME, SaName
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "ckpt"

DATA_MAX: Final = 1_000_000
"""Bytes of sections' data in one request or response."""

HEADS_MAX: Final = 40_000
"""Bytes of vectors and section ids together in one request."""

SECTION_ID_MAX: Final = 4096
"""Bytes of the longest section id."""


class CkptRequest(IntEnum):
    """Ids of requests, and of their responses."""

    CHECKPOINT_OPEN = 0
    CHECKPOINT_OPEN_ASYNC = 1
    CHECKPOINT_CLOSE = 2
    CHECKPOINT_UNLINK = 3
    RETENTION_DURATION_SET = 4
    ACTIVE_REPLICA_SET = 5
    STATUS_GET = 6
    SECTION_CREATE = 7
    SECTION_DELETE = 8
    EXPIRATION_TIME_SET = 9
    ITERATION_INITIALIZE = 10
    ITERATION_NEXT = 11
    ITERATION_FINALIZE = 12
    WRITE = 13
    OVERWRITE = 14
    READ = 15
    SYNCHRONIZE = 16
    SYNCHRONIZE_ASYNC = 17


class CkptEvent(IntEnum):
    """Ids of events: what came of the asynchronous calls."""

    CHECKPOINT_OPEN = 0
    SYNCHRONIZE = 1


class CkptCreationFlag(IntFlag):
    """SaCkptCheckpointCreationFlagsT: exactly one of the first three, with or without COLLOCATED."""

    WR_ALL_REPLICAS = 1
    WR_ACTIVE_REPLICA = 2
    WR_ACTIVE_REPLICA_WEAK = 4
    COLLOCATED = 8


class CkptOpenFlag(IntFlag):
    """SaCkptCheckpointOpenFlagsT."""

    READ = 1
    WRITE = 2
    CREATE = 4
    DURABLE = 0x10000
    """Not in the specification: it outlives a power cut."""


class CkptSectionState(IntEnum):
    """SaCkptSectionStateT."""

    VALID = 1
    CORRUPTED = 2


class CkptSectionsChosen(IntEnum):
    """SaCkptSectionsChosenT: which sections an iteration visits."""

    FOREVER = 1
    LEQ_EXPIRATION_TIME = 2
    GEQ_EXPIRATION_TIME = 3
    CORRUPTED = 4
    ANY = 5


class CkptAttributes(NamedTuple):
    """SaCkptCheckpointCreationAttributesT; sizes in bytes, the duration in nanoseconds."""

    checkpoint_size: U64
    retention_duration: I64
    max_section_size: U64
    max_section_id_size: U64
    creation_flags: U32
    max_sections: U32


CKPT_ATTRIBUTES = Layout(CkptAttributes, align=0)


class CkptOpenRequest(NamedTuple):
    """CHECKPOINT_OPEN is answered when the checkpoint is open, with a header only.

    CHECKPOINT_OPEN_ASYNC is answered at once, with an error when an argument is wrong; if it is OK the
    rest comes as an event with the same `invocation`, which the other one ignores.  The attributes are
    ignored without CREATE.
    """

    id: WideI32
    size: WideI32
    invocation: U64
    attributes: Annotated[CkptAttributes, Nested(CKPT_ATTRIBUTES)]
    checkpoint: U32
    open_flags: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class CkptCheckpointRequest(NamedTuple):
    """CHECKPOINT_CLOSE, ACTIVE_REPLICA_SET, STATUS_GET and SYNCHRONIZE."""

    id: WideI32
    size: WideI32
    checkpoint: U32


class CkptUnlinkRequest(NamedTuple):
    id: WideI32
    size: WideI32
    name: Annotated[SaName, Nested(SA_NAME)]


class CkptRetentionRequest(NamedTuple):
    """RETENTION_DURATION_SET, in nanoseconds."""

    id: WideI32
    size: WideI32
    retention_duration: I64
    checkpoint: U32


class CkptSynchronizeRequest(NamedTuple):
    """SYNCHRONIZE_ASYNC: answered at once; an event with the same `invocation` follows when it is OK."""

    id: WideI32
    size: WideI32
    invocation: U64
    checkpoint: U32


class CkptStatusResponse(NamedTuple):
    """memory_used: bytes of all sections' data; what SaUint32T cannot hold is for the library to cut."""

    id: WideI32
    size: WideI32
    error: WideI32
    attributes: Annotated[CkptAttributes, Nested(CKPT_ATTRIBUTES)]
    memory_used: U64
    section_count: U32


class CkptSectionCreateRequest(NamedTuple):
    """Followed by the section's id and its initial data.  Without an id one is generated.

    total_size: bytes of the initial data when a library has to send the rest by WRITE, else data_size;
    this is what is checked against the limits.
    """

    id: WideI32
    size: WideI32
    expiration_time: I64
    total_size: U64
    checkpoint: U32
    section_id_size: U32
    data_size: U32


class CkptSectionCreateResponse(NamedTuple):
    """Followed by the section's id, given or generated."""

    id: WideI32
    size: WideI32
    error: WideI32
    section_id_size: U32


class CkptSectionRequest(NamedTuple):
    """SECTION_DELETE, and EXPIRATION_TIME_SET, which alone looks at the time.  Followed by the section's
    id."""

    id: WideI32
    size: WideI32
    expiration_time: I64
    checkpoint: U32
    section_id_size: U32


class CkptIterationInitializeRequest(NamedTuple):
    """sections_chosen is a CkptSectionsChosen."""

    id: WideI32
    size: WideI32
    expiration_time: I64
    checkpoint: U32
    sections_chosen: U32


class CkptIterationInitializeResponse(NamedTuple):
    """The number that the iteration is known by on this connection."""

    id: WideI32
    size: WideI32
    error: WideI32
    iteration: U32


class CkptIterationRequest(NamedTuple):
    """ITERATION_NEXT, and ITERATION_FINALIZE, which ignores the count.

    section_count: how many sections the client would like to have at once, 1 or more.
    """

    id: WideI32
    size: WideI32
    iteration: U32
    section_count: U32


class CkptIterationNextResponse(NamedTuple):
    """Followed by so many sections, each a CkptSection with its id behind it, filled up to a multiple of 8.

    There is one at least when the error is OK; there may be fewer than asked for although others follow.
    The end is NO_SECTIONS.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    section_count: U32


class CkptSection(NamedTuple):
    """SaCkptSectionDescriptorT; times in nanoseconds since 1970, the state is a CkptSectionState."""

    expiration_time: I64
    last_update: I64
    section_size: U64
    section_state: U32
    section_id_size: U32


class CkptVector(NamedTuple):
    """An element of WRITE and READ: `data_size` bytes from `data_offset` of a section on.

    total_size: for a piece of a longer vector that is written the bytes from the piece's beginning to the
    vector's end: this is what is checked against the limits, so that the first piece of a write that does
    not fit is refused.  Otherwise data_size.  READ ignores it, and takes any data_size: what is there is
    read.  An offset beyond a section's end is INVALID_PARAM in READ; WRITE fills the gap with zeros.
    """

    data_offset: U64
    data_size: U64
    total_size: U64
    section_id_size: U32


class CkptVectorsRequest(NamedTuple):
    """WRITE and READ.  Followed by `vector_count` CkptVectors, then by the section ids of all of them behind
    each other; WRITE then by the data of all of them behind each other."""

    id: WideI32
    size: WideI32
    checkpoint: U32
    vector_count: U32


class CkptWriteResponse(NamedTuple):
    """Complete even if it carries an error: nothing was written then, because of that vector.

    erroneous_vector: its index in the request; libraries add those they sent before.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    erroneous_vector: U32


class CkptReadResponse(NamedTuple):
    """Complete even if it carries an error, see CkptWriteResponse; vector_count is 0 then.

    Followed by `vector_count` CkptReadResults, one for each vector, and by the bytes that were read, behind
    each other.  When the vectors want more than DATA_MAX bytes, the last of them are cut short: the client
    sees from the section's size what is missing, and asks again.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    erroneous_vector: U32
    vector_count: U32


class CkptReadResult(NamedTuple):
    """read_size: bytes of this vector in the response; section_size: what the whole section has."""

    read_size: U64
    section_size: U64


class CkptOverwriteRequest(NamedTuple):
    """Followed by the section's id and the data that it shall have.  For total_size see SECTION_CREATE."""

    id: WideI32
    size: WideI32
    total_size: U64
    checkpoint: U32
    section_id_size: U32
    data_size: U32


class CkptOpenEvent(NamedTuple):
    """What came of CHECKPOINT_OPEN_ASYNC; `checkpoint` is the number from the request."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64
    checkpoint: U32


class CkptSynchronizeEvent(NamedTuple):
    """What came of SYNCHRONIZE_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64


CKPT_OPEN_REQUEST = Layout(CkptOpenRequest, align=0)
CKPT_CHECKPOINT_REQUEST = Layout(CkptCheckpointRequest, align=0)
CKPT_UNLINK_REQUEST = Layout(CkptUnlinkRequest, align=0)
CKPT_RETENTION_REQUEST = Layout(CkptRetentionRequest, align=0)
CKPT_SYNCHRONIZE_REQUEST = Layout(CkptSynchronizeRequest, align=0)
CKPT_STATUS_RESPONSE = Layout(CkptStatusResponse, align=0)
CKPT_SECTION_CREATE_REQUEST = Layout(CkptSectionCreateRequest, align=0)
CKPT_SECTION_CREATE_RESPONSE = Layout(CkptSectionCreateResponse, align=0)
CKPT_SECTION_REQUEST = Layout(CkptSectionRequest, align=0)
CKPT_ITERATION_INITIALIZE_REQUEST = Layout(CkptIterationInitializeRequest, align=0)
CKPT_ITERATION_INITIALIZE_RESPONSE = Layout(CkptIterationInitializeResponse, align=0)
CKPT_ITERATION_REQUEST = Layout(CkptIterationRequest, align=0)
CKPT_ITERATION_NEXT_RESPONSE = Layout(CkptIterationNextResponse, align=0)
CKPT_SECTION = Layout(CkptSection, align=0)
CKPT_VECTOR = Layout(CkptVector, align=0)
CKPT_VECTORS_REQUEST = Layout(CkptVectorsRequest, align=0)
CKPT_WRITE_RESPONSE = Layout(CkptWriteResponse, align=0)
CKPT_READ_RESPONSE = Layout(CkptReadResponse, align=0)
CKPT_READ_RESULT = Layout(CkptReadResult, align=0)
CKPT_OVERWRITE_REQUEST = Layout(CkptOverwriteRequest, align=0)
CKPT_OPEN_EVENT = Layout(CkptOpenEvent, align=0)
CKPT_SYNCHRONIZE_EVENT = Layout(CkptSynchronizeEvent, align=0)

ONE_VECTOR: Final = struct.Struct(f"<{CKPT_VECTORS_REQUEST.format}{CKPT_VECTOR.format}")
"""Both in one go, for requests with a single vector: most are."""

assert CKPT_VECTORS_REQUEST.size + HEADS_MAX + DATA_MAX + 4096 <= MESSAGE_SIZE
assert SECTION_ID_MAX + CKPT_VECTOR.size <= HEADS_MAX


CALLS = MappingProxyType(
    {
        CkptRequest.CHECKPOINT_OPEN: Call(CKPT_OPEN_REQUEST, flow_control=True),
        CkptRequest.CHECKPOINT_OPEN_ASYNC: Call(CKPT_OPEN_REQUEST, flow_control=True),
        CkptRequest.CHECKPOINT_CLOSE: Call(CKPT_CHECKPOINT_REQUEST, flow_control=True),
        CkptRequest.CHECKPOINT_UNLINK: Call(CKPT_UNLINK_REQUEST, flow_control=True),
        CkptRequest.RETENTION_DURATION_SET: Call(CKPT_RETENTION_REQUEST, flow_control=True),
        CkptRequest.ACTIVE_REPLICA_SET: Call(CKPT_CHECKPOINT_REQUEST, flow_control=True),
        CkptRequest.STATUS_GET: Call(CKPT_CHECKPOINT_REQUEST),
        CkptRequest.SECTION_CREATE: Call(CKPT_SECTION_CREATE_REQUEST, flow_control=True),
        CkptRequest.SECTION_DELETE: Call(CKPT_SECTION_REQUEST, flow_control=True),
        CkptRequest.EXPIRATION_TIME_SET: Call(CKPT_SECTION_REQUEST, flow_control=True),
        CkptRequest.ITERATION_INITIALIZE: Call(CKPT_ITERATION_INITIALIZE_REQUEST),
        CkptRequest.ITERATION_NEXT: Call(CKPT_ITERATION_REQUEST),
        CkptRequest.ITERATION_FINALIZE: Call(CKPT_ITERATION_REQUEST),
        CkptRequest.WRITE: Call(CKPT_VECTORS_REQUEST, flow_control=True),
        CkptRequest.OVERWRITE: Call(CKPT_OVERWRITE_REQUEST, flow_control=True),
        CkptRequest.READ: Call(CKPT_VECTORS_REQUEST),
        CkptRequest.SYNCHRONIZE: Call(CKPT_CHECKPOINT_REQUEST, flow_control=True),
        CkptRequest.SYNCHRONIZE_ASYNC: Call(CKPT_SYNCHRONIZE_REQUEST, flow_control=True),
    }
)


class Vector(NamedTuple):
    """A CkptVector with its section's id and, to be written, its data."""

    section_id: bytes
    data_offset: int
    data_size: int
    total_size: int
    data: Buffer = b""


def pack_vectors(request: CkptRequest, checkpoint: int, vectors: Sequence[Vector]) -> list[Buffer]:
    """A WRITE or READ in parts, the data uncopied."""
    heads = b"".join(
        CKPT_VECTOR.pack(CkptVector(v.data_offset, v.data_size, v.total_size, len(v.section_id)))
        for v in vectors
    )
    ids = b"".join(v.section_id for v in vectors)
    data = [v.data for v in vectors if len(v.data)]
    size = CKPT_VECTORS_REQUEST.size + len(heads) + len(ids) + sum(map(len, data))
    head = CkptVectorsRequest(request, size, checkpoint, len(vectors))
    return [CKPT_VECTORS_REQUEST.pack(head) + heads + ids, *data]


def unpack_vectors(message: Buffer, start: int, count: int) -> tuple[list[tuple[CkptVector, bytes]], int]:
    """`count` vectors at `start` with their section ids, and where the data begins.

    BadMessageError or ShortBufferError when the message ends before.
    """
    at = start + count * CKPT_VECTOR.size
    if at > len(message):
        raise BadMessageError(f"{count} vectors in a message of {len(message)} bytes")
    vectors = []
    for index in range(count):
        vector = CKPT_VECTOR.unpack(message, start + index * CKPT_VECTOR.size)
        vectors.append((vector, payload(message, at, vector.section_id_size)))
        at += vector.section_id_size
    return vectors, at


def pack_sections(sections: Sequence[tuple[CkptSection, bytes]]) -> bytes:
    """Response to ITERATION_NEXT."""
    body = b"".join(CKPT_SECTION.pack(section) + _filled_up(key) for section, key in sections)
    head = CkptIterationNextResponse(
        CkptRequest.ITERATION_NEXT,
        CKPT_ITERATION_NEXT_RESPONSE.size + len(body),
        CsError.OK,
        len(sections),
    )
    return CKPT_ITERATION_NEXT_RESPONSE.pack(head) + body


def unpack_sections(message: Buffer) -> Iterator[tuple[CkptSection, bytes]]:
    """Inverse of pack_sections; BadMessageError or ShortBufferError when counts do not fit."""
    at = CKPT_ITERATION_NEXT_RESPONSE.size
    for _ in range(CKPT_ITERATION_NEXT_RESPONSE.unpack(message).section_count):
        section = CKPT_SECTION.unpack(message, at)
        key = payload(message, at + CKPT_SECTION.size, section.section_id_size)
        yield section, key
        at += CKPT_SECTION.size + len(_filled_up(key))


def _filled_up(section_id: bytes) -> bytes:
    return section_id + bytes(-len(section_id) % 8)
