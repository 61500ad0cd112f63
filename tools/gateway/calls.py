"""One call of a client, whatever its encoding. No method here blocks."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Protocol

from aisexec_ipc import kv
from aisexec_tools.gateway.channel import Request
from aisexec_tools.gateway.errors import OF_STORE, TOO_MANY_REQUESTS, CallError, Status
from aisexec_tools.gateway.limits import STREAM_REQUESTS_MAX
from aisexec_tools.gateway.messages import Fields
from aisexec_tools.gateway.operations import header_fields
from aisexec_tools.gateway.store import Store


class Client(Protocol):
    """The JSON or gRPC side of a call. After its end, it ignores `send` and `end`."""

    needs_leader: bool
    """The client has asked to be told `no leader`, with the header hasleader."""
    is_local: bool
    """The client runs on this machine, so it ends when this machine is powered off."""

    def send(self, answer: Fields, *, is_last: bool = False) -> None:
        """Queue an answer. The last one also ends the call."""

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


class Exchange:
    """A call in which each request has one answer."""

    def __init__(
        self,
        ask: Callable[[Any], Request],
        respond: Callable[[Any, Any, Client], Fields],
        store: Store,
        client: Client,
        statuses: Mapping[kv.Error, Status] = OF_STORE,
    ) -> None:
        self._ask, self._respond, self._store, self._client = ask, respond, store, client
        self._statuses = statuses
        self._unanswered = 0
        self._has_all_requests = False
        self._is_closed = False

    def on_request(self, request: Any) -> None:
        if self._unanswered >= STREAM_REQUESTS_MAX:
            raise CallError(TOO_MANY_REQUESTS)
        on_answer = partial(self._on_answer, request)
        self._store.call(self._ask(request), on_answer, is_local=self._client.is_local)
        self._unanswered += 1

    def on_last_request(self) -> None:
        self._has_all_requests = True
        if not self._unanswered:
            self._client.end()

    def close(self) -> None:
        self._is_closed = True

    def _on_answer(self, request: Any, answer: kv.Answer) -> None:
        self._unanswered -= 1
        if self._is_closed:
            return
        if isinstance(answer.result, kv.Failure):
            self._client.end(self._statuses[answer.result.error])
            return
        fields = self._respond(request, answer, self._client)
        is_last = self._has_all_requests and not self._unanswered
        self._client.send({"header": header_fields(answer.header), **fields}, is_last=is_last)
