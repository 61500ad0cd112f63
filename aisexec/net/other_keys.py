"""Remembers the senders whose packets this node cannot authenticate, so that the status can name the key."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.net.limits import OTHER_KEY_MEMORY, REPORT_SUBJECTS_MAX


class OtherKeys:
    """The addresses that have recently sent such packets. They can be forged, so no decision may use them."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._until: dict[object, float] = {}

    def add(self, address: str) -> None:
        """Record a packet from this address."""
        self._until[address] = self._clock() + OTHER_KEY_MEMORY
        if len(self._until) > REPORT_SUBJECTS_MAX:
            del self._until[next(iter(self._until))]

    def __contains__(self, address: object) -> bool:
        return address in self._until and self._clock() < self._until[address]
