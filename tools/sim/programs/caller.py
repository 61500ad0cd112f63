"""The base class of the clients of all services but CPG. It records every call, response and event."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, ClassVar, NamedTuple

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_tools.sim.cluster.history import Answered, Called, Connected, Incarnation, Notified
from aisexec_tools.sim.programs.program import Pending, Program, Recorder


class Call(NamedTuple):
    """The number, arguments and timeout with which a call is recorded."""

    number: int
    about: tuple[Any, ...]
    timeout: float = 0.0


class Caller(Program):
    """A client with one method `want_<verb>` for each of its plan verbs."""

    verbs: ClassVar[Mapping[str, str]]
    """The usage text of each verb: parameter names, a colon and a description."""
    unanswered: ClassVar[frozenset[str]] = frozenset()
    """The verbs for which the client library expects no response."""

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self._calls = 0
        self._made: set[int] = set()
        self.then: Callable[[tuple[Any, ...]], None] | None = None
        """An optional continuation that is called with the result of each call."""
        recorder.record(Connected(recorder.now, incarnation, pid, self.service))

    def call(
        self, what: str, request: bytes, *about: Any, answered: bool = True, patience: float = 0
    ) -> None:
        """Append a request to the client's queue."""
        self._calls += 1
        self.want(Pending(what, request, Call(self._calls, about, patience), answered))

    def on_request_read(self, pending: Pending) -> None:
        """Record the call once, however often it is retried."""
        number, about, patience = pending.about
        if number not in self._made:
            self._made.add(number)
            recorder = self.recorder
            what = f"{self.service}.{pending.what}"
            recorder.record(Called(recorder.now, self.incarnation, self.pid, number, what, about, patience))

    def on_skipped(self, pending: Pending) -> None:
        """If the client gives up a retry, record the TRY_AGAIN that it has received as the call's result."""
        if pending.about.number in self._made:
            self._record(pending.about.number, CsError.TRY_AGAIN, ())

    def answer(self, message: bytes) -> None:
        """Handle a response. An unsolicited one is recorded for the checkers."""
        if self.awaited is None:
            self._record(0, RESPONSE_HEADER.unpack(message).error, ())
        else:
            super().answer(message)

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Record the result of a call and schedule the continuation."""
        result = self.result(pending, error, answer)
        self._record(pending.about.number, error, result)
        if (then := self.then) is not None:
            self.recorder.later(0.0, lambda: then(result))

    def _record(self, number: int, error: int, result: tuple[Any, ...]) -> None:
        recorder = self.recorder
        recorder.record(Answered(recorder.now, self.incarnation, self.pid, number, error, result))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Decode the fields of a response other than its error code."""
        return ()

    def record_event(self, event: str, *content: Any) -> None:
        """Record an event."""
        recorder = self.recorder
        recorder.record(Notified(recorder.now, self.incarnation, self.pid, event, content))
