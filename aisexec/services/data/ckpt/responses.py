"""Encodes the responses and events that tell a client the result of an operation."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.data.ckpt.user import Pending
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.ckpt import (
    CKPT_COMMIT_RESPONSE,
    CKPT_OPEN_EVENT,
    CKPT_OPEN_REQUEST,
    CKPT_SECTION_CREATE_RESPONSE,
    CKPT_SYNCHRONIZE_EVENT,
    CKPT_SYNCHRONIZE_REQUEST,
    CKPT_WRITE_RESPONSE,
    CkptCommitResponse,
    CkptEvent,
    CkptOpenEvent,
    CkptRequest,
    CkptSectionCreateResponse,
    CkptSynchronizeEvent,
    CkptWriteResponse,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader

DONE = {number: pack_response(number, CsError.OK) for number in CkptRequest}
"""The successful response to each request that returns nothing else."""

DISCARDED_EVENT = RESPONSE_HEADER.pack(ResponseHeader(CkptEvent.DISCARDED, RESPONSE_HEADER.size, CsError.OK))


def write_response(error: CsError, index: int) -> bytes:
    """Encode the response to WRITE. `index` is that of the vector that has failed."""
    return CKPT_WRITE_RESPONSE.pack(
        CkptWriteResponse(CkptRequest.WRITE, CKPT_WRITE_RESPONSE.size, error, index)
    )


def commit_response(error: CsError, detail: int | bytes) -> bytes:
    """Encode the response to UPLOAD_COMMIT. `detail` is a failed vector's index or a new section's id."""
    index, key = (0, detail) if isinstance(detail, bytes) else (detail, b"")
    size = CKPT_COMMIT_RESPONSE.size + len(key)
    head = CkptCommitResponse(CkptRequest.UPLOAD_COMMIT, size, error, index, len(key))
    return CKPT_COMMIT_RESPONSE.pack(head) + key


def response_with(request: int, body: bytes) -> bytes:
    """Encode a successful response that has plain bytes after its header."""
    return RESPONSE_HEADER.pack(ResponseHeader(request, RESPONSE_HEADER.size + len(body), CsError.OK)) + body


_WRITTEN = write_response(CsError.OK, 0)


def response(function: int, error: CsError, detail: int | bytes) -> bytes:
    """Encode the response to an operation that has been applied or refused."""
    if function == CkptRequest.WRITE:
        return _WRITTEN if error is CsError.OK else write_response(error, int(detail))
    if function == CkptRequest.SECTION_CREATE and isinstance(detail, bytes):
        size = CKPT_SECTION_CREATE_RESPONSE.size + len(detail)
        head = CkptSectionCreateResponse(function, size, error, len(detail))
        return CKPT_SECTION_CREATE_RESPONSE.pack(head) + detail
    if function == CkptRequest.UPLOAD_COMMIT:
        return commit_response(error, detail)
    return DONE[CkptRequest(function)] if error is CsError.OK else pack_response(function, error)


def _open_event(pending: Pending, error: CsError) -> bytes:
    invocation = CKPT_OPEN_REQUEST.unpack(pending.request).invocation
    size = CKPT_OPEN_EVENT.size
    event = CkptOpenEvent(CkptEvent.CHECKPOINT_OPEN, size, error, invocation, pending.number)
    return CKPT_OPEN_EVENT.pack(event)


def _synchronize_event(pending: Pending, error: CsError) -> bytes:
    invocation = CKPT_SYNCHRONIZE_REQUEST.unpack(pending.request).invocation
    event = CkptSynchronizeEvent(CkptEvent.SYNCHRONIZE, CKPT_SYNCHRONIZE_EVENT.size, error, invocation)
    return CKPT_SYNCHRONIZE_EVENT.pack(event)


EVENTS: dict[int, Callable[[Pending, CsError], bytes]] = {
    CkptRequest.CHECKPOINT_OPEN_ASYNC: _open_event,
    CkptRequest.SYNCHRONIZE_ASYNC: _synchronize_event,
}
"""The encoders of the events that answer asynchronous requests."""
