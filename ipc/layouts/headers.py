"""The handshake and the message headers that all services share (libqb 2.0.6).

Every header field is aligned to eight bytes.  libqb leaves the padding uninitialised, so it is ignored when
read and written as zeros.
"""

from __future__ import annotations

from typing import Annotated, Final

from aisexec_ipc.layout import I32, U32, U64, Chars, Layout
from aisexec_ipc.structure import NamedTuple

# A 32-bit field that owns the four padding bytes behind it, for structures that mix eight-aligned
# header fields with naturally aligned ones.
WideI32 = Annotated[int, "i4x"]
WideU32 = Annotated[int, "I4x"]

RING_NAME_SIZE = 4096
CONNECT_ID = -1
CONNECTION_TYPE_SHM = 1


class RequestHeader(NamedTuple):
    """The header of a request: a service-specific id, and the size of the whole message in bytes."""

    id: WideI32
    size: WideI32


class ResponseHeader(NamedTuple):
    """The header of a response or an event.  `error` is a cs_error_t, where 1 means success."""

    id: WideI32
    size: WideI32
    error: WideI32


class ConnectRequest(NamedTuple):
    """The handshake request, which the client sends first on the socket."""

    id: WideI32
    size: WideI32
    max_msg_size: WideU32


class ConnectResponse(NamedTuple):
    """The handshake response.  `error` is 0 or a negative errno, and the ring names are NUL-terminated."""

    id: WideI32
    size: WideI32
    error: WideI32
    connection_type: I32
    max_msg_size: U32
    connection: U64
    request: Annotated[bytes, Chars(RING_NAME_SIZE)]
    response: Annotated[bytes, Chars(RING_NAME_SIZE)]
    event: Annotated[bytes, Chars(RING_NAME_SIZE)]


KEEPS_BACKLOGS: Final = 0x424B4C47
"""The upper half of `connection` if the daemon sends a disconnected client's backlog.  No pointer has it."""

REQUEST_HEADER = Layout(RequestHeader, align=0)
RESPONSE_HEADER = Layout(ResponseHeader, align=0)
CONNECT_REQUEST = Layout(ConnectRequest, align=0)
CONNECT_RESPONSE = Layout(ConnectResponse, align=0)
