"""Serves BATCH, in which a client sends the requests of many threads or tasks at once."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from itertools import groupby
from operator import itemgetter

from aisexec.services.base.service import Context
from aisexec.services.data.lck.sessions import Session
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.lck import BATCH_MAX, LckRequest

Step = Callable[[Session, Iterable[bytes]], Iterable[CsError]]
"""Carries out consecutive requests of one kind, and returns the error of each."""


def one_by_one(serve: Callable[[Session, bytes], CsError]) -> Step:
    """Return the step for requests that gain nothing from being served together."""
    return lambda session, messages: [serve(session, message) for message in messages]


def serve_batch(context: Context, steps: Mapping[int, Step], session: Session, message: bytes) -> None:
    """Carry out the requests in order, and answer with their errors.  Raises BadMessageError."""
    requests: list[tuple[int, bytes]] = []
    at = REQUEST_HEADER.size
    while at < len(message):
        kind, size = REQUEST_HEADER.unpack(message, at)
        if kind not in steps or not REQUEST_HEADER.size <= size <= len(message) - at:
            raise BadMessageError(f"a batch cannot contain request {kind} with {size} bytes")
        if len(requests) == BATCH_MAX:
            raise BadMessageError(f"a batch has more than {BATCH_MAX} requests")
        requests.append((kind, message[at : at + size]))
        at += size
    errors = bytearray()
    for kind, run in groupby(requests, itemgetter(0)):
        errors.extend(steps[kind](session, map(itemgetter(1), run)))
    header = ResponseHeader(LckRequest.BATCH, RESPONSE_HEADER.size + len(errors), CsError.OK)
    context.respond(session.client.id, RESPONSE_HEADER.pack(header) + errors)
