"""Ensures one executive per node by locking a file in the state directory for the life of the process."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path
from typing import Final

from aisexec.exit_codes import ExitCode, FatalError

LOCK_FILE: Final = "aisexec.lock"


class LockError(FatalError):
    """A lock is held by another process or cannot be created. `text` says by which process, or why."""


class NodeLock:
    """The node's lock file, which contains this process's id. Acquire it after the last fork.

    The file is not removed on release, because two processes could then lock two files of the same name.
    """

    def __init__(self, state_dir: str) -> None:
        self.path = os.path.join(state_dir, LOCK_FILE)
        self._fd = -1

    def acquire(self) -> None:
        """Take the lock, or raise LockError."""
        fd = -1
        try:
            fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o640)
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.ftruncate(fd, 0)
            os.pwrite(fd, f"{os.getpid()}\n".encode(), 0)
        except BlockingIOError:
            holder = _holder(fd)
            os.close(fd)
            raise LockError(
                f"Another aisexec instance is already running: {holder} holds {self.path}. Stop it, or give"
                " this node a state directory of its own (system.state_dir).",
                ExitCode.ALREADY_RUNNING,
            ) from None
        except OSError as error:
            if fd >= 0:
                os.close(fd)
            raise LockError(
                f"Cannot take the lock {self.path}: {error.strerror} ({error.errno}). The state directory"
                " must exist and be writable, and its disk must not be full.",
                ExitCode.ACQUIRE_LOCK,
            ) from None
        self._fd = fd

    def release(self) -> None:
        """Release the lock. Calling this twice is harmless."""
        if self._fd >= 0:
            os.ftruncate(self._fd, 0)
            os.close(self._fd)
            self._fd = -1


def _holder(fd: int) -> str:
    text = os.pread(fd, 32, 0).decode("ascii", "replace").strip()
    if not text.isdigit():
        return "another process"  # it has not written its id yet
    try:
        arguments = Path(f"/proc/{text}/cmdline").read_bytes().rstrip(b"\0").split(b"\0")
    except OSError:
        return f"process {text}"
    return f"process {text} ({b' '.join(arguments).decode('utf-8', 'replace')})"
