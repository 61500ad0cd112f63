"""Serves BATCH, in which a client sends the requests of many threads or tasks at once."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from aisexec.services.base.service import Context
from aisexec.services.data.lck.sessions import Session
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.lck import BATCH_MAX, LckRequest

Step = Callable[[Session, bytes], CsError]
"""Carries out a request, and returns the error for its response."""


def serve_batch(context: Context, steps: Mapping[int, Step], session: Session, message: bytes) -> None:
    """Carry out the requests in order, and answer with their errors.  Raises BadMessageError."""
    errors = bytearray()
    at = REQUEST_HEADER.size
    while at < len(message):
        kind, size = REQUEST_HEADER.unpack(message, at)
        if kind not in steps or not REQUEST_HEADER.size <= size <= len(message) - at:
            raise BadMessageError(f"a batch cannot contain request {kind} with {size} bytes")
        if len(errors) == BATCH_MAX:
            raise BadMessageError(f"a batch has more than {BATCH_MAX} requests")
        errors.append(steps[kind](session, message[at : at + size]))
        at += size
    header = ResponseHeader(LckRequest.BATCH, RESPONSE_HEADER.size + len(errors), CsError.OK)
    context.respond(session.client.id, RESPONSE_HEADER.pack(header) + errors)
