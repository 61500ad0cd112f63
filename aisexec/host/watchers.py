"""The part of the gevent loop that the journal and the connection to the guard use."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

READ: Final = 1
WRITE: Final = 2


class Watcher(Protocol):
    """A watcher of the gevent loop."""

    def start(self, callback: Callable[[], object]) -> object: ...
    def stop(self) -> object: ...
    def close(self) -> object: ...


class Loop(Protocol):
    """Makes watchers of descriptors and timers."""

    def io(self, fd: int, events: int) -> Watcher: ...
    def timer(self, after: float) -> Watcher: ...
