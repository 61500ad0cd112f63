"""The plain twin of aisexec_tools.gateway._exchange."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from aisexec_ipc import kv
from aisexec_tools.gateway import limits
from aisexec_tools.gateway.calls import Client, Respond, Translate
from aisexec_tools.gateway.errors import TOO_MANY_REQUESTS, CallError, Status
from aisexec_tools.gateway.store import Store


class Exchange:
    """A call in which each request has one answer."""

    def __init__(
        self, translate: Translate, statuses: Mapping[kv.Error, Status], store: Store, client: Client
    ) -> None:
        self._translate, self._statuses, self._store, self._client = translate, statuses, store, client
        self._unanswered = 0
        self._has_all_requests = False
        self._is_closed = False

    def on_request(self, request: Any) -> None:
        if self._unanswered >= limits.STREAM_REQUESTS_MAX:
            raise CallError(TOO_MANY_REQUESTS)
        asked, respond = self._translate(request)
        self._store.call(asked, partial(self._on_answer, respond), is_local=self._client.is_local)
        self._unanswered += 1

    def on_last_request(self) -> None:
        self._has_all_requests = True
        if not self._unanswered:
            self._client.end()

    def close(self) -> None:
        self._is_closed = True

    def _on_answer(self, respond: Respond, answer: kv.Answer) -> None:
        self._unanswered -= 1
        if self._is_closed:
            return
        if isinstance(answer.result, kv.Failure):
            self._client.end(self._statuses[answer.result.error])
            return
        is_last = self._has_all_requests and not self._unanswered
        self._client.send(respond(answer.result), answer.header, is_last)
