"""A program on a simulated node: it talks to the executive in the bytes that the client library would send.

It does one thing after the other as a real one does: while a call has not been answered the next
request is not sent.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Any, ClassVar, NamedTuple, Protocol

from aisexec.sim.cluster.arbiter import Arbiter
from aisexec.sim.cluster.history import Life, ProgramEnded, Record
from aisexec.sim.cluster.programs import SimulatedPrograms
from aisexec.sim.programs.troubles import Troubles
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts.headers import RESPONSE_HEADER

REQUESTS_AT_ONCE = 50
"""Requests that are taken out of a program's ring at once (ipc.REQUESTS_PER_TURN)."""

TODO_MAX = 100_000
"""Requests a program may have in mind; what a plan asks beyond it is left out."""


class Recorder(Protocol):
    """Where programs write what they saw, and get their messages from."""

    arbiter: Arbiter

    def record(self, record: Record) -> None: ...
    def intern(self, message: bytes) -> int: ...
    def new_message(self, size: int) -> bytes: ...
    def wall_time(self, nodeid: int) -> int: ...
    def programs(self, nodeid: int) -> SimulatedPrograms: ...
    def connect(self, nodeid: int, pid: int, service: str, begin: Callable[[Program], None]) -> None: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...
    @property
    def now(self) -> float: ...


class Pending(NamedTuple):
    """A request, and what it means to the program."""

    what: str
    request: bytes
    about: Any = None
    answered: bool = True
    """The library waits for an answer."""


def pack(layout: Layout[Any], *values: Any) -> bytes:
    """A request from its fields."""
    return layout.pack(layout.cls(*values))


class Program:
    """One process with one connection to a service."""

    service: ClassVar[str]
    """The name of its socket."""

    def __init__(self, recorder: Recorder, life: Life, client: int, pid: int) -> None:
        self.recorder = recorder
        self.life = life
        self.client = client
        self.pid = pid
        self.todo: deque[Pending] = deque()
        self.awaited: Pending | None = None
        """The call that has not come back."""
        self.awaited_since = 0.0
        self.tired = False
        """It was told TRY_AGAIN and waits a moment."""
        self.troubles: Troubles | None = None
        self.busy_until = 0.0
        """It is in a callback; it has heard by then what it hears."""
        self.has_thread = False
        """It sends while it is in a callback, too."""
        self.woken: Callable[[], None] = lambda: None
        """Called when there is something new to do."""
        self.component = ""
        """That it is of application failover, if a guard has started it."""

    def begin(self, component: str) -> None:
        """A guard has started it as this component."""

    def want(self, pending: Pending) -> None:
        """Do this when all else is done."""
        if len(self.todo) < TODO_MAX:
            self.todo.append(pending)
            self.woken()

    # For those who know a service.

    @staticmethod
    def multicast_of(head: bytes, request: bytes) -> tuple[bytes, bool]:
        """What the executive has to make of a multicast that is taken together with others, said apart from
        it: the message, and whether it is safe.  Of services whose engines have `heads`.

        head: of the program's messages, without sizes.
        """
        raise NotImplementedError

    def ready(self, pending: Pending) -> Pending | None:
        """The next request as it is to be sent; None: there is no sense in it any more."""
        return pending

    def taken_one(self, pending: Pending) -> None:
        """The executive has taken it."""

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """A call has come back, and is not tried again."""

    def tries_again(self, pending: Pending) -> bool:
        """When it is told to."""
        return True

    def event(self, event: bytes) -> None:
        """What a dispatch function would call back with."""

    # Between it and the executive.

    @property
    def busy(self) -> bool:
        """It asks for nothing until a callback has returned."""
        return self.busy_until > 0.0 and self.busy_until > self.recorder.now

    @property
    def may_ask(self) -> bool:
        """It waits for nothing."""
        return self.awaited is None and not self.tired and (self.has_thread or not self.busy)

    def next_requests(self) -> list[bytes]:
        """What comes out of its request ring now: up to the first one to which it waits for an answer."""
        if not self.may_ask:
            return []
        while self.todo:
            first = self.ready(self.todo[0])
            if first is not None:
                self.todo[0] = first
                break
            self.todo.popleft()
        found = []
        for pending in islice(self.todo, REQUESTS_AT_ONCE):
            found.append(pending.request)
            if pending.answered:
                break
        return found

    def taken(self, count: int) -> None:
        """The executive has taken so many of next_requests()."""
        for _ in range(count):
            pending = self.todo.popleft()
            if pending.answered:
                self.awaited, self.awaited_since = pending, self.recorder.now
            self.taken_one(pending)

    def answer(self, message: bytes) -> None:
        """To the request it waits for."""
        pending, self.awaited = self.awaited, None
        assert pending is not None, "an answer nobody waits for"
        error = RESPONSE_HEADER.unpack(message).error
        if error == CsError.TRY_AGAIN and self.tries_again(pending):
            self.todo.appendleft(pending)
            self.tired = True
        else:
            self.answered(pending, error, message)

    def ended(self, how: str) -> None:
        """It is gone."""
        recorder = self.recorder
        recorder.record(ProgramEnded(recorder.now, self.life, self.pid, how))
