"""Routes the results of guard requests, timers and client callbacks to the code that waits for them."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.programs import Addressed, Busy, Mounted, Started, Watched
from aisexec.services.base.service import Context
from aisexec_ipc.structure import NamedTuple

Task = Generator[None, Any, Any]
"""A coroutine that yields to wait, and is resumed with the result of its latest request."""

Handler = Callable[[Any], None]


class TimerFired(NamedTuple):
    """An event: a timer or timeout has expired."""

    number: int


class Answered(NamedTuple):
    """An event: a client has responded to a callback."""

    number: int
    error: int


class NoAnswer(NamedTuple):
    """An event: a component has failed or unregistered, so it will never respond to its callback."""


class Gathered(NamedTuple):
    """An event: each request of `Waiter.expect_all` has a result."""

    number: int
    results: list[Any]
    """The latest event of each request, in the order of the requests."""


class Dispatcher:
    """Numbers this node's requests and passes each result to the handler registered for its number."""

    def __init__(self, context: Context, on_handled: Callable[[], None]) -> None:
        self._context = context
        self._on_handled = on_handled
        self._handlers: dict[int, Handler] = {}
        self._last_number = 0
        self._timers = Deadlines[int](context, lambda number: self.dispatch(TimerFired(number)))

    def next_number(self) -> int:
        """Return a new request number.

        Numbers are derived from the clock, so they exceed the numbers of an earlier daemon, which the guard
        might still be using.
        """
        self._last_number = max(self._last_number + 1, int(self._context.now * 1e6))
        return self._last_number

    def register(self, handler: Handler, number: int | None = None) -> int:
        """Route the events for `number`, or for a new number, to a handler. Return the number."""
        if number is None:
            number = self.next_number()
        self._handlers[number] = handler
        return number

    def cancel(self, number: int) -> None:
        """Ignore all further events for a request."""
        self._handlers.pop(number, None)

    def cancel_unit_requests(self) -> None:
        """Ignore all further events for the requests that units have made."""
        self._handlers = {
            n: handler for n, handler in self._handlers.items() if not isinstance(handler, Waiter)
        }

    def set_timeout(self, number: int, seconds: float) -> None:
        """Dispatch `TimerFired` for a request unless its result arrives within `seconds`."""
        self._timers.set(seconds, number)

    def call_later(self, handler: Handler, seconds: float) -> int:
        """Pass `TimerFired` to a handler after `seconds`. Return the timer's number."""
        number = self.register(handler)
        self.set_timeout(number, seconds)
        return number

    def dispatch(self, event: Any) -> None:
        """Pass an event to the handler of its request.

        The handler is then removed, unless the request may still produce its reply or an `Ended` event.
        """
        has_begun = isinstance(event, Started | Addressed | Mounted) and not event.problem
        lasts = has_begun or isinstance(event, Watched | Busy)
        handler = self._handlers.get(event.number) if lasts else self._handlers.pop(event.number, None)
        if handler is not None:
            handler(event)
            self._on_handled()


class Waiter:
    """Receives the results of all requests of one unit, and records which one its coroutine awaits."""

    def __init__(self, dispatcher: Dispatcher, on_event: Handler) -> None:
        self._dispatcher = dispatcher
        self._on_event = on_event
        self.awaited = 0
        """The number of the awaited request, or 0 while the coroutine is idle or running."""
        self.asked = ""
        """The name of the component whose callback answer is awaited. Empty for other requests."""
        self._batch: dict[int, Any] = {}
        """The requests of the latest `expect_all`, each with its latest event or None."""

    def __call__(self, event: Any) -> None:
        if self.awaited in self._batch and event.number in self._batch:
            self._batch[event.number] = event
            if None in self._batch.values():
                return
            event = Gathered(self.awaited, list(self._batch.values()))
        self._on_event(event)

    def expect_all(self, count: int) -> list[int]:
        """Register several requests and return their numbers. `Gathered` will resume the coroutine."""
        self._batch = {self.expect(): None for _ in range(count)}
        return list(self._batch)

    def expect(self, answer_from: str = "") -> int:
        """Register a new request and return its number. The request's result will resume the coroutine."""
        self.awaited = self._dispatcher.register(self)
        self.asked = answer_from
        return self.awaited

    def sleep(self, seconds: float) -> Task:
        """Suspend the coroutine for `seconds`."""
        self.awaited = self._dispatcher.call_later(self, seconds)
        yield
