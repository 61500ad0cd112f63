"""Writes and locks the pid file where scripts expect corosync's."""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from typing import Final

from aisexec.exit_codes import ExitCode
from aisexec.host.lock import LockError

PID_FILE: Final = "/run/corosync.pid"


class PidFile:
    """The pid file. Write it after the last fork, because its lock belongs to the process.

    If the operator gives a `path`, a failure to write it is an error. Otherwise corosync's path is used and
    failures are ignored, so that several executives can run on one machine.
    """

    def __init__(self, path: str | None = None) -> None:
        self._asked_for = path is not None
        self.path = os.path.abspath(path or PID_FILE)
        self._fd = -1

    def write(self) -> None:
        """Lock and write the file. Raise LockError on failure if the operator chose the path."""
        fd = -1
        try:
            fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NONBLOCK, 0o640)
            fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.ftruncate(fd, 0)
            os.write(fd, f"{os.getpid()}\n".encode())
        except OSError as error:
            if fd >= 0:
                os.close(fd)
            if self._asked_for:
                raise self._refused(error) from None
            return
        self._fd = fd

    def _refused(self, error: OSError) -> LockError:
        if isinstance(error, BlockingIOError | PermissionError) and os.path.exists(self.path):
            return LockError(
                f"Another instance is already running: it holds {self.path}. Stop it, or name another file"
                " with -l.",
                ExitCode.ALREADY_RUNNING,
            )
        return LockError(
            f"Cannot write the process id to {self.path}: {error.strerror} ({error.errno}). Name another"
            " file with -l.",
            ExitCode.ACQUIRE_LOCK,
        )

    def remove(self) -> None:
        """Remove the file if this process wrote it. Calling this twice is harmless."""
        if self._fd >= 0:
            with suppress(OSError):
                os.unlink(self.path)
            os.close(self._fd)
            self._fd = -1
