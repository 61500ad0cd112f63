"""Converts between numeric addresses as text and socket addresses."""

from __future__ import annotations

import ipaddress
import socket
import struct

SockAddr = tuple[str, int] | tuple[str, int, int, int]


def family_of(address: str) -> socket.AddressFamily:
    """Return AF_INET or AF_INET6. Raise ValueError if the text is not a numeric address."""
    return socket.AF_INET if ipaddress.ip_address(address).version == 4 else socket.AF_INET6


def is_link_local(address: str) -> bool:
    """Return whether the address is IPv6 link-local, and therefore needs an interface."""
    parsed = ipaddress.ip_address(address)
    return parsed.version == 6 and parsed.is_link_local


def canonical(address: str) -> str:
    """Return the address in the form in which the kernel reports it."""
    family = family_of(address)
    return socket.inet_ntop(family, socket.inet_pton(family, address))


def sockaddr(address: str, port: int, interface_index: int) -> SockAddr:
    """Return the address tuple for bind() and sendto(). Link-local IPv6 addresses get the interface index."""
    parsed = ipaddress.ip_address(address)
    if parsed.version == 4:
        return (str(parsed), port)
    # Link-local unicast, and multicast of interface or link scope (second nibble 1 or 2).
    scoped = parsed.is_link_local or (parsed.is_multicast and parsed.packed[1] & 0x0F in (1, 2))
    return (str(parsed), port, 0, interface_index if scoped else 0)


def show(address: SockAddr) -> str:
    """Return the address as host:port, for logs."""
    host, port = address[0], address[1]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


_FAMILY = struct.Struct("=H")
_PORT = struct.Struct("!H")
_FLOW = struct.Struct("!I")
_SCOPE = struct.Struct("=I")


def raw(address: SockAddr) -> bytes:
    """Return the address as a `struct sockaddr_in` or `sockaddr_in6` (ip(7), ipv6(7))."""
    family = socket.AF_INET6 if len(address) == 4 else socket.AF_INET
    host = socket.inet_pton(family, address[0])
    head = _FAMILY.pack(family) + _PORT.pack(address[1])
    if len(address) == 4:
        return head + _FLOW.pack(address[2]) + host + _SCOPE.pack(address[3])
    return head + host + bytes(8)


def from_raw(packed: bytes) -> tuple[str, int]:
    """Return the host and port of a `struct sockaddr`."""
    (family,) = _FAMILY.unpack_from(packed)
    (port,) = _PORT.unpack_from(packed, 2)
    host = packed[8:24] if family == socket.AF_INET6 else packed[4:8]
    return socket.inet_ntop(family, host), port
