"""Runtime drop-ins that keep systemd from stopping or restarting what the cluster controls.

At shutdown systemd stops a unit only after those that are ordered after it (systemd.unit(5)). So the daemon
is ordered after its services' units, login sessions and mounts, and after the host's units that their stops
need. The files are under /run and are written once the daemon runs, so they never delay a boot.

An order also delays a start, and a daemon that restarts together with a slow unit would lose its lease. So
the order leads through TARGET, which has a job at shutdown, but none in a restart.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from aisexec_guard.core.containers import ENGINE_UNITS
from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Event, Exited
from aisexec_guard.core.host_needs import LIBVIRT_UNITS, NEEDS_ENGINE, NEEDS_LIBVIRT
from aisexec_guard.core.processes import RELOAD_TIMEOUT
from aisexec_guard.core.unit_members import parse_properties
from aisexec_guard.kernel.loop import Loop, Timer

UNIT_VARIABLE: Final = "AISEXEC_UNIT"
"""The environment variable in which the daemon's unit file passes its name. Without it nothing is written."""

RUNTIME_UNITS: Final = Path("/run/systemd/system")

TARGET: Final = "corosync-services.target"
SHOW_TARGET: Final = ("systemctl", "show", "--property=Id,ActiveState,Before", TARGET)
RELOAD: Final = ("systemctl", "daemon-reload")
RETRY_DELAY: Final = 30.0
"""Seconds before systemd is asked about TARGET again if it has not answered, as during a busy boot."""

_VOLUMES: Final = (
    "blk-availability.service", "drbd.service", "iscsi.service", "iscsid.service", "lvm2-monitor.service",
    "multipathd.service", "open-iscsi.service", "rbdmap.service",
)  # fmt: skip
STORAGE: Final = (
    *_VOLUMES, "drbd-configured.target", "drbd-graceful-disconnect.service", "drbd-graceful-down.service",
)  # fmt: skip
"""The units that take block devices away when they stop."""

SYSTEM_LOGS: Final = ("rsyslog.service", "syslog-ng.service")
"""They record how the services have stopped."""

AGENTS_TARGET: Final = "resource-agents-deps.target"
"""OCF agents order this target after the units that they need."""

GATEWAY: Final = "aisexec-gateway.service"
"""Services need it until they have stopped. Its unit file orders it only for a daemon that has TARGET."""

HOST_UNITS: Final = (*STORAGE, *sorted(ENGINE_UNITS), *LIBVIRT_UNITS, *SYSTEM_LOGS, AGENTS_TARGET, GATEWAY)
"""The units that outlive the daemon at shutdown, unless they are left out. The order starts none of them."""

WITHOUT_TARGET: Final = (*_VOLUMES, AGENTS_TARGET, GATEWAY)
"""The only ones that are ordered before the daemon itself, whose start then waits for them."""

_PODMAN_SCOPES: Final = "libpod-.scope"
HOST_FAMILIES: Final = ("drbd@.service", _PODMAN_SCOPES)
"""Further such units, by the template or prefix whose drop-ins they share (systemd.unit(5)).

podman puts each container and its monitor in a scope, to which a shutdown would send SIGTERM at once.
"""

ON_DEMAND: Final = {NEEDS_ENGINE: (*ENGINE_UNITS, _PODMAN_SCOPES), NEEDS_LIBVIRT: LIBVIRT_UNITS}
"""The entries of both lists that are ordered only once a step has needed them."""
_NEW_NEED: Final = ""
"""Stands among the components for a need whose order systemd has not read."""

SESSION: Final = """\
[Unit]
Description=Shutdown order of %i.scope
BindsTo=%i.scope
After=%i.scope
IgnoreOnIsolate=yes
"""
"""The template of the targets that order login sessions."""

RunTool = Callable[[Spawn, Callable[[Event], object]], object]


