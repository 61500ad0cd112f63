"""UDP segmentation and receive offload (GSO and GRO; udp(7)), which move many frames in one system call.

Frames of equal size, of which the last may be shorter, go to the kernel as one buffer that it splits into
datagrams. On reception the kernel merges datagrams that arrive together. The wire format is unchanged, so the
receiver needs no support. Kernels, devices and routes differ, so each destination falls back separately.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable
from typing import Final

from aisexec.net._datagrams import SOL_UDP, UDP_GRO

RETRY_AFTER: Final = 60.0
"""GSO is retried after this many seconds for a destination that rejected it, since its route may change."""

REFUSALS: Final = frozenset({errno.EMSGSIZE, errno.EINVAL, errno.EIO, errno.ENOPROTOOPT, errno.EOPNOTSUPP})
"""The errnos with which the kernel rejects GSO, as for frames above the MTU or without checksum offload."""


def enable_gro(receiver: socket.socket) -> bool:
    """Enable UDP GRO on the socket. Return False if the kernel does not support it."""
    try:
        receiver.setsockopt(SOL_UDP, UDP_GRO, 1)
    except OSError:
        return False
    return True


class GsoFallback:
    """The destinations that rejected GSO, and to which frames are sent one by one for a while."""

    def __init__(self) -> None:
        self._until: dict[bytes, float] = {}

    def __bool__(self) -> bool:
        """Return whether any destination has rejected GSO."""
        return bool(self._until)

    def refused(self, address: bytes, now: float) -> None:
        """Record that the kernel rejected a GSO batch for `address`."""
        self._until[address] = now + RETRY_AFTER

    def accepts_gso(self, address: bytes, clock: Callable[[], float]) -> bool:
        """Return whether GSO should be tried for `address`."""
        until = self._until.get(address)
        if until is None:
            return True
        if clock() < until:
            return False
        del self._until[address]
        return True
