"""Library calls: what the layouts say of each, and who handles it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from aisexec.services.base import Client, Context, Request
from aisexec_ipc.layout import ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, Call

P = TypeVar("P")


def request_table(
    handlers: Mapping[Any, Callable[[Client, bytes], None]], calls: Mapping[Any, Call]
) -> dict[int, Request]:
    """For Service.requests(); both by the request's id."""
    return {
        number: Request(handler, call.request.size, call.flow_control, call.answered, call.settled)
        for number, handler in handlers.items()
        for call in (calls[number],)
    }


def for_program(
    context: Context, find: Callable[[int], P], handler: Callable[[P, bytes], None]
) -> Callable[[Client, bytes], None]:
    """A handler gets what its service knows of the program, by the client's id.

    A program whose request contradicts itself is disconnected.
    """

    def handle(client: Client, message: bytes) -> None:
        try:
            handler(find(client.id), message)
        except (BadMessageError, ShortBufferError) as error:
            context.close(client.id, f"bad request: {error}")

    return handle
