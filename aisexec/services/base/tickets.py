"""Tickets for calls that block: the client collects the outcome on a second connection.

This keeps the first connection free for other calls. Only the process that got a ticket can redeem it, and
only once. See aisexec_ipc.layouts.lck and aisexec_ipc.layouts.msg.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Generic, TypeVar

from aisexec.services.base.service import Client, Context


@dataclass(slots=True)
class BlockedCall:
    """A blocked call that has been given a ticket."""

    client: Client
    """The connection on which the call was made."""
    waiter: int = 0
    """The id of the connection that is waiting for the outcome, or 0."""
    outcome: bytes = b""
    """The encoded outcome, kept until a connection asks for it."""


A = TypeVar("A", bound=BlockedCall)


class Tickets(Generic[A]):
    """The blocked calls of one service, by ticket number."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._calls: dict[int, A] = {}
        self._waiters: dict[int, int] = {}
        self._made: dict[int, set[int]] = {}
        """The outstanding tickets of each calling connection."""

    def __len__(self) -> int:
        return len(self._calls)

    def add(self, ticket: int, call: A) -> None:
        """Register a blocked call under `ticket`."""
        self._calls[ticket] = call
        self._made.setdefault(call.client.id, set()).add(ticket)

    def made_by(self, client: int) -> Collection[int]:
        """Return the tickets of a connection whose outcomes have not been collected."""
        return self._made.get(client, ())

    def get(self, ticket: int) -> A | None:
        """Return the call for a ticket, or None if it is unknown or already collected."""
        return self._calls.get(ticket)

    def drop(self, ticket: int) -> A | None:
        """Remove a ticket without responding, and return its call if there was one."""
        call = self._calls.pop(ticket, None)
        if call is not None:
            self._waiters.pop(call.waiter, None)
            made = self._made[call.client.id]
            made.discard(ticket)
            if not made:
                del self._made[call.client.id]
        return call

    def claim(self, client: Client, ticket: int) -> A | None:
        """Make `client` wait for a ticket's outcome, responding at once if it is ready.

        Return None if the ticket is unknown, belongs to another process, or either side is already waiting.
        """
        call = self._calls.get(ticket)
        if call is None or call.client.pid != client.pid or call.waiter or client.id in self._waiters:
            return None
        call.waiter = client.id
        self._waiters[client.id] = ticket
        if call.outcome:
            self.complete(ticket, call.outcome)
        return call

    def complete(self, ticket: int, outcome: bytes) -> None:
        """Send a call's outcome to its waiting connection, or keep it until one asks."""
        call = self._calls[ticket]
        if call.waiter:
            self.drop(ticket)
            self._context.respond(call.waiter, outcome)
        else:
            call.outcome = outcome

    def on_disconnect(self, client: int) -> int:
        """Forget a closed connection. Return the ticket that it was waiting for, or 0."""
        return self._waiters.pop(client, 0)
