"""List network devices, and list, add and remove IP addresses, through rtnetlink(7)."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

RTM_NEWLINK: Final = 16
RTM_GETLINK: Final = 18
RTM_NEWADDR: Final = 20
RTM_DELADDR: Final = 21
RTM_GETADDR: Final = 22
NLMSG_ERROR: Final = 2
NLMSG_DONE: Final = 3
NLM_F_REQUEST: Final = 0x001
NLM_F_ACK: Final = 0x004
NLM_F_REPLACE: Final = 0x100
NLM_F_DUMP: Final = 0x300
NLM_F_CREATE: Final = 0x400
IFA_ADDRESS: Final = 1
IFA_LOCAL: Final = 2
IFA_CACHEINFO: Final = 6
IFA_FLAGS: Final = 8
IFA_F_NODAD: Final = 0x02
IFA_F_PERMANENT: Final = 0x80
IFLA_ADDRESS: Final = 1
IFLA_IFNAME: Final = 3
IFLA_PROP_LIST: Final = 52
IFLA_ALT_IFNAME: Final = 53
NLA_TYPE_MASK: Final = 0x3FFF
IFF_UP: Final = 0x1
IFF_LOWER_UP: Final = 0x10000
IFF_DORMANT: Final = 0x20000
RTMGRP_LINK: Final = 0x1
RTMGRP_IPV4_IFADDR: Final = 0x10
RTMGRP_IPV6_IFADDR: Final = 0x100
"""Constants from linux/netlink.h, linux/rtnetlink.h, linux/if_addr.h, linux/if_link.h and linux/if.h."""

_HEADER = struct.Struct("=IHHII")
"""struct nlmsghdr: length, type, flags, sequence number, port."""
_ADDRESS = struct.Struct("=BBBBI")
"""struct ifaddrmsg: family, length of the prefix, flags, scope, index of the device."""
_LINK = struct.Struct("=BxHiII")
"""struct ifinfomsg: family, hardware type, index, flags, mask of changes."""
_ATTRIBUTE = struct.Struct("=HH")
"""struct rtattr: length, type."""
_LIFETIMES = struct.Struct("=4I")
"""struct ifa_cacheinfo: preferred and valid seconds, created, updated."""

REPLY_TIMEOUT: Final = 2.0
"""Socket timeout in seconds. It is only a safeguard, as the kernel replies synchronously."""


class Assigned(NamedTuple):
    """An IP address assigned to a network device."""

    family: int
    address: bytes
    prefix: int
    device: int
    permanent: bool


class Link(NamedTuple):
    """A network device."""

    number: int
    """The interface index."""
    names: tuple[str, ...]
    """The device's name, followed by its alternative names."""
    flags: int
    link_address: bytes

    @property
    def problem(self) -> str:
        """The reason why the device cannot carry traffic, or an empty string."""
        if not self.flags & IFF_UP:
            return f"{self.names[0]} is down"
        has_carrier = self.flags & (IFF_LOWER_UP | IFF_DORMANT) == IFF_LOWER_UP
        return "" if has_carrier else f"{self.names[0]} has no carrier"


