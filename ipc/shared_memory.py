"""Creates, opens and removes the daemon's shared-memory files.  Client code does not import this module.

Files directly in /dev/shm (zero-copy buffers, the flight recorder) are POSIX shared-memory objects and go
through posix_ipc.  shm_open() rejects a name with a directory, so open(2) serves the rest: the ring files,
which libqb clients expect in one directory per connection, and libcpg's fallback buffers in /run.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager

import posix_ipc

SHM_DIRECTORY = "/dev/shm"


def _object_name(path: str) -> str | None:
    """Return the POSIX shared-memory name of `path`, or None if posix_ipc cannot address the file."""
    directory, name = os.path.split(path)
    # A client chooses the name of a zero-copy buffer, and posix_ipc cannot encode arbitrary bytes.
    return f"/{name}" if directory == SHM_DIRECTORY and name.isascii() else None


@contextmanager
def _as_os_error(path: str, existential: int) -> Iterator[None]:
    """Convert posix_ipc's exceptions to OSError.  `existential` is the errno that ExistentialError means."""
    try:
        yield
    except posix_ipc.ExistentialError:
        raise OSError(existential, os.strerror(existential), path) from None
    except posix_ipc.PermissionsError:
        raise OSError(errno.EACCES, os.strerror(errno.EACCES), path) from None
    except ValueError as error:
        raise OSError(errno.EINVAL, str(error), path) from None
    except OSError as error:
        # posix_ipc sets no errno when the process or the system has run out of descriptors.
        raise OSError(error.errno or errno.EMFILE, error.strerror or str(error), path) from None


def _open(path: str, flags: int, mode: int = 0, *, read_only: bool = False) -> int:
    # Without O_NONBLOCK, the owner of an existing file could stall the daemon with a file lease.
    flags |= os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK
    name = _object_name(path)
    if name is None:
        return os.open(path, flags | (os.O_RDONLY if read_only else os.O_RDWR), mode)
    with _as_os_error(path, errno.EEXIST if flags & os.O_EXCL else errno.ENOENT):
        return int(posix_ipc.SharedMemory(name, flags, mode, read_only=read_only).fd)


def create(path: str, size: int, *, mode: int = 0o600, uid: int = -1, gid: int = -1) -> int:
    """Create a file of `size` bytes, owned by uid:gid (-1: unchanged), and return its descriptor.

    Raises OSError and leaves nothing behind if that fails.  An existing file or link is never reused.
    """
    fd = _open(path, posix_ipc.O_CREX, mode)
    try:
        # Reserve the pages now: otherwise a full /dev/shm raises SIGBUS on a later write.
        os.posix_fallocate(fd, 0, size)
        if (uid, gid) != (-1, -1):
            os.fchown(fd, uid, gid)
        os.fchmod(fd, mode)  # regardless of the umask
    except BaseException:
        os.close(fd)
        remove(path)
        raise
    return fd


def open_existing(path: str, *, read_only: bool = False) -> int:
    """Open a file without following a link, and return its descriptor.  Raises OSError."""
    return _open(path, 0, read_only=read_only)


def remove(path: str) -> None:
    """Unlink a file if it exists.  Its mappings stay valid."""
    name = _object_name(path)
    try:
        if name is None:
            os.unlink(path)
        else:
            with _as_os_error(path, errno.ENOENT):
                posix_ipc.unlink_shared_memory(name)
    except FileNotFoundError:
        pass
