"""Runtime drop-ins that keep systemd from stopping or restarting what the cluster controls.

At shutdown systemd stops a unit only after those that are ordered after it (systemd.unit(5)). So the daemon
is ordered after its services' units, their mounts and the storage services. The files are under /run and are
written once the daemon runs, so they never delay a boot.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Event, Exited
from aisexec_guard.core.processes import RELOAD_TIMEOUT
from aisexec_guard.kernel.loop import Loop, Timer

UNIT_VARIABLE: Final = "AISEXEC_UNIT"
"""The environment variable in which the daemon's unit file passes its name. Without it nothing is written."""

RUNTIME_UNITS: Final = Path("/run/systemd/system")

STORAGE: Final = (
    "blk-availability.service", "drbd.service", "iscsi.service", "iscsid.service", "lvm2-monitor.service",
    "multipathd.service", "open-iscsi.service", "rbdmap.service", "resource-agents-deps.target",
)  # fmt: skip
"""The units that take block devices away when they stop."""

RunTool = Callable[[Spawn, Callable[[Event], object]], object]


class DropIns:
    """Writes a unit's drop-in before the unit starts, and removes it before the unit stops.

    With the drop-in in place, a stop job at shutdown would wait for the daemon, which waits for the job.
    """

    def __init__(
        self,
        loop: Loop,
        run: RunTool,
        log: Callable[[str], object],
        on_reloaded: Callable[[], object],
        directory: Path = RUNTIME_UNITS,
    ) -> None:
        self._loop = loop
        self._run = run
        self._log = log
        self._on_reloaded = on_reloaded
        self._directory = directory
        self._daemon = os.environ.get(UNIT_VARIABLE, "")
        self._name = f"zz-{self._daemon}.conf"
        """The file name. It sorts after override.conf, because the last `Restart=` counts."""
        self._units: dict[str, str] = {}
        """The unit of each component that has a drop-in."""
        self._is_stale = False
        """True if files have changed since the last reload began."""
        self._unread: dict[str, None] = {}
        """The components whose drop-in has changed since the last reload began."""
        self._being_read: dict[str, None] = {}
        self._reloading: Timer | None = None
        self._reloads = 0
        self._has_failed = False

    @property
    def is_pending(self) -> bool:
        """True until systemd has read the present files. `on_reloaded` is called after each reload."""
        return self._reloading is not None

    def is_pending_for(self, component: str) -> bool:
        """Return True until systemd has read a component's change. Later ones of others do not delay it."""
        return self.is_pending and (component in self._unread or component in self._being_read)

    def set(self, component: str, unit: str) -> None:
        """Give a component's unit its drop-in, or remove the drop-in if `unit` is empty."""
        if not self._daemon or self._units.get(component, "") == unit:
            return
        self._unread[component] = None
        if (before := self._units.pop(component, None)) is not None:
            self._delete(self._path(before))
        if unit:
            self._units[component] = unit
            no_restart = "[Service]\nRestart=no\n" if unit.endswith(".service") else ""
            self._write(unit, f"[Unit]\nBefore={self._daemon}\n{no_restart}")
        self._reload_soon()

    def snapshot(self) -> dict[str, Any]:
        return {"units": self._units, "is_stale": self.is_pending}

    def resume(self, snapshot: dict[str, Any]) -> None:
        self._units, self._is_stale = snapshot["units"], snapshot["is_stale"]
        self._unread = dict.fromkeys(self._units if self._is_stale else ())
        self._reload_soon()

    def reset(self) -> None:
        """Remove the drop-ins of all components, including an earlier guard's, and write the daemon's."""
        if not self._daemon:
            return
        self._units.clear()
        for path in self._directory.glob(f"*.d/{self._name}"):
            if path != self._path(self._daemon):
                self._delete(path)
        if not self._path(self._daemon).exists():
            self._write(self._daemon, f"[Unit]\nAfter={' '.join(STORAGE)}\n")
        self._reload_soon()

    def _path(self, unit: str) -> Path:
        return self._directory / f"{unit}.d" / self._name

    def _write(self, unit: str, text: str) -> None:
        path = self._path(unit)
        try:
            path.parent.mkdir(exist_ok=True)
            path.write_text(f"# Written by aisexec-guard, see aisexec(8).\n{text}")
            path.chmod(0o644)  # systemd warns of a file that is not world-readable
        except OSError as error:
            self._report(f"Cannot write {path}: {error.strerror}")
        else:
            self._is_stale = True

    def _delete(self, path: Path) -> None:
        with suppress(OSError):
            path.unlink()
            self._is_stale = True
            path.parent.rmdir()

    def _reload_soon(self) -> None:
        """Reload once for all the changes of this turn of the loop."""
        if self._is_stale and self._reloading is None:
            self._reloading = self._loop.call_later(0.0, self._reload)

    def _reload(self) -> None:
        self._is_stale, self._reloads = False, self._reloads + 1
        self._being_read, self._unread = self._unread, {}
        number = -self._reloads  # the core's resources have positive numbers
        self._reloading = self._loop.call_later(
            RELOAD_TIMEOUT, partial(self._on_event, Exited(number, 1, "it timed out"))
        )
        self._run(Spawn(number, "", ("systemctl", "daemon-reload"), {"LC_ALL": "C"}), self._on_event)

    def _on_event(self, event: Event) -> None:
        if not isinstance(event, Exited) or event.resource != -self._reloads or self._reloading is None:
            return
        self._reloading.cancel()
        self._reloading, self._reloads = None, self._reloads + 1
        if event.status:
            self._report(f"systemctl daemon-reload failed: {event.output}")
            self._unread = {}  # no command waits for a second failure
        else:
            self._has_failed = False
        self._being_read = {}
        self._reload_soon()
        self._on_reloaded()

    def _report(self, problem: str) -> None:
        if not self._has_failed:
            self._log(f"{problem}. systemd may restart services, or stop them in the wrong order at shutdown")
        self._has_failed = True
