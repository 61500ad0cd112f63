"""What the calls of all services have in common."""

from __future__ import annotations

from aisexec_ipc.annotations import Any
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer, Layout
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader, ResponseHeader
from aisexec_ipc.structure import NamedTuple


class Call(NamedTuple):
    """How a request is served."""

    request: Layout[Any]
    """Its fixed part."""
    flow_control: bool = False
    """It waits, or is told TRY_AGAIN, while the ring is being synchronised or the send queue is full."""
    answered: bool = True
    settled: bool = False
    """The answer tells of the membership: it waits while the ring is being synchronised."""


class BadMessageError(ValueError):
    """Lengths or counts inside a message contradict its size or exceed the protocol's limits."""


def payload(message: Buffer, offset: int, length: int) -> bytes:
    """`length` bytes at `offset`; BadMessageError when the message ends before."""
    if offset + length > len(message):
        raise BadMessageError(f"{length} bytes announced, {max(0, len(message) - offset)} present")
    return bytes(message[offset : offset + length])


def pack_response(identifier: int, error: CsError | int) -> bytes:
    """A response that consists of its header only."""
    return RESPONSE_HEADER.pack(ResponseHeader(identifier, RESPONSE_HEADER.size, error))


def pack_request(identifier: int) -> bytes:
    """A request that consists of its header only."""
    return REQUEST_HEADER.pack(RequestHeader(identifier, REQUEST_HEADER.size))
