"""Runtime drop-ins that keep systemd from stopping or restarting what the cluster controls.

At shutdown systemd stops a unit only after those that are ordered after it (systemd.unit(5)). So the daemon
is ordered after its services' units, their mounts and the storage services. The files are under /run and are
written once the daemon runs, so they never delay a boot.
"""

from __future__ import annotations

import os
import string
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec_guard.loop import Loop, Timer
from aisexec_guard.protocol import Mount, Request, Run, Stop, Unmount
from aisexec_guard.unit_jobs import parse_command

UNIT_VARIABLE: Final = "AISEXEC_UNIT"
"""The environment variable in which the daemon's unit file passes its name. Without it nothing is written."""

RUNTIME_UNITS: Final = Path("/run/systemd/system")

STORAGE: Final = (
    "blk-availability.service", "drbd.service", "iscsi.service", "iscsid.service", "lvm2-monitor.service",
    "multipathd.service", "open-iscsi.service", "rbdmap.service", "resource-agents-deps.target",
)  # fmt: skip
"""The units that take block devices away when they stop."""

RELOAD_TIMEOUT: Final = 5.0
"""The seconds for which a request waits for systemd to read the drop-ins."""

_PLAIN: Final = frozenset(f"{string.ascii_letters}{string.digits}:_.".encode())

RunTool = Callable[[Sequence[str], Callable[[int, str], object]], object]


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
        self._reloading: Timer | None = None
        self._has_failed = False

    def prepare(self, requests: Sequence[Request]) -> bool:
        """Update the drop-ins for the next requests. Return False if the first must wait for `on_reloaded`.

        Only requests about systemd units wait. One reload serves all of them that are queued.
        """
        if not self._daemon:
            return True
        first = requests[0]
        if isinstance(first, Mount):
            self._add(first.component, mount_unit(first.directory))
            self._reload()
        elif isinstance(first, Unmount):  # umount(8) does not wait for a job
            self._remove(first.component)
            self._reload()
        elif self._apply(first):
            if self._is_stale:
                for request in _first_of_each_component(requests):
                    self._apply(request)
            self._reload()
            return self._reloading is None
        return True

    def _apply(self, request: Request) -> bool:
        """Update the drop-in for a request. Return True if the request starts or stops a unit."""
        if isinstance(request, Stop):
            self._remove(request.component)
            return self._is_stale or self._reloading is not None
        if not isinstance(request, Run) or (command := parse_command(request)) is None:
            return False
        if command.verb == "start":
            self._add(request.component, command.unit)
        elif command.verb == "stop":
            self._remove(request.component)
        return command.verb != "is-active"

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
        self._reload()

    def _path(self, unit: str) -> Path:
        return self._directory / f"{unit}.d" / self._name

    def _add(self, component: str, unit: str) -> None:
        if self._units.get(component) != unit:
            self._remove(component)
            self._units[component] = unit
            no_restart = "[Service]\nRestart=no\n" if unit.endswith(".service") else ""
            self._write(unit, f"[Unit]\nBefore={self._daemon}\n{no_restart}")

    def _remove(self, component: str) -> None:
        if (unit := self._units.pop(component, None)) is not None:
            self._delete(self._path(unit))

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

    def _reload(self) -> None:
        if not self._is_stale or self._reloading is not None:
            return

        def done(status: int, output: str) -> None:
            if self._reloading is not timer:
                return
            timer.cancel()
            self._reloading = None
            if status:
                self._report(f"systemctl daemon-reload failed: {output.strip()}")
            else:
                self._has_failed = False
            self._reload()
            self._on_reloaded()

        self._is_stale = False
        self._reloading = timer = self._loop.call_later(RELOAD_TIMEOUT, lambda: done(1, "it timed out"))
        self._run(("systemctl", "daemon-reload"), done)

    def _report(self, problem: str) -> None:
        if not self._has_failed:
            self._log(f"{problem}. systemd may restart services, or stop them in the wrong order at shutdown")
        self._has_failed = True


def _first_of_each_component(requests: Iterable[Request]) -> Iterable[Request]:
    first: dict[str, Request] = {}
    for request in requests:
        if isinstance(request, Run | Stop):
            first.setdefault(request.component, request)
    return first.values()


def mount_unit(directory: str) -> str:
    """Return the name of the unit that systemd gives a mount point, as `systemd-escape --path` does."""
    path = os.fsencode(os.path.realpath(directory)).strip(b"/")
    name = "".join(
        "-" if byte == ord("/") else chr(byte) if byte in _PLAIN else f"\\x{byte:02x}" for byte in path
    )
    return ("\\x2e" + name[1:] if name.startswith(".") else name or "-") + ".mount"
