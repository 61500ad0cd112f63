"""The guard's D-Bus connection to systemd; see org.freedesktop.systemd1(5).

systemd can disappear and return (`systemctl daemon-reexec`), and so can the bus. While systemd is
unreachable, callers fall back to systemctl, which does not need the bus.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Protocol

from aisexec_guard.kernel.bus import Bus, Call, Reply, Signal
from aisexec_guard.kernel.loop import Loop, Timer
from aisexec_guard.kernel.processes import read

NAME: Final = "org.freedesktop.systemd1"
PATH: Final = "/org/freedesktop/systemd1"
MANAGER: Final = f"{NAME}.Manager"
UNIT: Final = f"{NAME}.Unit"
SERVICE: Final = f"{NAME}.Service"
PROPERTIES: Final = "org.freedesktop.DBus.Properties"

RULES: Final = (
    f"type='signal',sender='org.freedesktop.DBus',member='NameOwnerChanged',arg0='{NAME}'",
    f"type='signal',sender='{NAME}',interface='{MANAGER}',member='JobRemoved'",
    f"type='signal',sender='{NAME}',interface='{PROPERTIES}',member='PropertiesChanged',arg0='{UNIT}',"
    f"path_namespace='{PATH}/unit'",
)
"""The D-Bus match rules for the signals that the guard needs. The bus limits rules, so none names a unit."""

URGENT_CALLS: Final = ("Subscribe", "StopUnit")

RESPONSE_TIMEOUT: Final = 5.0
"""Seconds that systemd or the bus may be absent or silent before the connection counts as lost."""
RECONNECT_DELAY: Final = 2.0
"""Seconds between attempts to reconnect."""
PING_PERIOD: Final = 30.0
"""Seconds between pings of the bus. A hung bus would otherwise withhold signals unnoticed."""


def has_systemd_exited() -> bool:
    """Return True if process 1 has become systemd-shutdown(8), which ends the processes that are left."""
    try:
        return read("/proc/1/comm") == b"systemd-shutdow\n"  # the kernel keeps 15 characters
    except OSError:
        return False


class Listener(Protocol):
    """Receives the events of the connection to systemd."""

    def on_systemd_available(self) -> None:
        """Handle systemd becoming reachable. It may have forgotten earlier requests."""

    def on_systemd_lost(self, why: str) -> None:
        """Handle the loss of the connection to systemd."""

    def on_systemd_signal(self, signal: Signal) -> None:
        """Handle a signal from systemd that matches RULES."""


class Systemd:
    """A connection to systemd that is opened on first use and reconnects by itself."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._bus: Bus | None = None
        self.listeners: list[Listener] = []
        self.is_available = False
        self._response_timer: Timer | None = None
        """The timer that closes the connection if systemd does not respond."""
        self._started = False

    def ensure_connected(self) -> None:
        """Start connecting to systemd, unless that has already been done."""
        if not self._started:
            self._started = True
            self._connect()

    def _connect(self) -> None:
        try:
            self._bus = Bus(self._loop, self._on_connected, self._on_signal, self._on_lost)
        except OSError as error:
            self._on_lost(str(error.strerror))

    def _on_connected(self) -> None:
        assert self._bus is not None
        for rule in RULES:
            self._bus.call_bus("AddMatch", lambda reply: None, rule)
        self._subscribe()
        self._loop.call_later(PING_PERIOD, lambda bus=self._bus: self._ping(bus))  # type: ignore[misc]

    def _subscribe(self) -> None:
        self._start_response_timer("systemd is not responding")
        self.call("Subscribe", self._on_subscribed)

    def _on_subscribed(self, reply: Reply) -> None:
        if reply.error and not reply.error.endswith("AlreadySubscribed"):
            return  # systemd is not up yet, or denies access
        self._cancel_response_timer()
        self.is_available = True
        for listener in self.listeners:
            listener.on_systemd_available()

    def _start_response_timer(self, reason: str) -> None:
        """Close the connection with the given reason unless systemd responds in time."""
        self._cancel_response_timer()
        self._response_timer = self._loop.call_later(RESPONSE_TIMEOUT, lambda: self._close(reason))

    def _cancel_response_timer(self) -> None:
        if self._response_timer is not None:
            self._response_timer.cancel()
            self._response_timer = None

    def _ping(self, bus: Bus) -> None:
        if bus is self._bus:
            late = self._loop.call_later(RESPONSE_TIMEOUT, lambda: bus.close("D-Bus is not responding"))
            bus.call_bus("GetId", lambda reply: late.cancel())
            self._loop.call_later(PING_PERIOD, lambda: self._ping(bus))

    def _close(self, why: str) -> None:
        if self._bus is not None:
            self._bus.close(why)

    def _on_lost(self, why: str) -> None:
        self._cancel_response_timer()
        self._bus, self.is_available = None, False
        self._loop.call_later(RECONNECT_DELAY, self._connect)
        for listener in self.listeners:
            listener.on_systemd_lost(why)

    def _on_signal(self, signal: Signal) -> None:
        if signal.member != "NameOwnerChanged":
            for listener in self.listeners:
                listener.on_systemd_signal(signal)
        elif signal.body[2]:
            self._subscribe()
        else:
            self.is_available = False
            self._start_response_timer("systemd has disconnected from D-Bus")

    # Requests to systemd.

    def call(
        self,
        member: str,
        done: Callable[[Reply], object],
        *body: str,
        on_sent: Callable[[], object] | None = None,
    ) -> Call:
        """Call a method of systemd's Manager interface."""
        return self._call(Call((NAME, PATH, MANAGER), member, body, done, member in URGENT_CALLS, on_sent))

    def cancel(self, call: Call | None) -> bool:
        """Drop a call and return True, if it is still queued."""
        return call is not None and self._bus is not None and self._bus.cancel(call)

    def get(self, path: str, interface: str, member: str, done: Callable[[Any], object]) -> None:
        """Read a property and pass its value to `done`, or None on an error."""

        def got(reply: Reply) -> None:
            value = None
            if not reply.error:
                with suppress(LookupError):
                    value = reply.body[0][1]
            done(value)

        self._call(Call((NAME, path, PROPERTIES), "Get", (interface, member), got))

    def _call(self, call: Call) -> Call:
        if self._bus is not None:
            self._bus.call(call)
        return call

    def get_result(self, unit: str, path: str, done: Callable[[str], object]) -> None:
        """Pass a service's Result property, which says why it stopped, to `done`. Other units give ""."""
        if unit.endswith(".service"):
            self.get(path, SERVICE, "Result", lambda result: done(str(result or "")))
        else:
            done("")
