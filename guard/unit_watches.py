"""Units of systemd whose end somebody wants to know of.

One that somebody else restarts has not ended: systemd has a job for it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from aisexec_guard.bus import Reply, Signal
from aisexec_guard.protocol import UNKNOWN_STATUS, Ended, Report, Unwatch, Watched, WatchUnit
from aisexec_guard.systemd import UNIT, Systemd
from aisexec_guard.unit_names import full_name

WELL: Final = ("active", "reloading", "refreshing")
"""States in which it runs, as `systemctl is-active` has them."""
ENDING: Final = "deactivating"


@dataclass(slots=True, eq=False)
class UnitWatch:
    """One of them."""

    number: int
    unit: str
    path: str = ""
    """Its object on the bus."""
    state: str = ""
    job: int = 0
    is_known: bool = False
    """The executive was told that we look."""


class UnitWatches:
    """By the numbers of their requests."""

    def __init__(self, systemd: Systemd, send: Callable[[Report], object]) -> None:
        self._systemd = systemd
        self._send = send
        self._watched: dict[int, UnitWatch] = {}
        systemd.users.append(self)

    def add(self, request: WatchUnit) -> None:
        """From the executive."""
        one = self._watched[request.number] = UnitWatch(request.number, full_name(request.unit))
        if self._systemd.is_there:
            self._ask(one)
        self._systemd.want()

    def remove(self, request: Unwatch) -> None:
        """From the executive."""
        self._watched.pop(request.number, None)

    def clear(self) -> None:
        """All of them."""
        self._watched.clear()

    def _has(self, one: UnitWatch) -> bool:
        return self._watched.get(one.number) is one

    def _ask(self, one: UnitWatch) -> None:
        """An alias is told of by the unit's own name: its object says which that is."""

        def loaded(reply: Reply) -> None:
            if not reply.error:
                one.path = reply.body[0]
                self._systemd.get(one.path, UNIT, "Job", lambda job: self._learn(one, job=job))
                self._systemd.get(one.path, UNIT, "ActiveState", lambda state: self._learn(one, state=state))

        self._systemd.call("LoadUnit", loaded, one.unit)

    def _learn(self, one: UnitWatch, *, state: Any = None, job: Any = None) -> None:
        if job is not None:
            one.job = job[0]
        if state is not None:
            one.state = state
        if not self._has(one) or not one.state:
            return
        if not one.is_known:
            one.is_known = True
            self._send(Watched(one.number, ""))
        if one.state not in (*WELL, ENDING) and not one.job:
            del self._watched[one.number]
            self._systemd.explain(one.unit, one.path, lambda result: self._ended(one, result))

    def _ended(self, one: UnitWatch, result: str) -> None:
        why = f": {result}" if result not in ("", "success") else ""
        self._send(Ended(one.number, UNKNOWN_STATUS, f"has ended{why}"))

    # See guard.systemd.User.

    def systemd_came(self) -> None:
        for one in self._watched.values():
            self._ask(one)

    def systemd_lost(self, why: str) -> None:
        for one in self._watched.values():
            one.state, one.is_known = "", False
            self._send(Watched(one.number, why))

    def systemd_says(self, signal: Signal) -> None:
        if signal.member != "PropertiesChanged":
            return
        for one in [one for one in self._watched.values() if one.path == signal.path]:
            _, changed, unsaid = signal.body
            values = {name: value for name, (_, value) in changed.items()}
            if "ActiveState" in unsaid or "Job" in unsaid:
                self._ask(one)
            elif one.state:  # else the answer is on its way
                self._learn(one, state=values.get("ActiveState"), job=values.get("Job"))
