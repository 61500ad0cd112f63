"""Ensures one executive per node by locking a file in the state directory for the life of the process."""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec.exit_codes import ExitCode, FatalError
from aisexec.host.state import DISK_FULL

LOCK_FILE: Final = "aisexec.lock"


class LockError(FatalError):
    """A lock is held by another process or cannot be created. `text` says by which process, or why."""


class NodeLock:
    """The node's lock file, which contains this process's id. Acquire it after the last fork.

    The file is not removed on release, because two processes could then lock two files of the same name.
    """

    def __init__(self, state_dir: str) -> None:
        self.path = os.path.join(state_dir, LOCK_FILE)
        self._fd = self._directory = -1

    def acquire(self) -> None:
        """Take the lock, or raise LockError. A full disk is no error."""
        try:
            self._lock_file()
            self._lock_directory()
        except BlockingIOError:
            holder = _holder(self._fd) if self._fd >= 0 else "another process"
            self._close()
            raise LockError(
                f"Another aisexec instance is already running: {holder} holds {self.path}. Stop it, or give"
                " this node a state directory of its own (system.state_dir).",
                ExitCode.ALREADY_RUNNING,
            ) from None
        except OSError as error:
            self._close()
            raise LockError(
                f"Cannot take the lock {self.path}: {error.strerror} ({error.errno}). The state directory"
                " must exist and be writable.",
                ExitCode.ACQUIRE_LOCK,
            ) from None
        with suppress(OSError):  # the process id serves only the error message above
            os.ftruncate(self._fd, 0)
            os.pwrite(self._fd, f"{os.getpid()}\n".encode(), 0)

    def _lock_file(self) -> None:
        try:
            self._fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o640)
        except OSError as error:
            if error.errno not in DISK_FULL:
                raise
        else:
            fcntl.flock(self._fd, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def _lock_directory(self) -> None:
        """Exclude a daemon that had no room to create the file."""
        try:
            self._directory = os.open(os.path.dirname(self.path), os.O_RDONLY | os.O_CLOEXEC)
            fcntl.flock(self._directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            if isinstance(error, BlockingIOError) or self._fd < 0:  # NFS cannot lock a directory
                raise

    def release(self) -> None:
        """Release the lock. Calling this twice is harmless."""
        with suppress(OSError):
            os.ftruncate(self._fd, 0)
        self._close()

    def _close(self) -> None:
        for fd in (self._directory, self._fd):
            if fd >= 0:
                os.close(fd)
        self._fd = self._directory = -1


def _holder(fd: int) -> str:
    text = os.pread(fd, 32, 0).decode("ascii", "replace").strip()
    if not text.isdigit():
        return "another process"  # it has not written its id yet
    try:
        arguments = Path(f"/proc/{text}/cmdline").read_bytes().rstrip(b"\0").split(b"\0")
    except OSError:
        return f"process {text}"
    return f"process {text} ({b' '.join(arguments).decode('utf-8', 'replace')})"
