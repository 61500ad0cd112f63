"""Passes the requests of clients to their services, as far as flow control allows, and rejects bad ones."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.node._dispatch import Dispatch
from aisexec.node.connections import Connections, refusal
from aisexec.node.effects import CloseClient, Respond
from aisexec.node.sync import Sync
from aisexec.services._admission import MulticastAdmission
from aisexec.services.base.messages import unpack_id
from aisexec.services.base.service import Client, Request, Service
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX, Totem
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import REQUEST_HEADER


class Intake:
    """Takes the requests that the compiled loop has left. Like that loop, the caller first sets the time."""

    def __init__(
        self,
        connections: Connections,
        totem: Totem,
        sync: Sync,
        admission: MulticastAdmission,
        dispatch: Dispatch,
        emit: Callable[[Respond | CloseClient], None],
    ) -> None:
        self._connections = connections
        self._totem = totem
        self._sync = sync
        self._admission = admission
        self._dispatch = dispatch
        self._emit = emit

    def take(self, client_id: int, messages: list[bytes], first: int) -> int:
        """Handle a client's requests from `messages[first]` on, and return how many were taken.

        Plain multicasts and requests with `Request.join` are taken as a batch, and any other request alone.
        Zero means that the next request has to wait.
        """
        known = self._connections.clients.get(client_id)
        if known is None:
            return len(messages) - first
        engine = known[1]
        head = engine.heads.get(client_id)
        if head and (taken := self.take_multicasts(head, messages, first)):
            return taken
        if first + 1 < len(messages) and (taken := self.take_joined(*known, messages, first)):
            return taken
        if self._dispatch.request(known, messages[first]):
            return 1
        if not self.has_room_for(engine.socket or "", messages[first]):
            return 0
        self.take_checked(*known, messages[first])
        return 1

    def take_multicasts(self, head: bytes, messages: list[bytes], first: int) -> int:
        """Take the leading plain multicasts, as many as `has_room_for` would allow."""
        return 0 if self._sync.running else self._admission.take(self._totem, head, messages, first)

    def take_joined(self, client: Client, engine: Service, messages: list[bytes], first: int) -> int:
        """Take the leading requests that their service can handle together."""
        if len(messages[first]) < REQUEST_HEADER.size:
            return 0
        request = self._connections.requests[engine.id].get(unpack_id(messages[first])[0])
        return 0 if request is None or request.join is None else request.join(client, messages, first)

    def take_checked(self, client: Client, engine: Service, message: bytes) -> None:
        """Validate and handle one request, which includes its header."""
        request = self._request(engine, message)
        if request is None:
            self._emit(refusal(client.id, CsError.INVALID_PARAM))
        elif (rejection := _check_size(client.id, request, message)) is not None:
            self._emit(rejection)
        else:
            request.handler(client, message)

    def has_room_for(self, service: str, message: bytes) -> bool:
        """Return True if a request can be handled now. Otherwise it stays in the client's ring.

        A request that would never fit is accepted here, so that it gets an error.
        """
        request = self._request(self._connections.by_socket[service], message)
        if request is None or len(message) >= EXECUTIVE_MESSAGE_MAX:
            return True
        if not request.flow_control:
            return not (request.needs_sync and self._sync.running)
        return not self._sync.running and self._admission.has_room(self._totem.core, len(message))

    def _request(self, engine: Service, message: bytes) -> Request | None:
        if len(message) < REQUEST_HEADER.size:
            return None
        return self._connections.requests[engine.id].get(unpack_id(message)[0])


def _check_size(client_id: int, request: Request, message: bytes) -> Respond | CloseClient | None:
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
