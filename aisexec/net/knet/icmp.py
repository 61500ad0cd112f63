"""Reads ICMP "destination unreachable" errors about this node's datagrams (RFC 792 and 4443).

They are read from a raw socket. With IP_RECVERR they would be errors on the links' sockets, and would make
the next send to any other node fail. A raw socket needs CAP_NET_RAW; without it, only the ping timeout
detects a dead link.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

READ_MAX: Final = 32
"""The maximum number of ICMP errors read at a time, since any host can send them."""

BUFFER: Final = 65536
"""The size in bytes of the ICMP socket's receive buffer."""

UNREACHABLE_V4: Final = 3
UNREACHABLE_V6: Final = 1
TOO_LONG: Final = 4
"""The ICMPv4 code "fragmentation needed". It is ignored, because MTU probes detect the same."""

_SOL_RAW: Final = 255
_ICMP_FILTER: Final = 1
_ICMPV6_FILTER: Final = 1
_ICMP_HEAD: Final = 8
_IPV4_HEAD: Final = 20
_IPV6_HEAD: Final = 40
_PORTS: Final = struct.Struct(">HH")


class Undelivered(NamedTuple):
    """The source and destination of a datagram that could not be delivered, with addresses as text."""

    source: str
    source_port: int
    destination: str
    port: int


def error_socket(family: socket.AddressFamily) -> socket.socket | None:
    """Return a raw socket that receives only "unreachable" errors, or None if it cannot be created."""
    protocol = socket.IPPROTO_ICMP if family == socket.AF_INET else socket.IPPROTO_ICMPV6
    try:
        made = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, protocol)
    except OSError:
        return None
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
    if family == socket.AF_INET:
        made.setsockopt(_SOL_RAW, _ICMP_FILTER, struct.pack("=I", ~(1 << UNREACHABLE_V4) & 0xFFFFFFFF))
    else:
        blocked = [0xFFFFFFFF] * 8
        blocked[0] &= ~(1 << UNREACHABLE_V6)
        made.setsockopt(socket.IPPROTO_ICMPV6, _ICMPV6_FILTER, struct.pack("=8I", *blocked))
    return made


def read(errors: socket.socket) -> Iterator[Undelivered]:
    """Yield the pending ICMP errors that concern UDP datagrams."""
    parse: Callable[[bytes], Undelivered | None] = parse_v4 if errors.family == socket.AF_INET else parse_v6
    for _ in range(READ_MAX):
        try:
            packet = errors.recv(512)
        except OSError:
            return
        found = parse(packet)
        if found is not None:
            yield found


def parse_v4(packet: bytes) -> Undelivered | None:
    """Parse an ICMPv4 error, which raw sockets deliver with its IP header. Return None if irrelevant."""
    if not packet:
        return None
    message = packet[(packet[0] & 15) * 4 :]
    lost = message[_ICMP_HEAD:]
    if len(lost) < _IPV4_HEAD or message[0] != UNREACHABLE_V4 or message[1] == TOO_LONG:
        return None
    head = (lost[0] & 15) * 4
    if head < _IPV4_HEAD or lost[9] != socket.IPPROTO_UDP or len(lost) < head + _PORTS.size:
        return None
    return _undelivered(socket.AF_INET, lost[12:16], lost[16:20], lost[head:])


def parse_v6(message: bytes) -> Undelivered | None:
    """Parse an ICMPv6 error, which raw sockets deliver without an IP header. Return None if irrelevant."""
    lost = message[_ICMP_HEAD:]
    if len(lost) < _IPV6_HEAD + _PORTS.size or message[0] != UNREACHABLE_V6 or lost[6] != socket.IPPROTO_UDP:
        return None
    return _undelivered(socket.AF_INET6, lost[8:24], lost[24:40], lost[_IPV6_HEAD:])


def _undelivered(
    family: socket.AddressFamily, source: bytes, destination: bytes, ports: bytes
) -> Undelivered:
    source_port, port = _PORTS.unpack_from(ports)
    return Undelivered(
        socket.inet_ntop(family, source), source_port, socket.inet_ntop(family, destination), port
    )
