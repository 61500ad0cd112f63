"""What programs of all services but cpg have in common: each call, answer and event is written down."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, ClassVar, NamedTuple

from aisexec.sim.cluster.history import Answered, Called, Connected, Heard, Life
from aisexec.sim.programs.program import Pending, Program, Recorder
from aisexec_ipc.layouts.headers import RESPONSE_HEADER


class Call(NamedTuple):
    """`number` counts the program's calls, `about` is what records say of this one."""

    number: int
    about: tuple[Any, ...]
    patience: float = 0.0


class Caller(Program):
    """Does what its methods want_... say, one for each of the plan's verbs."""

    verbs: ClassVar[Mapping[str, str]]
    """Arguments by name, and behind a colon what it means."""
    unanswered: ClassVar[frozenset[str]] = frozenset()
    """Those that the library does not wait for."""

    def __init__(self, recorder: Recorder, life: Life, client: int, pid: int) -> None:
        super().__init__(recorder, life, client, pid)
        self._calls = 0
        self._made: set[int] = set()
        self.then: Callable[[tuple[Any, ...]], None] | None = None
        """Who goes on with the result of each call."""
        recorder.record(Connected(recorder.now, life, pid, self.service))

    def call(
        self, what: str, request: bytes, *about: Any, answered: bool = True, patience: float = 0
    ) -> None:
        """Put a request behind those that are to be made before."""
        self._calls += 1
        self.want(Pending(what, request, Call(self._calls, about, patience), answered))

    def taken_one(self, pending: Pending) -> None:
        """It is written down once, however often it is tried."""
        number, about, patience = pending.about
        if number not in self._made:
            self._made.add(number)
            recorder = self.recorder
            what = f"{self.service}.{pending.what}"
            recorder.record(Called(recorder.now, self.life, self.pid, number, what, about, patience))

    def answer(self, message: bytes) -> None:
        """One that nobody waits for is for the checkers."""
        if self.awaited is None:
            self._record(0, RESPONSE_HEADER.unpack(message).error, ())
        else:
            super().answer(message)

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """A call has come back."""
        result = self.result(pending, error, answer)
        self._record(pending.about.number, error, result)
        if (then := self.then) is not None:
            self.recorder.later(0.0, lambda: then(result))

    def _record(self, number: int, error: int, result: tuple[Any, ...]) -> None:
        recorder = self.recorder
        recorder.record(Answered(recorder.now, self.life, self.pid, number, error, result))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """What an answer says apart from the error."""
        return ()

    def heard(self, event: str, *content: Any) -> None:
        """Write down an event."""
        recorder = self.recorder
        recorder.record(Heard(recorder.now, self.life, self.pid, event, content))
