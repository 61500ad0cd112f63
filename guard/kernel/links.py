"""Follow the state of network devices through rtnetlink events, and report it to the executive."""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import suppress

from aisexec_guard.kernel.addresses import Addresses, NetworkState
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.netlink import Netlink, open_events
from aisexec_guard.protocol import Report, Unwatch, Watched, WatchLink

EVENTS_AT_ONCE_MAX = 256
"""The most events that are read before the guard turns to its other work."""


class Links:
    """The active WatchLink requests. It also has `addresses` follow the kernel's state.

    An event only says that it is time to read the state again, so lost events do no harm.
    """

    def __init__(self, loop: Loop, addresses: Addresses, send: Callable[[Report], object]) -> None:
        self._addresses = addresses
        self._send = send
        self._netlink = Netlink()
        self._watched: dict[int, tuple[WatchLink, str | None]] = {}
        """Each request, with the problem that was last reported for it, if that is known."""
        self._state = NetworkState(self._netlink)
        """The kernel's state since the last event. New requests share it, so that each needs no dump."""
        self._events = open_events()
        loop.watch(self._events.fileno(), self._on_events)

    def add(self, request: WatchLink, *, is_repeated: bool = False) -> None:
        self._watched[request.number] = request, None if is_repeated else ""
        with suppress(OSError):  # the next event tries again
            self._report(request.number, self._state)

    def remove(self, request: Unwatch) -> None:
        self._watched.pop(request.number, None)

    def _on_events(self) -> None:
        for _ in range(EVENTS_AT_ONCE_MAX):
            try:
                self._events.recv(1)  # the rest of the datagram is discarded
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    break
        self._state = NetworkState(self._netlink)
        if self._watched or self._addresses.has_any:
            with suppress(OSError):
                state = self._state.read()
                self._addresses.reconcile(state)
                for number in self._watched:
                    self._report(number, state)

    def _report(self, number: int, state: NetworkState) -> None:
        request, before = self._watched[number]
        problem = self._addresses.problem(request.address, request.device, state)
        if problem != before:
            self._watched[number] = request, problem
            self._send(Watched(number, problem))