def host_unit(unit: str) -> str:
    """Return the entry of HOST_UNITS or HOST_FAMILIES that covers a unit, or ""."""
    for family in HOST_FAMILIES:
        prefix, suffix = os.path.splitext(family)
        if unit.startswith(prefix) and unit.endswith(suffix):
            return family
    return unit if unit in HOST_UNITS else ""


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
        self._session_prefix = f"{self._daemon.removesuffix('.service').replace('@', '-')}-session@"
        self._units: dict[str, str] = {}
        """The unit of each component that has a drop-in."""
        self._start_timeouts: dict[str, float] = {}
        """The seconds that replace the start timeout of each unit that has extended it."""
        self._later_unit = self._daemon
        """The unit before which all others are ordered: TARGET, or a daemon that does not come after it."""
        self._has_asked = False
        """False while `_later_unit` is only a guess. The host's units then keep their present order."""
        self._left_out: set[str] = set()
        """The host's units that are not ordered. A step's unit stays here until the next search."""
        self._needs: set[str] = set()
        """The keys of ON_DEMAND that steps have needed. None is dropped, so each costs only one reload."""
        self._must_ask = False
        """True if systemd is to be asked about TARGET before the next reload."""
        self._retry: Timer | None = None
        self._is_stale = False
        """True if files have changed since the last reload began."""
        self._unread: dict[str, None] = {}
        """The components whose drop-in has changed since the last reload began."""
        self._being_read: dict[str, None] = {}
        self._timer: Timer | None = None
        """It starts the next command, or ends the wait for the running one. Only one runs at a time."""
        self._commands = 0
        self._has_failed = False

    @property
    def daemon(self) -> str:
        """The daemon's unit, or "" if that is unknown, so that nothing is written."""
        return self._daemon

    @property
    def is_pending(self) -> bool:
        """True until systemd has read the present files. `on_reloaded` is called after each reload."""
        return self._timer is not None

    @property
    def unneeded(self) -> frozenset[str]:
        """The host's units that no step has needed."""
        return frozenset(unit for need in ON_DEMAND.keys() - self._needs for unit in ON_DEMAND[need])

    def is_pending_for(self, component: str) -> bool:
        """Return True until systemd has read a component's change. Later ones of others do not delay it."""
        return self.is_pending and (component in self._unread or component in self._being_read)

    def set(self, component: str, unit: str) -> None:
        """Give a component's unit its drop-in, or remove the drop-in if `unit` is empty."""
        if not self._daemon or self._units.get(component, "") == unit:
            return
        self._unread[component] = None
        if (before := self._units.pop(component, None)) is not None:
            self._start_timeouts.pop(before, None)
            self._delete(self._path(before))
        if unit:
            self._units[component] = unit
            self._order_unit(unit)
        if stepped := [name for name in (before, unit) if name and host_unit(name)]:
            self.leave_out([*self._left_out, *stepped])
        self._reload_soon()

    def keep(self, component: str, needs: Iterable[str]) -> None:
        """Order the host's units that a component needs, from now until the guard exits."""
        if self._daemon and (new := {*needs} - self._needs):
            self._needs |= new
            self._unread[_NEW_NEED] = None
            self.leave_out(self._left_out)
        for components in (self._unread, self._being_read):
            if _NEW_NEED in components:
                components[component] = None

    def leave_out(self, units: Iterable[str]) -> None:
        """Order the host's units except these, the unneeded ones, and those that steps control."""
        self._left_out = set(filter(None, map(host_unit, units)))
        if self._has_asked:
            self._order_host_units()
            self._reload_soon()

    def set_start_timeout(self, component: str, seconds: float) -> None:
        """Replace the start timeout of a component's unit, or restore it if `seconds` is 0.

        The new timeout causes no reload. Until another does, systemd still ends a unit that stops extending.
        """
        unit = self._units.get(component)
        if unit is None or self._start_timeouts.get(unit, 0.0) == seconds:
            return
        was_stale = self._is_stale
        self._start_timeouts.pop(unit, None)
        if seconds:
            self._start_timeouts[unit] = seconds
        self._order_unit(unit)
        self._is_stale = was_stale or not seconds
        self._reload_soon()

    def session_target(self, scope: str) -> str:
        """Return the unit that orders a login session while it is active. `refresh` writes its template."""
        return f"{self._session_prefix}{scope.removesuffix('.scope')}.target"

    def refresh(self) -> None:
        """Adapt all drop-ins to the daemon's unit, which an upgrade or a downgrade may have replaced."""
        self._must_ask = bool(self._daemon)
        self._reload_soon()

    def snapshot(self) -> dict[str, Any]:
        host = {"left_out": sorted(self._left_out), "needs": sorted(self._needs)}
        return {"units": self._units, "is_stale": self.is_pending, **host}

    def resume(self, snapshot: dict[str, Any]) -> None:
        self._units, self._is_stale = snapshot["units"], snapshot["is_stale"]
        self._left_out = set(snapshot.get("left_out", ()))  # 2.1.0 leaves none out
        self._needs = set(snapshot.get("needs", ()))  # after 2.1.0, the resources report theirs
        self._unread = dict.fromkeys(self._units if self._is_stale else ())
        self.refresh()

    def reset(self) -> None:
        """Remove the drop-ins of all components, including an earlier guard's."""
        if not self._daemon:
            return
        self._units.clear()
        self._start_timeouts.clear()
        kept = [self._path(unit) for unit in (self._daemon, TARGET, *HOST_FAMILIES)]
        for path in self._directory.glob(f"*.d/{self._name}"):
            if path not in kept:
                self._delete(path)
        self._reload_soon()

    def _order_host_units(self) -> None:
        left_out = {*self._left_out, *self.unneeded, *map(host_unit, self._units.values())}
        if self._later_unit != TARGET:
            left_out |= {*HOST_UNITS, *HOST_FAMILIES} - {*WITHOUT_TARGET}
        earlier = " ".join(unit for unit in HOST_UNITS if unit not in left_out)
        self._write(self._path(self._later_unit), f"[Unit]\nAfter={earlier}\n")
        for family in HOST_FAMILIES:
            if family in left_out:
                self._delete(self._path(family))
            else:
                self._write(self._path(family), f"[Unit]\nBefore={self._later_unit}\n")

    def _order_unit(self, unit: str) -> None:
        no_restart = "[Service]\nRestart=no\n" if unit.endswith(".service") else ""
        seconds = self._start_timeouts.get(unit)
        timeout = f"TimeoutStartSec={seconds:.0f}\n" if seconds else ""
        self._write(self._path(unit), f"[Unit]\nBefore={self._later_unit}\n{no_restart}{timeout}")

    def _path(self, unit: str) -> Path:
        return self._directory / f"{unit}.d" / self._name

    def _write(self, path: Path, text: str) -> None:
        content = f"# Written by aisexec-guard, see aisexec(8).\n{text}".encode()
        with suppress(OSError):
            if path.read_bytes() == content:  # a restart of the daemon needs no reload
                return
        try:
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(content)
            path.chmod(0o644)  # systemd warns of a file that is not world-readable
        except OSError as error:
            self._report(f"Cannot write {path}: {error.strerror}")
        else:
            self._is_stale = True

    def _delete(self, path: Path) -> None:
        self._is_stale |= _remove(path)

    def _reload_soon(self) -> None:
        """Reload once for all the changes of this turn of the loop."""
        if (self._is_stale or self._must_ask) and self._timer is None:
            self._timer = self._loop.call_later(0.0, self._run_next)

    def _run_next(self) -> None:
        if self._must_ask:
            self._must_ask = False
            self._run_command(SHOW_TARGET, self._on_target_shown)
        else:
            self._is_stale = False
            self._being_read, self._unread = self._unread, {}
            self._run_command(RELOAD, self._on_reload_ended)

    def _run_command(self, argv: tuple[str, ...], on_exit: Callable[[Exited], None]) -> None:
        self._commands += 1
        number = -self._commands  # the core's resources have positive numbers
        on_event = partial(self._on_event, on_exit)
        timed_out = Exited(number, 1, "it timed out")
        self._timer = self._loop.call_later(RELOAD_TIMEOUT, partial(on_event, timed_out))
        self._run(Spawn(number, "", argv, {"LC_ALL": "C"}), on_event)

    def _on_event(self, on_exit: Callable[[Exited], None], event: Event) -> None:
        if not isinstance(event, Exited) or event.resource != -self._commands or self._timer is None:
            return
        self._timer.cancel()
        self._timer = None
        self._commands += 1  # a command that has timed out may still exit
        on_exit(event)
        self._reload_soon()
        self._on_reloaded()

    def _on_target_shown(self, event: Exited) -> None:
        """Rewrite the drop-ins. If systemd has not answered, an earlier answer holds."""
        if self._retry is not None:
            self._retry.cancel()
        self._retry = self._loop.call_later(RETRY_DELAY, self.refresh) if event.status else None
        if event.status:
            # The file also keeps the answer that an earlier guard has got.
            has_target = self._path(TARGET).exists()
        else:
            has_target = any(
                shown.get("ActiveState") == "active" and self._daemon in shown.get("Before", "").split()
                for shown in parse_properties(event.output)
            )
        self._later_unit = TARGET if has_target else self._daemon
        self._has_asked = True
        self._order_host_units()
        self._write(self._directory / self.session_target(""), f"{SESSION}Before={self._later_unit}\n")
        self._delete(self._path(self._daemon if has_target else TARGET))
        for unit in self._units.values():
            self._order_unit(unit)

    def _on_reload_ended(self, event: Exited) -> None:
        if event.status:
            self._report(f"systemctl daemon-reload failed: {event.output}")
            self._unread = {}  # no command waits for a second failure
        else:
            self._has_failed = False
        self._being_read = {}

    def _report(self, problem: str) -> None:
        if not self._has_failed:
            self._log(f"{problem}. systemd may restart services, or stop them in the wrong order at shutdown")
        self._has_failed = True


def _remove(path: Path) -> bool:
    """Remove a drop-in, and its directory if that is empty. Return False if there was no such file."""
    try:
        path.unlink()
    except OSError:
        return False
    with suppress(OSError):
        path.parent.rmdir()
    return True
