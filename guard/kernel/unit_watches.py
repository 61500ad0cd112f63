"""Watch systemd units and report when they stop.

A unit with a pending job, as during `systemctl restart`, does not count as stopped.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from aisexec_guard.core.unit_names import full_name
from aisexec_guard.kernel.bus import Reply, Signal
from aisexec_guard.kernel.systemd import UNIT, Systemd
from aisexec_guard.protocol import UNKNOWN_STATUS, Ended, Report, Unwatch, Watched, WatchUnit

ACTIVE_STATES: Final = ("active", "reloading", "refreshing")
"""The unit states that `systemctl is-active` counts as running."""
STOPPING: Final = "deactivating"


@dataclass(slots=True, eq=False)
class UnitWatch:
    """The last known state of a watched unit."""

    number: int
    unit: str
    path: str = ""
    """The unit's D-Bus object path."""
    state: str = ""
    job: int = 0
    is_confirmed: bool = False
    """True once Watched has been sent to the executive."""


class UnitWatches:
    """The watched units, keyed by request number."""

    def __init__(self, systemd: Systemd, send: Callable[[Report], object]) -> None:
        self._systemd = systemd
        self._send = send
        self._watched: dict[int, UnitWatch] = {}
        systemd.listeners.append(self)

    def add(self, request: WatchUnit) -> None:
        watch = self._watched[request.number] = UnitWatch(request.number, full_name(request.unit))
        if self._systemd.is_available:
            self._query(watch)
        self._systemd.ensure_connected()

    def remove(self, request: Unwatch) -> None:
        self._watched.pop(request.number, None)

    def _is_watched(self, watch: UnitWatch) -> bool:
        return self._watched.get(watch.number) is watch

    def _query(self, watch: UnitWatch) -> None:
        """Query a unit's state. LoadUnit resolves an alias to the object path that signals use."""

        def loaded(reply: Reply) -> None:
            if not reply.error:
                watch.path = reply.body[0]
                self._systemd.get(watch.path, UNIT, "Job", lambda job: self._update(watch, job=job))
                self._systemd.get(watch.path, UNIT, "ActiveState", lambda new: self._update(watch, state=new))

        self._systemd.call("LoadUnit", loaded, watch.unit)

    def _update(self, watch: UnitWatch, *, state: Any = None, job: Any = None) -> None:
        if job is not None:
            watch.job = job[0]
        if state is not None:
            watch.state = state
        if not self._is_watched(watch) or not watch.state:
            return
        if not watch.is_confirmed:
            watch.is_confirmed = True
            self._send(Watched(watch.number, ""))
        if watch.state not in (*ACTIVE_STATES, STOPPING) and not watch.job:
            del self._watched[watch.number]
            self._systemd.get_result(watch.unit, watch.path, lambda result: self._report_stop(watch, result))

    def _report_stop(self, watch: UnitWatch, result: str) -> None:
        why = f": {result}" if result not in ("", "success") else ""
        self._send(Ended(watch.number, UNKNOWN_STATUS, f"has ended{why}"))

    # The systemd.Listener interface.

    def on_systemd_available(self) -> None:
        for watch in self._watched.values():
            self._query(watch)

    def on_systemd_lost(self, why: str) -> None:
        for watch in self._watched.values():
            watch.state, watch.is_confirmed = "", False
            self._send(Watched(watch.number, why))

    def on_systemd_signal(self, signal: Signal) -> None:
        if signal.member != "PropertiesChanged":
            return
        for watch in [watch for watch in self._watched.values() if watch.path == signal.path]:
            _, changed, invalidated = signal.body
            values = {name: value for name, (_, value) in changed.items()}
            if "ActiveState" in invalidated or "Job" in invalidated:
                self._query(watch)
            elif watch.state:  # otherwise the initial query is still in flight
                self._update(watch, state=values.get("ActiveState"), job=values.get("Job"))
