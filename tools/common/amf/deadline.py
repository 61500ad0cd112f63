"""The time at which a command gives up waiting for the cluster."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Sequence
from typing import Final

from aisexec_ipc.status.health import REPEATED_CHECK, ServiceHealth
from aisexec_tools.common.tables import plain
from libais.amf_admin import Handle
from libais.errors import TryAgainError

HEALTH_INTERVAL: Final = 2.0
"""Seconds between two looks for stops in progress. Most commands have completed before the first."""


class DefaultTimeout(float):
    """A timeout that the operator has not chosen. It begins again while a step is stopping."""


class SlowStops:
    """Tells the operator once of each slow stop that a command may be waiting for."""

    def __init__(self) -> None:
        self._printed: set[str] = set()

    def print_new(self, services: Iterable[ServiceHealth]) -> None:
        """Print the slow stops that have not been printed yet on standard error."""
        for text in (f"{service.name}: {stop}" for service in services for stop in service.slow_stops):
            if text not in self._printed:
                self._printed.add(text)
                print(plain(text), file=sys.stderr, flush=True)


class Deadline:
    """The end of a timeout. A database may need minutes to stop, and the cluster limits that time itself."""

    def __init__(self, amf: Handle, timeout: float) -> None:
        self._amf = amf
        self._timeout = timeout
        self._until = time.monotonic() + timeout
        self._look_at = time.monotonic() + HEALTH_INTERVAL
        self._slow_stops = SlowStops()
        self._first_stops: dict[tuple[str, str, str, str], float] = {}
        """When the first stop of each step began. Later ones do not count, because retries never end."""

    def has_passed(self) -> bool:
        """Return True if the command should give up."""
        now = time.monotonic()
        if now >= self._look_at:
            self._look_at = now + HEALTH_INTERVAL
            services = self._services()
            self._slow_stops.print_new(services)
            if isinstance(self._timeout, DefaultTimeout) and self._is_stopping(services):
                self._until = now + self._timeout
        return now >= self._until

    def _services(self) -> Sequence[ServiceHealth]:
        try:
            return self._amf.health().services
        except TryAgainError:  # the membership is changing
            return ()

    def _is_stopping(self, services: Iterable[ServiceHealth]) -> bool:
        is_stopping = False
        for service in services:
            for stop in (action for action in service.actions if action.action in ("stop", REPEATED_CHECK)):
                key = service.name, stop.node, stop.step, stop.action
                first = self._first_stops.setdefault(key, stop.since)
                is_stopping |= stop.since == first
        return is_stopping
