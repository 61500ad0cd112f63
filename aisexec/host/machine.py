"""Gives services access to this machine: /proc, clocks, stored files, the watchdog device and reboot."""

from __future__ import annotations

import array
import ctypes
import fcntl
import os
import struct
import sys
import threading
import time
from collections.abc import Callable, Collection, Container, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from aisexec.config.types.expiry import Expiry
from aisexec.config.types.options import ExecutiveOptions
from aisexec.host.certificate_reader import CertificateReader
from aisexec.host.edit_reader import EditReader
from aisexec.host.stored_files import StoredFiles
from aisexec.journal.steps import EMPTY, Files
from aisexec.services.base.machine import DiskProbe, Memory, MountEntry, Pace, Watchdog, Writes
from aisexec.services.base.programs import NoPrograms, Programs
from aisexec.totem.types import LOG_ERR, LOG_INFO
from aisexec_guard._linux import (
    RB_AUTOBOOT,
    RB_POWER_OFF,
    WDIOC_GETSUPPORT,
    WDIOC_GETTIMEOUT,
    WDIOC_KEEPALIVE,
    WDIOC_SETOPTIONS,
    WDIOC_SETTIMEOUT,
    WDIOF_SETTIMEOUT,
    WDIOS_ENABLECARD,
)
from aisexec_guard.launch import AGENTS_COMMANDS, launch
from aisexec_ipc.clocks import monotonic_offset

if TYPE_CHECKING:
    from aisexec.config.types.cluster import Component

MAGIC_CLOSE: Final = b"V"
"""The character that must be written before closing the watchdog, which would otherwise reset the machine."""

_INFO = struct.Struct("=II32s")
"""struct watchdog_info: options, firmware version, identity."""

Ioctl = Callable[[int, int, Any], Any]


class WatchdogDevice:
    """An open watchdog device.

    A thread sends the keepalives, because some devices (IPMI) take seconds, in which the token would be lost.
    It sends one only on request, so a hung event loop still triggers the watchdog.
    """

    def __init__(self, path: str, ioctl: Ioctl = fcntl.ioctl) -> None:
        """Open and start the watchdog. May raise OSError."""
        self._ioctl = ioctl
        self._fd = os.open(path, os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC)
        self._wanted = threading.Event()
        self._closing = False
        self.keep_alive_failures = 0
        self.may_disarm: Callable[[], bool] = lambda: True
        info = bytearray(_INFO.size)
        with suppress(OSError):  # not every driver supports every ioctl
            ioctl(self._fd, WDIOC_GETSUPPORT, info)
        self._options, _, identity = _INFO.unpack(info)
        self.identity = identity.split(b"\0")[0].decode("utf-8", "replace") or "unknown watchdog"
        with suppress(OSError):
            ioctl(self._fd, WDIOC_SETOPTIONS, array.array("i", [WDIOS_ENABLECARD]))
        self._thread = threading.Thread(target=self._run, name="watchdog", daemon=True)
        self._thread.start()

    @property
    def timeout(self) -> int:
        """The watchdog's timeout in seconds, or 0 if the device does not report it."""
        number = array.array("i", [0])
        with suppress(OSError):
            self._ioctl(self._fd, WDIOC_GETTIMEOUT, number)
        return number[0]

    def set_timeout(self, seconds: int) -> bool:
        """Set the timeout. Return False if the device ends up with a different one."""
        if self._options & WDIOF_SETTIMEOUT:
            with suppress(OSError):
                self._ioctl(self._fd, WDIOC_SETTIMEOUT, array.array("i", [seconds]))
        return self.timeout == seconds

    def keep_alive(self) -> None:
        """Have the thread send a keepalive, without waiting for it."""
        self._wanted.set()

    def close(self) -> None:
        """Stop the watchdog and close it."""
        if self._fd < 0:
            return
        self._closing = True
        self._wanted.set()
        self._thread.join(5)
        try:
            os.write(self._fd, MAGIC_CLOSE)
        finally:
            os.close(self._fd)
            self._fd = -1

    def _run(self) -> None:
        while True:
            self._wanted.wait()
            if self._closing:
                return
            self._wanted.clear()
            try:
                self._ioctl(self._fd, WDIOC_KEEPALIVE, array.array("i", [0]))
            except OSError:
                self.keep_alive_failures += 1