def open_events() -> socket.socket:
    """Return a non-blocking socket that receives a message whenever a device or an address changes."""
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK, 0)
    events.bind((0, RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
    return events


class Netlink:
    """An rtnetlink socket for synchronous requests."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, 0)
        self._socket.bind((0, 0))
        self._socket.settimeout(REPLY_TIMEOUT)
        self._serial = 0

    def close(self) -> None:
        self._socket.close()

    def assigned(self) -> list[Assigned]:
        payload = _ADDRESS.pack(socket.AF_UNSPEC, 0, 0, 0, 0)
        return [
            _parse_address(body)
            for kind, body in self._request(RTM_GETADDR, NLM_F_DUMP, payload)
            if kind == RTM_NEWADDR
        ]

    def links(self) -> list[Link]:
        """Return all network devices. Raises OSError."""
        answers = self._request(RTM_GETLINK, NLM_F_DUMP, _LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
        return [_parse_link(body) for kind, body in answers if kind == RTM_NEWLINK]

    def assign(self, address: Assigned, seconds: int) -> None:
        """Add an address with a lifetime of `seconds`, or update its lifetime. Raises OSError."""
        # Mark an IPv6 address deprecated, so that programs do not pick a movable address as their source.
        preferred = 0 if address.family == socket.AF_INET6 else seconds
        attributes = _attribute(IFA_CACHEINFO, _LIFETIMES.pack(preferred, seconds, 0, 0))
        # The guard has already probed, and the kernel's duplicate detection would take a second.
        attributes += _attribute(IFA_FLAGS, struct.pack("=I", IFA_F_NODAD))
        flags = NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE
        self._request(RTM_NEWADDR, flags, _pack_address(address) + attributes)

    def withdraw(self, address: Assigned) -> None:
        """Remove an address. Raises OSError."""
        self._request(RTM_DELADDR, NLM_F_ACK, _pack_address(address))

    def _request(self, kind: int, flags: int, payload: bytes) -> list[tuple[int, bytes]]:
        self._serial += 1
        length = _HEADER.size + len(payload)
        self._socket.send(_HEADER.pack(length, kind, flags | NLM_F_REQUEST, self._serial, 0) + payload)
        answers: list[tuple[int, bytes]] = []
        while True:
            for answer, serial, body in _messages(self._socket.recv(65536)):
                if serial != self._serial:
                    continue  # a late reply to an abandoned request
                if answer == NLMSG_ERROR:
                    (error,) = struct.unpack_from("=i", body)
                    if error:
                        raise OSError(-error, os.strerror(-error))
                if answer in (NLMSG_ERROR, NLMSG_DONE):
                    return answers
                answers.append((answer, body))


def _messages(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    while len(data) >= _HEADER.size:
        length, kind, _, serial, _ = _HEADER.unpack_from(data)
        yield kind, serial, data[_HEADER.size : length]
        data = data[_aligned(length) :]


def _aligned(length: int) -> int:
    return (length + 3) & ~3


def _attribute(kind: int, value: bytes) -> bytes:
    length = _ATTRIBUTE.size + len(value)
    return (_ATTRIBUTE.pack(length, kind) + value).ljust(_aligned(length), b"\0")


def _pack_address(address: Assigned) -> bytes:
    head = _ADDRESS.pack(address.family, address.prefix, 0, 0, address.device)
    return head + _attribute(IFA_LOCAL, address.address) + _attribute(IFA_ADDRESS, address.address)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    while len(data) >= _ATTRIBUTE.size:
        length, kind = _ATTRIBUTE.unpack_from(data)
        yield kind & NLA_TYPE_MASK, data[_ATTRIBUTE.size : length]
        data = data[_aligned(length) :]


def _parse_link(body: bytes) -> Link:
    _, _, index, flags, _ = _LINK.unpack_from(body)
    attributes = dict(_attributes(body[_LINK.size :]))
    others = (
        name for kind, name in _attributes(attributes.get(IFLA_PROP_LIST, b"")) if kind == IFLA_ALT_IFNAME
    )
    names = tuple(os.fsdecode(name.rstrip(b"\0")) for name in (attributes.get(IFLA_IFNAME, b""), *others))
    return Link(index, names, flags, attributes.get(IFLA_ADDRESS, b""))


def _parse_address(body: bytes) -> Assigned:
    family, prefix, flags, _, device = _ADDRESS.unpack_from(body)
    attributes = dict(_attributes(body[_ADDRESS.size :]))
    # On point-to-point links IFA_ADDRESS is the peer's address.
    address = attributes.get(IFA_LOCAL) or attributes.get(IFA_ADDRESS, b"")
    return Assigned(family, address, prefix, device, bool(flags & IFA_F_PERMANENT))
