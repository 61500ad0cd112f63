"""Holds the requests that would change a queue while the node waits for quorum.

A held request has had no effect, so it can be refused, or end with its client.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from aisexec.services.base.client_waits import ClientWaits
from aisexec.services.base.service import Client, Context
from aisexec.services.data.msg.limits import MSG_CALLS_MAX, MSG_UNSENT_BYTES_MAX
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.structure import NamedTuple

Handler = Callable[[Client, bytes], None]


class Held(NamedTuple):
    request: int
    handler: Handler
    client: Client
    message: bytes


class HeldRequests:
    """The waiting requests of local clients."""

    def __init__(self, context: Context, waits: ClientWaits) -> None:
        self._context = context
        self._waits = waits
        self._held: dict[int, deque[Held]] = {}
        """The requests of each client, oldest first."""
        self._bytes = 0
        self._holds = self._refuses = False

    def __bool__(self) -> bool:
        return bool(self._held)

    def needing_quorum(self, request: int, handler: Handler) -> Handler:
        """Wrap the handler of a change."""

        def handle(client: Client, message: bytes) -> None:
            if self._holds:
                self._add(Held(request, handler, client, message))
            else:
                handler(client, message)

        return handle

    def _add(self, held: Held) -> None:
        is_full = len(self._held.get(held.client.id, ())) >= MSG_CALLS_MAX
        if self._refuses or is_full or self._bytes >= MSG_UNSENT_BYTES_MAX:
            self._refuse(held)
        else:
            self._held.setdefault(held.client.id, deque()).append(held)
            self._bytes += len(held.message)

    def _refuse(self, held: Held) -> None:
        self._waits.note_refusal()
        self._context.respond(held.client.id, pack_response(held.request, CsError.TRY_AGAIN))

    def hold(self) -> None:
        """Make further requests wait."""
        self._holds, self._refuses = True, False

    def refuse_all(self) -> None:
        """Answer the waiting and all further requests with TRY_AGAIN."""
        self._holds = self._refuses = True
        for client in list(self._held):
            self.refuse(client)

    def release(self) -> None:
        """Handle the waiting requests, and further ones at once."""
        self._holds = self._refuses = False
        for client in list(self._held):
            for held in self.take(client):
                held.handler(held.client, held.message)

    def refuse(self, client: int) -> None:
        """Answer one client's waiting requests with TRY_AGAIN."""
        for held in self.take(client):
            self._refuse(held)

    def take(self, client: int) -> deque[Held]:
        """Remove and return a client's waiting requests."""
        taken = self._held.pop(client, deque())
        self._bytes -= sum(len(held.message) for held in taken)
        assert self._held or not self._bytes
        return taken
