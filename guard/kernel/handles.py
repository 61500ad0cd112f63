"""Refer to a process that is not a child, so that a later process with the same id is not mistaken for it."""

from __future__ import annotations

import errno
import os
import select
import time
from typing import Final

from aisexec_guard._linux import pidfd_open, pidfd_send_signal

EXIT_POLL_INTERVAL: Final = 0.1
"""Seconds between checks whether a process has exited, if the kernel cannot report that."""


def status_field(status: bytes, name: bytes) -> bytes:
    """Return the first word of a field of /proc/PID/status, in which the process's name is escaped.

    The guard's loop never reads /proc/PID/stat. That file waits for a lock that a process holds during
    exec(2), which can hang on NFS or FUSE.
    """
    return status.partition(b"\n%b:" % name)[2].split(None, 1)[0]


class ProcessHandle:
    """A pidfd, or the process's directory in /proc if the kernel has no pidfds, as before Linux 5.3."""

    def __init__(self, pid: int) -> None:
        """Raise OSError if there is no such process."""
        self.pid = pid
        self.is_pidfd = True
        """True if `fd` becomes readable when the process exits."""
        try:
            self.fd = pidfd_open(pid)
        except OSError as error:
            if error.errno not in (errno.ENOSYS, errno.EPERM):  # a seccomp filter may answer with EPERM
                raise
            self.is_pidfd = False
            try:
                self.fd = os.open(f"/proc/{pid}", os.O_RDONLY | os.O_DIRECTORY)
            except FileNotFoundError:
                raise ProcessLookupError(errno.ESRCH, os.strerror(errno.ESRCH)) from None

    def has_exited(self, timeout: float = 0.0) -> bool:
        """Return True if the process has exited, or does so within `timeout` seconds."""
        if self.is_pidfd:
            end = select.poll()
            end.register(self.fd, select.POLLIN)
            return bool(end.poll(1000 * timeout))
        until = time.monotonic() + timeout
        while self._is_running():
            if time.monotonic() >= until:
                return False
            time.sleep(EXIT_POLL_INTERVAL)
        return True

    def send_signal(self, number: int) -> bool:
        """Send a signal to the process if it is still running. Return False if that is not permitted."""
        try:
            if self.is_pidfd:
                pidfd_send_signal(self.fd, number)
            elif self._is_running():
                os.kill(self.pid, number)
        except (ProcessLookupError, PermissionError) as error:
            return isinstance(error, ProcessLookupError)
        return True

    def close(self) -> None:
        os.close(self.fd)

    def _is_running(self) -> bool:
        try:
            with open(os.open("status", os.O_RDONLY, dir_fd=self.fd), "rb", 0) as file:
                status = file.read()
        except (FileNotFoundError, ProcessLookupError):
            return False
        state, threads = status_field(status, b"State"), int(status_field(status, b"Threads"))
        return state not in b"ZX" or threads > 1  # the main thread may end before the others
