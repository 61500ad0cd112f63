"""The answers to client requests that no service gets to see."""

from __future__ import annotations

from aisexec.node.effects import CloseClient, Respond
from aisexec.services.base.service import Request
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, ResponseHeader


def refusal(client_id: int, error: CsError) -> Respond:
    """Return the effect that answers a client's request with an error."""
    return Respond(client_id, RESPONSE_HEADER.pack(ResponseHeader(0, RESPONSE_HEADER.size, error)))


def check_size(client_id: int, request: Request, message: bytes) -> Respond | CloseClient | None:
    """Return the effect that rejects a request of a wrong size, or None if its size is right."""
    if len(message) >= EXECUTIVE_MESSAGE_MAX:
        if request.answered:
            return refusal(client_id, CsError.INVALID_PARAM)
        # The client waits for no answer, so only the end of its connection can tell it.
        return CloseClient(client_id, f"request of {len(message)} bytes, limit {EXECUTIVE_MESSAGE_MAX}")
    if (size := REQUEST_HEADER.unpack(message).size) != len(message):
        return CloseClient(client_id, f"request of {len(message)} bytes whose header says {size}")
    if len(message) < request.size:
        return CloseClient(client_id, f"request of {len(message)} bytes, {request.size} needed")
    return None
