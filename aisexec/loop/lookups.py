"""Keeps looking up the names of other nodes until they resolve. The event loop never waits for an answer."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

import gevent

from aisexec.config.resolver import IPAddress, Resolver

INTERVAL: Final = 1.0
"""The seconds between two checks for answers, and the least time between two queries for a name."""


class Lookups:
    """Resolves the names that `wanted` returns, in threads, and passes the answers to `found`."""

    def __init__(
        self, wanted: Callable[[], Collection[str]], found: Callable[[Mapping[str, list[IPAddress]]], None]
    ) -> None:
        self._wanted = wanted
        self._found = found
        self._resolver = Resolver()
        self._timer: Any = None

    def start(self) -> None:
        """Begin if any name is wanted. The timer runs only as long as one is."""
        if self._timer is None and self._wanted():
            self._timer = gevent.get_hub().loop.timer(0, INTERVAL)
            self._timer.start(self._check)

    def stop(self) -> None:
        """Pass on no further answers."""
        if self._timer is not None:
            self._timer.stop()
            self._timer.close()
            self._timer = None

    def _check(self) -> None:
        is_idle = self._resolver.is_idle  # read first, so that no answer arrives unseen
        self._found(self._resolver.answers())
        if not (names := self._wanted()):
            self.stop()
        elif is_idle:  # a silent name server must not make the threads pile up
            self._resolver = Resolver()
            self._resolver.ahead(names, at_least=1)
