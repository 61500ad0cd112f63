"""Creates non-blocking standard library UDP sockets and sets their buffer, priority and multicast options."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from typing import Final

from aisexec.net.base import Log
from aisexec.totem.types import LOG_DEBUG, LOG_INFO, LOG_WARNING
from aisexec_guard._linux import SIOCGIFMTU, SO_RCVBUFFORCE, SO_SNDBUFFORCE

TC_PRIO_INTERACTIVE: Final = 6

# linux/in.h and linux/in6.h, which all architectures share. The socket module does not name them.
IP_FREEBIND: Final = 15
IP_MTU_DISCOVER: Final = 10
IPV6_MTU_DISCOVER: Final = 23
PMTUDISC_PROBE: Final = 3
IP_MULTICAST_ALL: Final = 49
IPV6_MULTICAST_ALL: Final = 29

_INT = struct.Struct("=i")
_TIMEVAL = struct.Struct("@ll")


def datagram_socket(family: socket.AddressFamily, tos: int = 0) -> socket.socket:
    """Return an unbound UDP socket with IP type of service `tos`. May raise OSError."""
    made = socket.socket(family, socket.SOCK_DGRAM)
    made.setblocking(False)
    made.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)  # the address may be configured later
    if family == socket.AF_INET6:
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    if tos and family == socket.AF_INET6:
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, tos)
    elif tos:
        made.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, tos)
    return made


def forbid_fragments(made: socket.socket) -> None:
    """Disable IP fragmentation, and ignore the kernel's idea of the path MTU."""
    if made.family == socket.AF_INET6:
        made.setsockopt(socket.IPPROTO_IPV6, IPV6_MTU_DISCOVER, PMTUDISC_PROBE)
    else:
        made.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, PMTUDISC_PROBE)


def device_mtu(made: socket.socket, interface: str) -> int:
    """Return the MTU of an interface. May raise OSError."""
    request = struct.pack("16si16x", interface.encode(), 0)
    return int(struct.unpack_from("16si", fcntl.ioctl(made, SIOCGIFMTU, request))[1])


def set_receive_timeout(made: socket.socket, seconds: float) -> None:
    """Make reads without MSG_DONTWAIT block for up to `seconds`, which the kernel rounds to ticks."""
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, _TIMEVAL.pack(0, round(1e6 * seconds)))
    os.set_blocking(made.fileno(), True)


def _ask_for_buffer(made: socket.socket, forced: int, plain: int, size: int) -> int:
    try:
        # Exceed rmem_max or wmem_max; this needs CAP_NET_ADMIN.
        made.setsockopt(socket.SOL_SOCKET, forced, size)
    except OSError:
        made.setsockopt(socket.SOL_SOCKET, plain, size)
    return made.getsockopt(socket.SOL_SOCKET, plain) // 2  # the kernel doubles what it grants


def set_receive_buffer(made: socket.socket, size: int, name: str, log: Log) -> None:
    """Request a receive buffer of `size` bytes, and log advice if the kernel grants less."""
    granted = _ask_for_buffer(made, SO_RCVBUFFORCE, socket.SO_RCVBUF, size)
    log(LOG_DEBUG, f"Receive buffer of the {name} socket: {granted} bytes.")
    if granted < size:
        log(
            LOG_INFO,
            f"Receive buffer of the {name} socket is {granted} bytes instead of {size}: bursts may be lost."
            f" Raise it with sysctl net.core.rmem_max={size}.",
        )


def set_send_buffer(made: socket.socket, size: int, name: str, log: Log) -> None:
    """Request a send buffer of `size` bytes, and log advice if the kernel grants less."""
    granted = _ask_for_buffer(made, SO_SNDBUFFORCE, socket.SO_SNDBUF, size)
    log(LOG_DEBUG, f"Send buffer of the {name} socket: {granted} bytes.")
    if granted < size:
        log(
            LOG_INFO,
            f"Send buffer of the {name} socket is {granted} bytes instead of {size}: bursts may be lost."
            f" Raise it with sysctl net.core.wmem_max={size}.",
        )


def set_priority(made: socket.socket, log: Log) -> None:
    """Queue the socket's frames ahead of bulk traffic.

    All sending sockets must have the same priority. A token that overtook the messages sent before it would
    make every receiver request them again.
    """
    try:
        made.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, TC_PRIO_INTERACTIVE)
    except OSError as error:
        log(LOG_WARNING, f"Could not set traffic priority: {error.strerror} ({error.errno})")


def _mreqn(group: str, address: str, index: int) -> bytes:
    # struct ip_mreqn: the index selects the interface; the address is for kernels that ignore it.
    return socket.inet_aton(group) + socket.inet_aton(address) + _INT.pack(index)


def _mreq6(group: str, index: int) -> bytes:
    return socket.inet_pton(socket.AF_INET6, group) + _INT.pack(index)


def set_multicast_sender(made: socket.socket, address: str, index: int, ttl: int) -> None:
    """Send multicast through one interface, with this TTL and without loopback. May raise OSError."""
    if made.family == socket.AF_INET:
        made.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
        made.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, ttl)
        made.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, _mreqn("0.0.0.0", address, index))
    else:
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, ttl)
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, index)


def join_group(made: socket.socket, group: str, address: str, index: int) -> None:
    """Join the multicast group, receiving it on this interface only. May raise OSError."""
    if made.family == socket.AF_INET:
        made.setsockopt(socket.IPPROTO_IP, IP_MULTICAST_ALL, 0)
        made.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, _mreqn(group, address, index))
    else:
        made.setsockopt(socket.IPPROTO_IPV6, IPV6_MULTICAST_ALL, 0)
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, _mreq6(group, index))


def leave_group(made: socket.socket, group: str, address: str, index: int) -> None:
    """Undo join_group.  Raises OSError when the socket is not in the group."""
    if made.family == socket.AF_INET:
        made.setsockopt(socket.IPPROTO_IP, socket.IP_DROP_MEMBERSHIP, _mreqn(group, address, index))
    else:
        made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_LEAVE_GROUP, _mreq6(group, index))