class LocalMachine:
    """The daemon's implementation of aisexec.services.base.machine.Machine."""

    def __init__(self, proc: str = "/proc", files: StoredFiles | None = None) -> None:
        self._proc = proc
        self._certificates = CertificateReader()
        self._edits = EditReader()
        self._files = files or StoredFiles()
        self._watchdog: WatchdogDevice | None = None
        self.pace = Pace()
        self.clock_offset = monotonic_offset(proc)
        self.state_dir = ""
        self.owner = 0
        self.writers = [self._files.writer]
        """The writers of all files in the state directory except the journal."""
        self.programs: Programs = NoPrograms()
        self.read_journal: Callable[[], Files] = lambda: EMPTY
        self.agent_environment = {
            "PATH": f"{AGENTS_COMMANDS}:{os.environ.get('PATH', os.defpath)}",
            "HA_SBIN_DIR": str(AGENTS_COMMANDS),
            "AISEXEC_PYTHON": sys.executable,
        }
        self.inspector: tuple[str, ...] = tuple(launch("inspection", package="aisexec.config"))
        self.disk_inspector: tuple[str, ...] = tuple(launch("disk_inspection", package="aisexec.config"))
        self.container_sweeper: tuple[str, ...] = tuple(launch("stray_containers", package="aisexec.config"))
        self.is_restarting = self.has_new_disk = self.is_first_start = self.has_earlier_guard = False
        self.handed_over = ""
        self.other_keys: Container[str] = ()

    def load(self, name: str) -> bytes:
        """Return the content of a file in the state directory."""
        return self._files.load(name)

    def store(self, name: str, content: bytes) -> str:
        """Write a file in the state directory in the background, because a busy disk may take seconds."""
        self._files.store(name, content)
        return ""

    def is_synced(self, name: str) -> bool:
        """Return True if the last `store` of this file has reached the disk."""
        return self._files.is_synced(name)

    def writes(self) -> list[Writes]:
        """Return the progress of each of `writers`."""
        return [writer.writes() for writer in self.writers]

    def retry_writes(self) -> None:
        """Repeat the failed writes of `writers`."""
        for writer in self.writers:
            writer.retry()

    def probe_disk(self) -> None:
        """Start a test write to the state directory."""
        self._files.probe()

    def expiries(self, certificate: str, client_ca: str) -> Sequence[Expiry] | None:
        """Return when the gateway's certificates expire, as last read."""
        return self._certificates.expiries(certificate, client_ca)

    def edited_files(self, options: ExecutiveOptions) -> Sequence[str]:
        """Return the configuration files that differ from `options`, as last read."""
        return self._edits.edited_files(options)

    def disk_probe(self) -> DiskProbe | None:
        """Return the result of the last test write."""
        return self._files.last_probe

    def journal(self) -> Files:
        """Return the journal's files. May raise StateError."""
        return self.read_journal()

    def nanoseconds(self) -> int:
        """Return CLOCK_MONOTONIC in nanoseconds, the unit that corosync and libsam use."""
        return time.monotonic_ns()

    def wall_time(self, now: float) -> int:
        """Return CLOCK_REALTIME in nanoseconds."""
        return time.time_ns()

    def boot_time(self) -> int:
        """Return the boot time in nanoseconds since the epoch, allowing for time spent suspended."""
        return time.time_ns() - time.clock_gettime_ns(time.CLOCK_BOOTTIME)

    def name(self) -> str:
        """Return the host name from uname(2)."""
        return os.uname().nodename

    def memory(self) -> Memory | None:
        """Return total and free memory including swap. As in corosync, the page cache counts as free."""
        try:
            with open(f"{self._proc}/meminfo", encoding="ascii", errors="replace") as file:
                fields = dict(line.split(":", 1) for line in file if ":" in line)
            total, free = (
                sum(int(fields[key].split()[0]) * 1024 for key in keys)
                for keys in (("MemTotal", "SwapTotal"), ("MemFree", "Cached", "SwapFree"))
            )
        except (OSError, KeyError, ValueError, IndexError):
            return None
        return Memory(total, free)

    def load_15min(self) -> float | None:
        """Return the 15-minute load average, or None if /proc/loadavg cannot be read."""
        try:
            with open(f"{self._proc}/loadavg", encoding="ascii", errors="replace") as file:
                return float(file.read().split()[2])
        except (OSError, ValueError, IndexError):
            return None

    def mounts_of(self, steps: Sequence[Component]) -> Sequence[Sequence[MountEntry]]:
        """Return the mounts of each step's device. May raise OSError."""
        from aisexec.host import kernel_tables  # most nodes have no amf.conf

        return kernel_tables.mounts_of(steps, self._proc)

    def interfaces_with(self, addresses: Collection[str]) -> list[tuple[str, tuple[str, ...]]]:
        """Pair IP addresses with the names of their interfaces. May raise OSError."""
        from aisexec.host import kernel_tables  # most nodes have no amf.conf

        return kernel_tables.interfaces_with(addresses)

    def open_watchdog(self, path: str) -> Watchdog:
        """Open and start the watchdog device. May raise OSError."""
        self._watchdog = WatchdogDevice(path)
        return self._watchdog

    def close_watchdog(self, log: Callable[[int, str], object]) -> None:
        """Stop the watchdog. Call this only on a clean exit: after any other, the machine must be reset."""
        watchdog, self._watchdog = self._watchdog, None
        if watchdog is None:
            return
        if not watchdog.may_disarm():
            log(
                LOG_ERR, "Services may still be running, so the watchdog stays armed and will reset this node"
            )
            return
        log(LOG_INFO, "magically closing the watchdog.")
        try:
            watchdog.close()
        except OSError as error:
            text = f"The watchdog cannot be stopped and will reset this computer: {error.strerror}"
            log(LOG_ERR, f"{text}. Stop any other program that uses it, and start the daemon at once")

    def end(self, *, power_off: bool) -> None:
        """Reboot or power off the machine immediately with reboot(2). May raise OSError."""
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.reboot(RB_POWER_OFF if power_off else RB_AUTOBOOT) < 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
