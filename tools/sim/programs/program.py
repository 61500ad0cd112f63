"""The base class of simulated clients, which send the daemon the same bytes as the client library.

Like a real client, it sends no further request while a call awaits its response.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Any, ClassVar, NamedTuple, Protocol

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_tools.sim.cluster.arbiter import Arbiter
from aisexec_tools.sim.cluster.history import Incarnation, ProgramEnded, Record
from aisexec_tools.sim.cluster.programs import SimulatedPrograms
from aisexec_tools.sim.programs.callback_faults import CallbackFaults

REQUESTS_AT_ONCE = 50
"""The number of requests that are read from a client's ring at once (ipc.REQUESTS_PER_TURN)."""

TODO_MAX = 100_000
"""The limit of a client's queued requests. Further requests of the plan are dropped."""


class Recorder(Protocol):
    """The interface through which clients record their history and obtain workload messages."""

    arbiter: Arbiter

    def record(self, record: Record) -> None: ...
    def intern(self, message: bytes) -> int: ...
    def new_message(self, size: int) -> bytes: ...
    def wall_time(self, nodeid: int) -> int: ...
    def local_time(self, nodeid: int, at: float) -> float: ...
    def programs(self, nodeid: int) -> SimulatedPrograms: ...
    def connect(self, nodeid: int, pid: int, service: str, begin: Callable[[Program], None]) -> None: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...
    @property
    def now(self) -> float: ...


class Pending(NamedTuple):
    """A queued request, with the client's context for it."""

    what: str
    request: bytes
    about: Any = None
    answered: bool = True
    """True if the client library waits for a response."""


def pack(layout: Layout[Any], *values: Any) -> bytes:
    """Encode a request from its field values."""
    return layout.pack(layout.cls(*values))


class Program:
    """A simulated process with one connection to a service."""

    service: ClassVar[str]
    """The socket name of the service."""

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        self.recorder = recorder
        self.incarnation = incarnation
        self.client = client
        self.pid = pid
        self.todo: deque[Pending] = deque()
        self.awaited: Pending | None = None
        """The call that awaits its response."""
        self.awaited_since = 0.0
        self.backing_off = False
        """True while the client backs off after TRY_AGAIN."""
        self.callback_faults: CallbackFaults | None = None
        self.busy_until = 0.0
        """The time until which the client is in a callback. The event itself is already recorded."""
        self.has_thread = False
        """True if the client keeps sending while it is in a callback."""
        self.woken: Callable[[], None] = lambda: None
        """Called when the client has a new request to send."""
        self.component = ""
        """The name of the client's AMF component, if a guard started it."""

    def begin(self, component: str) -> None:
        """Hook that is called after a guard has started the client as the given component."""

    def want(self, pending: Pending) -> None:
        """Append a request to the client's queue."""
        if len(self.todo) < TODO_MAX:
            self.todo.append(pending)
            self.woken()

    # Hooks for subclasses.

    @staticmethod
    def multicast_of(head: bytes, request: bytes) -> tuple[bytes, bool]:
        """Return the message that the daemon must build from a batched multicast, and whether it is safe.

        This is an independent reference for services whose engines have `heads`. `head` is the header of the
        client's messages, with the sizes not yet filled in.
        """
        raise NotImplementedError

    def ready(self, pending: Pending) -> Pending | None:
        """Return the request as it should be sent now, or None to skip it."""
        return pending

    def on_skipped(self, pending: Pending) -> None:
        """Hook that is called when `ready` has skipped a request."""

    def on_request_read(self, pending: Pending) -> None:
        """Hook that is called when the daemon has read a request."""

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Hook that is called with the final response to a call."""

    def should_retry(self, pending: Pending) -> bool:
        """Return True if the request is retried after TRY_AGAIN."""
        return True

    def event(self, event: bytes) -> None:
        """Hook that is called for each event, like a dispatch callback."""

    # The connection to the daemon.

    @property
    def busy(self) -> bool:
        """True while the client is in a callback."""
        return self.busy_until > 0.0 and self.busy_until > self.recorder.now

    @property
    def can_send(self) -> bool:
        """True if the client can send a request now."""
        return self.awaited is None and not self.backing_off and (self.has_thread or not self.busy)

    def next_requests(self) -> list[bytes]:
        """Return the requests to send now, up to and including the first that awaits a response."""
        if not self.can_send:
            return []
        while self.todo:
            first = self.ready(self.todo[0])
            if first is not None:
                self.todo[0] = first
                break
            self.on_skipped(self.todo.popleft())
        found = []
        for pending in islice(self.todo, REQUESTS_AT_ONCE):
            found.append(pending.request)
            if pending.answered:
                break
        return found

    def taken(self, count: int) -> None:
        """Handle the daemon's reading of the first `count` requests of next_requests()."""
        for _ in range(count):
            pending = self.todo.popleft()
            if pending.answered:
                self.awaited, self.awaited_since = pending, self.recorder.now
            self.on_request_read(pending)

    def answer(self, message: bytes) -> None:
        """Handle the response to the pending call."""
        pending, self.awaited = self.awaited, None
        assert pending is not None, "unsolicited response"
        error = RESPONSE_HEADER.unpack(message).error
        if error == CsError.TRY_AGAIN and self.should_retry(pending):
            self.todo.appendleft(pending)
            self.backing_off = True
        else:
            self.answered(pending, error, message)

    def ended(self, how: str) -> None:
        """Record the client's exit."""
        recorder = self.recorder
        recorder.record(ProgramEnded(recorder.now, self.incarnation, self.pid, how))
