"""Lets a service's synchronisation on one node take long, as a merge of much state does."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from math import inf
from typing import Final

from aisexec.services.base.service import Service
from aisexec.services.registry import SERVICES

SYNCHRONISED: Final = {service.__name__.lower(): service.id for service in SERVICES if service.syncs}
"""The ids of the services that take part in a synchronisation, by their names in plans."""


class SlowSync:
    """The services of a node that cannot finish a synchronisation yet. A restart does not end that."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._held_until: dict[int, float] = {}

    def hold(self, service: int, seconds: float) -> None:
        """Let no synchronisation of this service finish within `seconds` from now."""
        until = self._clock() + seconds
        self._held_until[service] = max(until, self._held_until.get(service, -inf))

    def heal(self) -> None:
        self._held_until.clear()

    def watch(self, services: Iterable[Service]) -> None:
        """Take control of the services of a daemon that has just started."""
        for service in services:
            if service.syncs:
                service.sync_process = partial(self._process, service)  # type: ignore[method-assign]

    def _process(self, service: Service) -> bool:
        if self._clock() >= self._held_until.get(service.id, -inf):
            return type(service).sync_process(service)
        service.context.pace_sync()  # a token that circulated without a pause would only cost events
        return False
