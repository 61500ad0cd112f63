"""The server side of zero-copy buffers, which a client creates in shared memory and passes to the daemon.

The client controls the file and keeps it mapped, so neither is trusted.  The daemon accepts only a regular
file that the client owns, with libcpg's prefix, directly in one of libcpg's directories.  Every access goes
through the SIGBUS guard.
"""

from __future__ import annotations

import errno
import os
import stat
import struct

from aisexec_ipc import shared_memory
from aisexec_ipc._ring import SharedMap
from aisexec_ipc.limits import (
    BUFFER_BYTES_PER_CLIENT_MAX,
    BUFFERS_MAX,
    BUFFERS_PER_CLIENT_MAX,
)

DIRECTORIES = ("/dev/shm", "/var/run", "/run")
PREFIX = "corosync_zerocopy-"
# The server writes the buffer's cookie into the second field of its header, for the client to read.
COOKIE = struct.Struct("<Q")
COOKIE_OFFSET = 8


class BufferError(OSError):
    """A client's buffer was refused.  The message gives the reason."""


def _take_file(path: str, uid: int) -> int:
    """Open and unlink the client's buffer file, and return its descriptor.  Raises OSError if refused."""
    directory, name = os.path.split(path)
    if directory not in DIRECTORIES or not name.startswith(PREFIX) or "\0" in path:
        raise BufferError(errno.EACCES, f"not a {PREFIX} file in {DIRECTORIES[0]}", path)
    fd = shared_memory.open_existing(path)
    try:
        status = os.fstat(fd)
        if not stat.S_ISREG(status.st_mode):
            raise BufferError(errno.EACCES, "not a regular file", path)
        if uid not in (0, status.st_uid):
            raise BufferError(errno.EACCES, f"file of uid {status.st_uid}, client is {uid}", path)
        shared_memory.remove(path)
    except BaseException:
        os.close(fd)
        raise
    return fd


class BufferCount:
    """The number of buffers that all clients have open."""

    __slots__ = ("open",)

    def __init__(self) -> None:
        self.open = 0


class BufferTable:
    """The zero-copy buffers of one client, by cookie.  `count` is shared by all clients."""

    __slots__ = ("_bytes", "_count", "_maps", "_next", "_uid")

    def __init__(self, uid: int, count: BufferCount) -> None:
        self._uid = uid
        self._count = count
        self._maps: dict[int, SharedMap] = {}
        self._bytes = 0
        self._next = 1

    def open(self, path: str, size: int) -> int:
        """Map and unlink the client's file, write the cookie into its header, and return the cookie.

        Raises OSError: EACCES for an unacceptable file, and EINVAL or EMFILE at a limit.  At a limit the file
        is still unlinked, because corosync's library leaves that to the daemon.
        """
        fd = _take_file(path, self._uid)
        try:
            self._check_limits(path, size)
            if os.fstat(fd).st_size < size:
                os.ftruncate(fd, size)
            mapping = SharedMap(fd, size)
        finally:
            os.close(fd)
        cookie = self._next
        mapping.write(COOKIE_OFFSET, COOKIE.pack(cookie))
        self._next += 1
        self._maps[cookie] = mapping
        self._bytes += size
        self._count.open += 1
        return cookie

    def _check_limits(self, path: str, size: int) -> None:
        if not COOKIE_OFFSET + COOKIE.size <= size <= BUFFER_BYTES_PER_CLIENT_MAX:
            raise BufferError(errno.EINVAL, f"buffer of {size} bytes", path)
        if len(self._maps) >= BUFFERS_PER_CLIENT_MAX or self._bytes + size > BUFFER_BYTES_PER_CLIENT_MAX:
            raise BufferError(
                errno.EMFILE,
                f"client buffer limit reached: {len(self._maps)} open, {self._bytes} bytes in total",
                path,
            )
        if self._count.open >= BUFFERS_MAX:
            raise BufferError(errno.EMFILE, f"{BUFFERS_MAX} buffers of all clients are open", path)

    def read(self, cookie: int, offset: int, size: int) -> bytes:
        """Copy bytes out of a buffer.  Raises KeyError (bad cookie), ValueError (bad range) or RingGone."""
        return self._maps[cookie].read(offset, size)

    def size(self, cookie: int) -> int:
        """Return the size of a buffer.  Raises KeyError for an unknown cookie."""
        return self._maps[cookie].size

    def release(self, cookie: int) -> None:
        """Unmap a buffer.  Raises KeyError for an unknown cookie."""
        mapping = self._maps.pop(cookie)
        self._bytes -= mapping.size
        self._count.open -= 1
        mapping.close()

    def close(self) -> None:
        """Unmap all buffers."""
        for mapping in self._maps.values():
            mapping.close()
        self._count.open -= len(self._maps)
        self._maps.clear()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._maps)
