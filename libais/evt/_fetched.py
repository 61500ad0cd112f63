"""Buffers events that were fetched in a batch until the program takes them."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from typing import Any, Final

from aisexec_ipc._cleanup import Finally, contextmanager
from libais.evt._types import Event

EVENTS_AT_ONCE: Final = 64
BYTES_AT_ONCE: Final = 128 * 1024
"""The size limit of a batch.  A larger event is fetched by itself."""


class EventBuffer:
    """The events of a handle that have left the daemon's queue but have not yet been delivered.

    A program may take only some and then wait for its descriptor, so the notification byte stays on the
    socket while events remain.  A thread that is already blocked on the socket would not be woken again, so
    events are fetched one at a time while such a thread exists.
    """

    def __init__(self, lock: AbstractContextManager[Any]) -> None:
        self._fetching = lock
        """Held during a request to the daemon, so its holder knows that no events are in flight."""
        self._changing = threading.Lock()
        """Protects `_events`.  It is never held during a blocking call."""
        self._events: deque[Event] = deque()
        self._single_fetchers: set[object] = set()
        self._newest_response: bytes | None = None

    def __bool__(self) -> bool:
        return bool(self._events)

    def take(self) -> Event | None:
        """Remove and return the next event, or None if the buffer is empty."""
        with self._changing:
            return self._events.popleft() if self._events else None

    def add(self, response: bytes, events: Iterable[Event]) -> None:
        """Append the events of a response, unless an interrupted call has already done so."""
        with self._changing:
            if response is not self._newest_response:
                self._events, self._newest_response = deque([*self._events, *events]), response

    def fetch(self, request: Callable[[int], object]) -> None:
        """Call `request` with the maximum number of events that it may fetch and `add`."""
        with self._fetching:
            request(1 if self._single_fetchers else EVENTS_AT_ONCE)

    def forget(self, unwanted: Callable[[Event], bool]) -> None:
        """Drop the events that match `unwanted`, including those in flight."""
        with self._fetching, self._changing:
            self._events = deque(event for event in self._events if not unwanted(event))

    def if_empty(self, action: Callable[[], object]) -> None:
        """Call `action` if no events are buffered or in flight."""
        with self._fetching:
            if not self._events:
                action()

    @contextmanager
    def one_by_one(self) -> Iterator[bool]:
        """Fetch events one at a time inside this context.  Yields whether events are already buffered."""
        fetcher = object()
        with Finally(self._single_fetchers.discard, fetcher):
            with self._fetching:
                self._single_fetchers.add(fetcher)
                found = bool(self._events)
            yield found
