"""One call of a client, whatever its encoding. No method here blocks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol, TypeAlias

from aisexec_ipc import kv
from aisexec_tools.gateway.channel import Request
from aisexec_tools.gateway.errors import Status
from aisexec_tools.gateway.messages import Fields

Respond: TypeAlias = Callable[[Any], Fields]
"""It turns the store's result into the fields of the answer."""
Translate: TypeAlias = Callable[[Any], tuple[Request, Respond]]
"""It takes a client's request. Raises CallError."""


class Client(Protocol):
    """The JSON or gRPC side of a call. After its end, it ignores `send` and `end`."""

    needs_leader: bool
    """The client has asked to be told `no leader`, with the header hasleader."""
    is_local: bool
    """The client runs on this machine, so it ends when this machine is powered off."""

    def send(self, fields: Fields, header: kv.Header | None, is_last: bool = False) -> None:
        """Queue an answer. `fields` has all but its header. The last one also ends the call."""

    def end(self, status: Status | None = None) -> None:
        """End the call behind its answers. A `status` makes it fail."""

    def members(self, nodeid: int) -> list[Fields]:
        """Return the members with the URLs that suit this client. `nodeid` is that of this node."""


class Call(Protocol):
    """The store's side of a call."""

    def on_request(self, request: Any) -> None:
        """Take a request. Raises CallError."""

    def on_last_request(self) -> None:
        """Learn that the client will send no more."""

    def close(self) -> None:
        """Release what the call holds, because it has ended or its client has gone."""
