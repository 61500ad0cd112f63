"""Read a configuration file without blocking."""

from __future__ import annotations

import errno
import os
import stat

from aisexec.config.limits import FILE_SIZE_MAX


def advice_for(error: OSError | ValueError, otherwise: str) -> str:
    """Return what to do about an error of `read_file`. `aisctl` writes files that only root may read."""
    return "run the command as root" if isinstance(error, PermissionError) and os.geteuid() else otherwise


def read_file(path: str) -> bytes:
    """Return up to FILE_SIZE_MAX + 1 bytes of a regular file. Raise OSError, or ValueError for a NUL in the
    path.

    Other file types are refused, because a FIFO or terminal would block this and every later reload.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY)
    with open(descriptor, "rb") as file:
        mode = os.fstat(descriptor).st_mode
        if stat.S_ISDIR(mode):
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), path)
        if not stat.S_ISREG(mode):
            raise OSError(errno.EINVAL, "Not a regular file", path)
        return file.read(FILE_SIZE_MAX + 1)
