"""Reports the daemon's state to systemd with the sd_notify(3) protocol, and watches its unit's job."""

from __future__ import annotations

import os
import socket
from collections.abc import MutableMapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from subprocess import Popen

RUNTIME_UNITS: Final = Path("/run/systemd/system")

STOP_TIMEOUT: Final = 90.0
"""TimeoutStopSec in corosync.service."""


class Notifier:
    """Sends state notifications if the service manager has asked for them.

    Each method returns False if its message could not be sent. NOTIFY_SOCKET is removed from the environment,
    so that child processes cannot notify in the daemon's name.
    """

    def __init__(self, environment: MutableMapping[str, str] = os.environ) -> None:
        name = environment.pop("NOTIFY_SOCKET", "")
        # A leading @ stands for the NUL byte of an abstract socket name.
        self._address = "\0" + name[1:] if name.startswith("@") else name
        self._ready = False

    @property
    def wanted(self) -> bool:
        """True if a service manager expects notifications."""
        return self._address[:1] in ("/", "\0")

    def ready(self, status: str) -> bool:
        """Report that start-up has finished."""
        return self._send(f"READY=1\nSTATUS={_one_line(status)}\nMAINPID={os.getpid()}")

    def synchronised(self, status: str) -> bool:
        """Report that services have synchronised. The first call also reports that start-up has finished."""
        if self._ready:
            return self.status(status)
        self._ready = self.ready(status)
        return self._ready

    def status(self, text: str) -> bool:
        """Set the line that systemctl status shows."""
        return self._send(f"STATUS={_one_line(text)}")

    def starting(self, status: str, seconds: float) -> bool:
        """Report that start-up continues, and extend the start timeout by `seconds`."""
        return self._send(f"STATUS={_one_line(status)}\nEXTEND_TIMEOUT_USEC={round(1e6 * seconds)}")

    def extend_timeout(self, seconds: float) -> bool:
        """Keep systemd from killing the daemon for `seconds`, although its stop timeout passes."""
        return self._send(f"EXTEND_TIMEOUT_USEC={round(1e6 * seconds)}")

    def stopping(self, status: str) -> bool:
        """Report that the daemon is shutting down on purpose."""
        return self._send(f"STOPPING=1\nSTATUS={_one_line(status)}")

    def _send(self, message: str) -> bool:
        if not self.wanted:
            return True
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sender:
                # The ring must not wait for a service manager that is not reading.
                sender.setblocking(False)
                sender.sendto(message.encode(), self._address)
        except OSError:
            return False
        return True


class ExtendedStopTimeout:
    """Repeats the daemon's extended stop timeout in a runtime drop-in.

    A reload makes systemd forget EXTEND_TIMEOUT_USEC, and the guard reloads for each unit that it stops.
    """

    def __init__(self, directory: Path = RUNTIME_UNITS) -> None:
        unit = os.environ.get("AISEXEC_UNIT", "")
        self._path = directory / f"{unit}.d" / "zz-stopping.conf" if unit else None
        self.remove()  # a daemon that was killed has left it

    def set(self, seconds: float) -> None:
        """Allow the whole stop this time after a reload. The unit's own timeout needs no drop-in."""
        if self._path is None or seconds <= STOP_TIMEOUT:
            return
        draft = self._path.with_suffix(".new")
        with suppress(OSError):  # systemd cannot reload either if /run is full
            draft.parent.mkdir(exist_ok=True)
            draft.write_text(f"# Written by aisexec.\n[Service]\nTimeoutStopSec={seconds:.0f}\n")
            draft.chmod(0o644)
            draft.replace(self._path)

    def remove(self) -> None:
        if self._path is not None:
            with suppress(OSError):
                self._path.unlink()
                self._path.parent.rmdir()


class StopJobWatch:
    """Finds out whether a stop or a reboot has replaced the restart of the daemon's unit.

    systemd sends no further signal to a unit that is already stopping.
    """

    def __init__(self) -> None:
        self._unit = os.environ.get("AISEXEC_UNIT", "")
        self._query: Popen[bytes] | None = None

    def poll(self) -> bool:
        """Return True if the last query has found a stop job. Otherwise ask again, without waiting."""
        if self._query is not None:
            if self._query.poll() is None:
                return False
            jobs, _ = self._query.communicate()
            self._query = None
            if b"stop" in jobs.split():
                return True
        if self._unit:
            import subprocess  # imported late, because a start does not need it

            argv = "systemctl", "list-jobs", "--no-legend", self._unit
            with suppress(OSError):
                self._query = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        return False


def _one_line(text: str) -> str:
    return " ".join(text.split("\n"))
