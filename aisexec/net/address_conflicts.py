"""Logs another machine that uses an IPv4 address of this node, such as a clone of it.

The two never send each other cluster traffic, but each receives the other's ARP broadcasts (RFC 5227, 2.4).
With IPv6, the kernel's duplicate address detection keeps the second machine from using the address.
"""

from __future__ import annotations

import ctypes
import socket
import struct
import time
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address
from typing import Any, Final

import gevent

from aisexec.net.base import Log
from aisexec.net.interfaces import find_interface, mac_addresses
from aisexec.net.limits import REPORT_INTERVAL, REPORT_SUBJECTS_MAX
from aisexec.net.single_link import READABLE
from aisexec.totem.types import LOG_DEBUG, LOG_ERR
from aisexec_ipc.ratelimit import RateLimit

ETH_P_ARP: Final = 0x0806
SO_ATTACH_FILTER: Final = 26  # asm-generic/socket.h

_ARP: Final = struct.Struct("!4xBB2x6s4s")
"""The start of an ARP packet: the lengths of both kinds of address, and the sender's two addresses."""
_INSTRUCTION: Final = struct.Struct("HBBI")
_LOAD_WORD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06  # linux/bpf_common.h


class AddressConflicts:
    """Listens for ARP broadcasts that name one of `addresses` as their sender."""

    def __init__(self, addresses: Iterable[str], log: Log) -> None:
        parsed = (ip_address(one) for one in addresses)
        self._addresses = {one.packed for one in parsed if one.version == 4 and not one.is_loopback}
        self._log = log
        self._limit = RateLimit(REPORT_INTERVAL, REPORT_SUBJECTS_MAX)
        self._socket: socket.socket | None = None
        self._watcher: Any = None

    def start(self) -> None:
        """Begin to listen. Without CAP_NET_RAW, conflicts go unnoticed."""
        if not self._addresses:
            return
        try:
            kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
            self._socket = listener = socket.socket(socket.AF_PACKET, kind, socket.htons(ETH_P_ARP))
            _accept_only(listener, self._addresses)
        except OSError as error:
            self._log(LOG_DEBUG, f"Cannot watch for duplicates of this node's address: {error.strerror}")
            self.close()
            return
        self._watcher = gevent.get_hub().loop.io(listener.fileno(), READABLE)
        self._watcher.start(self._receive, listener)

    def close(self) -> None:
        """Stop listening."""
        if self._watcher is not None:
            self._watcher.stop()
            self._watcher.close()
        if self._socket is not None:
            self._socket.close()
        self._watcher = self._socket = None

    def _receive(self, listener: socket.socket) -> None:
        with suppress(OSError, struct.error):
            packet, (device, _, kind, *_) = listener.recvfrom(_ARP.size)
            *lengths, owner, packed = _ARP.unpack(packet)
            # Proxy ARP answers for this node's address too, but never by broadcast.
            if lengths != [6, 4] or packed not in self._addresses or kind != socket.PACKET_BROADCAST:
                return
            if self._limit.allow((device, owner), time.monotonic()) is None:
                return
            address = socket.inet_ntoa(packed)
            # A machine with two devices in one network hears its own broadcasts.
            if find_interface(address, device) is not None and owner not in mac_addresses():
                self._log(
                    LOG_ERR,
                    f"Duplicate address: the machine with MAC address {owner.hex(':')} on {device} also uses"
                    f" this node's address {address}. It may be a clone of this node. Switch it off, or give"
                    " it another address and nodeid.",
                )


def _accept_only(listener: socket.socket, senders: set[bytes]) -> None:
    """Have the kernel drop the ARP packets of all other senders, so that they do not wake the daemon."""
    program = [(_LOAD_WORD, 0, 0, _ARP.size - 4)]
    for sender in senders:
        program += [(_JUMP_IF_EQUAL, 0, 1, int.from_bytes(sender)), (_RETURN, 0, 0, _ARP.size)]
    program.append((_RETURN, 0, 0, 0))
    code = ctypes.create_string_buffer(b"".join(_INSTRUCTION.pack(*one) for one in program))
    description = struct.pack("HP", len(program), ctypes.addressof(code))
    listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, description)
