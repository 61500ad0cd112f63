"""Finds the network interface that carries an address, using getifaddrs(3)."""

from __future__ import annotations

import ctypes
import ipaddress
import os
import socket
from collections.abc import Iterator
from typing import Final, NamedTuple

IFF_UP: Final = 0x1
IFF_LOOPBACK: Final = 0x8

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address
_ADDRESS_PLACE: Final[dict[int, tuple[int, int]]] = {socket.AF_INET: (4, 4), socket.AF_INET6: (8, 16)}
"""The offset and size of the address within a sockaddr, for each address family."""
_MAC_PLACE: Final = (12, 6)
"""The same for a MAC address within a sockaddr_ll."""


class Interface(NamedTuple):
    """A network interface, as find_interface() returns it."""

    name: str
    number: int
    """The kernel's interface index (ifindex)."""
    up: bool


ABSENT: Final = Interface("", 0, up=False)
"""The placeholder for the interface of an address that is not configured yet."""


class InterfaceAddress(NamedTuple):
    """One address of one interface."""

    name: str
    flags: int
    address: _Address
    prefix: int
    """The network prefix length in bits."""


class _IfAddrs(ctypes.Structure):
    pass


_IfAddrs._fields_ = [
    ("next", ctypes.POINTER(_IfAddrs)),
    ("name", ctypes.c_char_p),
    ("flags", ctypes.c_uint),
    ("address", ctypes.c_void_p),
    ("netmask", ctypes.c_void_p),
    ("destination", ctypes.c_void_p),
    ("data", ctypes.c_void_p),
]

_libc = ctypes.CDLL(None, use_errno=True)
_libc.freeifaddrs.argtypes = [ctypes.POINTER(_IfAddrs)]
_libc.freeifaddrs.restype = None


def _packed(sockaddr: int) -> bytes | None:
    place = _ADDRESS_PLACE.get(ctypes.c_ushort.from_address(sockaddr).value)
    return ctypes.string_at(sockaddr + place[0], place[1]) if place else None


def _entries() -> Iterator[_IfAddrs]:
    """Yield the list of getifaddrs(3), which is freed after its last entry. May raise OSError."""
    head = ctypes.POINTER(_IfAddrs)()
    if _libc.getifaddrs(ctypes.byref(head)) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    try:
        node = head
        while node:
            yield node.contents
            node = node.contents.next
    finally:
        _libc.freeifaddrs(head)


def mac_addresses() -> set[bytes]:
    """Return the MAC addresses of all interfaces. May raise OSError."""
    return {
        ctypes.string_at(entry.address + _MAC_PLACE[0], _MAC_PLACE[1])
        for entry in _entries()
        if entry.address and ctypes.c_ushort.from_address(entry.address).value == socket.AF_PACKET
    }


def interface_addresses() -> list[InterfaceAddress]:
    """Return all IPv4 and IPv6 addresses of this machine. May raise OSError."""
    return list(_ip_addresses())


def _ip_addresses() -> Iterator[InterfaceAddress]:
    for entry in _entries():
        packed = _packed(entry.address) if entry.address else None
        if packed is not None:
            mask = _packed(entry.netmask) if entry.netmask else None
            prefix = int.from_bytes(mask).bit_count() if mask else 8 * len(packed)
            name = os.fsdecode(entry.name).partition(":")[0]  # eth0:1 is a label of eth0
            yield InterfaceAddress(name, entry.flags, ipaddress.ip_address(packed), prefix)


def _carries(candidate: InterfaceAddress, address: _Address) -> bool:
    if candidate.address == address:
        return True
    # The whole network of a loopback interface is local: 127.0.0.2 works though only 127.0.0.1 is listed.
    return bool(candidate.flags & IFF_LOOPBACK) and address in ipaddress.ip_network(
        (candidate.address, candidate.prefix), strict=False
    )


def find_interface(
    address: str, name: str | None = None, index: int | None = None
) -> Interface | None:
    """Return the interface that carries `address`, preferring one that is up, or None.

    `name` and `index` restrict the search. Raise OSError if the interfaces cannot be listed.
    """
    wanted = ipaddress.ip_address(address)
    found: Interface | None = None
    for candidate in interface_addresses():
        if not _carries(candidate, wanted) or (name is not None and candidate.name != name):
            continue
        try:
            number = socket.if_nametoindex(candidate.name)
        except OSError:
            continue  # removed since it was listed
        if index is not None and number != index:
            continue
        interface = Interface(candidate.name, number, bool(candidate.flags & IFF_UP))
        if interface.up:
            return interface
        found = found or interface
    return found
