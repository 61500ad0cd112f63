"""Helpers that build a service's table of client request handlers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from aisexec.services.base.service import Client, Context, Request
from aisexec_ipc.layout import ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, Call
from aisexec_ipc.layouts.sa import SaName, name_of

P = TypeVar("P")


def request_table(
    handlers: Mapping[Any, Callable[[Client, bytes], None]], calls: Mapping[Any, Call]
) -> dict[int, Request]:
    """Combine handlers and call layouts, both keyed by request id, into the table for Service.requests()."""
    return {
        number: Request(handler, call.request.size, call.flow_control, call.answered, call.needs_sync)
        for number, handler in handlers.items()
        for call in (calls[number],)
    }


def with_client_state(
    context: Context, find: Callable[[int], P], handler: Callable[[P, bytes], None]
) -> Callable[[Client, bytes], None]:
    """Wrap `handler` so that it receives the service's state for the client, which `find` looks up by id.

    A client that sends a malformed request is disconnected.
    """

    def handle(client: Client, message: bytes) -> None:
        try:
            handler(find(client.id), message)
        except (BadMessageError, ShortBufferError) as error:
            context.close(client.id, f"bad request: {error}")

    return handle


def requested_name(name: SaName) -> bytes:
    """Return the bytes of a name in a client's request. Raises BadMessageError if it is too long."""
    try:
        return name_of(name)
    except ValueError as error:
        raise BadMessageError(str(error)) from None
