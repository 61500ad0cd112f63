"""systemd, as it is found on the D-Bus: org.freedesktop.systemd1(5).

It goes away and comes back (`systemctl daemon-reexec`), and so may the bus.  Who needs it while it cannot be
reached uses systemctl, which has a way of its own.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Protocol

from aisexec_guard.bus import Bus, Reply, Signal
from aisexec_guard.loop import Loop, Timer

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
"""What we want to hear of."""

ABSENCE_TIME: Final = 5.0
"""Seconds that it may be away, or owe an answer, while others wait for it."""
CONNECT_AGAIN: Final = 2.0
"""Seconds."""
PING_PERIOD: Final = 30.0
"""Seconds between looks whether the bus is there: one that hangs would keep signals from us."""


class User(Protocol):
    """Who needs systemd."""

    def systemd_came(self) -> None:
        """It can be asked, and may have forgotten what it was asked before."""

    def systemd_lost(self, why: str) -> None:
        """It cannot be asked."""

    def systemd_says(self, signal: Signal) -> None:
        """See RULES."""


class Systemd:
    """The connection, from when somebody wants it."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._bus: Bus | None = None
        self.users: list[User] = []
        self.is_there = False
        self._patience: Timer | None = None
        """Until it counts as lost."""
        self.lost_because = "it was not asked yet"
        self._wanted = False

    def want(self) -> None:
        """From now on."""
        if not self._wanted:
            self._wanted = True
            self._connect()

    def _connect(self) -> None:
        try:
            self._bus = Bus(self._loop, self._connected, self._hear, self._lost)
        except OSError as error:
            self._lost(str(error.strerror))

    def _connected(self) -> None:
        assert self._bus is not None
        for rule in RULES:
            self._bus.ask_bus("AddMatch", lambda reply: None, rule)
        self._subscribe()
        self._loop.call_later(PING_PERIOD, lambda bus=self._bus: self._ping(bus))  # type: ignore[misc]

    def _subscribe(self) -> None:
        self._expect("systemd does not answer")
        self.call("Subscribe", self._subscribed)

    def _subscribed(self, reply: Reply) -> None:
        if reply.error and not reply.error.endswith("AlreadySubscribed"):
            return  # it is not there yet, or we are not wanted
        self._answered()
        self.is_there = True
        for user in self.users:
            user.systemd_came()

    def _expect(self, otherwise: str) -> None:
        """An answer."""
        self._answered()
        self._patience = self._loop.call_later(ABSENCE_TIME, lambda: self._close(otherwise))

    def _answered(self) -> None:
        if self._patience is not None:
            self._patience.cancel()
            self._patience = None

    def _ping(self, bus: Bus) -> None:
        if bus is self._bus:
            late = self._loop.call_later(ABSENCE_TIME, lambda: bus.close("the bus does not answer"))
            bus.ask_bus("GetId", lambda reply: late.cancel())
            self._loop.call_later(PING_PERIOD, lambda: self._ping(bus))

    def _close(self, why: str) -> None:
        if self._bus is not None:
            self._bus.close(why)

    def _lost(self, why: str) -> None:
        self._answered()
        self._bus, self.is_there, self.lost_because = None, False, why
        self._loop.call_later(CONNECT_AGAIN, self._connect)
        for user in self.users:
            user.systemd_lost(why)

    def _hear(self, signal: Signal) -> None:
        if signal.member != "NameOwnerChanged":
            for user in self.users:
                user.systemd_says(signal)
        elif signal.body[2]:
            self._subscribe()
        else:
            self.is_there = False
            self._expect("systemd has gone")

    # What can be asked.

    def call(self, member: str, done: Callable[[Reply], object], *body: str) -> None:
        """Of the manager."""
        self._ask((NAME, PATH, MANAGER), member, done, *body)

    def get(self, path: str, interface: str, member: str, done: Callable[[Any], object]) -> None:
        """A property, None if there is none."""

        def got(reply: Reply) -> None:
            value = None
            if not reply.error:
                with suppress(LookupError):
                    value = reply.body[0][1]
            done(value)

        self._ask((NAME, path, PROPERTIES), "Get", got, interface, member)

    def _ask(
        self, where: tuple[str, str, str], member: str, done: Callable[[Reply], object], *body: str
    ) -> None:
        if self._bus is not None:
            self._bus.call(where, member, "s" * len(body), body, done)

    def explain(self, unit: str, path: str, done: Callable[[str], object]) -> None:
        """Why a unit does not run, in systemd's words."""
        if unit.endswith(".service"):
            self.get(path, SERVICE, "Result", lambda result: done(str(result or "")))
        else:
            done("")
