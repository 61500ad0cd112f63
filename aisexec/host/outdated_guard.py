"""Refuses to start beside a guard of release 1.5.0 or earlier, which cannot upgrade itself.

The locks tell such a guard from a later one: every guard holds the flock of its lock file, but only the later
ones also hold a lock of fcntl(2) there. A connection would make the guard drop what the previous daemon has
handed over, which a reinstalled release needs. The packages apply the same test before an upgrade.
"""

from __future__ import annotations

import fcntl
import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from aisexec.exit_codes import ExitCode
from aisexec.host.daemon import DaemonError
from aisexec.host.guard_files import record_of
from aisexec.version import VERSION

_RANGE: Final = struct.Struct("hhqqi4x")
"""struct flock: type, whence, start, length, pid."""


def refuse_outdated_guard(state_dir: str) -> None:
    """Raise DaemonError if this node's guard is too old. The guard notices nothing."""
    with suppress(OSError), record_of(state_dir).with_suffix(".lock").open("rb") as lock:
        if _has_flock(lock) and not _has_range_lock(lock):
            raise DaemonError(
                f"The guard on this node is of release 1.5.0 or earlier, and aisexec {VERSION} cannot use it."
                " It keeps its services running until their lease expires. To keep them, reinstall the"
                f" previous release. Or run 'kill {_holder(lock)}', which stops them, and start again.",
                ExitCode.INIT_SERVICES,
            )


def _has_flock(lock: BinaryIO) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False


def _has_range_lock(lock: BinaryIO) -> bool:
    found = fcntl.fcntl(lock, fcntl.F_GETLK, _RANGE.pack(fcntl.F_WRLCK, 0, 0, 0, 0))
    return bool(_RANGE.unpack(found)[0] != fcntl.F_UNLCK)


def _holder(lock: BinaryIO) -> str:
    """Return the guard's process id, or a placeholder if /proc/locks does not name the file."""
    status = os.fstat(lock.fileno())
    place = f"{os.major(status.st_dev):02x}:{os.minor(status.st_dev):02x}:{status.st_ino}"
    with suppress(OSError):
        for line in Path("/proc/locks").read_text().splitlines():
            match line.split():
                case [_, "FLOCK", _, "WRITE", pid, file, *_] if file == place:
                    return pid
    return "PID-OF-aisexec-guard"
