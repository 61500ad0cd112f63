"""Finds the Unix sockets that are bound to a file, and so keep its file system busy; see sock_diag(7)."""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import nullcontext, suppress
from typing import Final

from aisexec_guard.kernel.namespaces import other_namespaces

NETLINK_SOCK_DIAG: Final = 4
SOCK_DIAG_BY_FAMILY: Final = 20
DUMP_REQUEST: Final = 0x301
ALL_STATES: Final = 0xFFFFFFFF
UDIAG_SHOW_VFS: Final = 2
UNIX_DIAG_VFS: Final = 1
MINOR_BITS: Final = 20
REPLY_MAX: Final = 64 * 1024

_REQUEST: Final = struct.Struct("=IHH8x B3xI4xI8x")
"""struct nlmsghdr and struct unix_diag_req."""
_HEADER: Final = struct.Struct("=IH")
_REPLY: Final = struct.Struct("=16x 4xI8x 2xH 4xI")
"""struct nlmsghdr, struct unix_diag_msg, and a first attribute with struct unix_diag_vfs."""


def bound_on(devices: Collection[str]) -> set[str]:
    """Return the sockets on these file systems, in all network namespaces, as /proc/PID/fd names them."""
    found: set[str] = set()
    for namespace in (None, *other_namespaces("net")):
        with suppress(OSError), nullcontext() if namespace is None else namespace.entered():
            found.update(f"socket:[{inode}]" for inode, device in _dump() if device in devices)
    return found


def _dump() -> Iterator[tuple[int, str]]:
    """Yield the inode of each bound socket, with the device of its file."""
    header = _REQUEST.size, SOCK_DIAG_BY_FAMILY, DUMP_REQUEST
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as netlink:
        netlink.send(_REQUEST.pack(*header, socket.AF_UNIX, ALL_STATES, UDIAG_SHOW_VFS))
        while data := memoryview(netlink.recv(REPLY_MAX)):
            while data:
                length, kind = _HEADER.unpack_from(data)
                if kind != SOCK_DIAG_BY_FAMILY:  # the end, or an error
                    return
                if length >= _REPLY.size:
                    inode, attribute, device = _REPLY.unpack_from(data)
                    if attribute == UNIX_DIAG_VFS:
                        yield inode, "{}:{}".format(*divmod(device, 1 << MINOR_BITS))
                data = data[length:]
