"""List network devices and IP addresses, and add and remove addresses and routes, through rtnetlink(7)."""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

RTM_NEWLINK: Final = 16
RTM_GETLINK: Final = 18
RTM_NEWADDR: Final = 20
RTM_DELADDR: Final = 21
RTM_GETADDR: Final = 22
RTM_NEWROUTE: Final = 24
RTM_DELROUTE: Final = 25
NLMSG_ERROR: Final = 2
NLMSG_DONE: Final = 3
NLM_F_REQUEST: Final = 0x001
NLM_F_ACK: Final = 0x004
NLM_F_DUMP_INTR: Final = 0x010
NLM_F_REPLACE: Final = 0x100
NLM_F_DUMP: Final = 0x300
NLM_F_CREATE: Final = 0x400
NLM_F_APPEND: Final = 0x800
IFA_ADDRESS: Final = 1
IFA_LOCAL: Final = 2
IFA_CACHEINFO: Final = 6
IFA_FLAGS: Final = 8
IFA_F_NODAD: Final = 0x02
IFA_F_PERMANENT: Final = 0x80
IFLA_ADDRESS: Final = 1
IFLA_IFNAME: Final = 3
IFLA_LINKINFO: Final = 18
IFLA_CARRIER_CHANGES: Final = 35
IFLA_PROP_LIST: Final = 52
IFLA_ALT_IFNAME: Final = 53
IFLA_INFO_KIND: Final = 1
IFLA_INFO_SLAVE_KIND: Final = 4
IFLA_INFO_SLAVE_DATA: Final = 5
IFLA_VRF_PORT_TABLE: Final = 1
RTA_DST: Final = 1
RTA_OIF: Final = 4
RTA_PRIORITY: Final = 6
RTA_PREFSRC: Final = 7
RTA_TABLE: Final = 15
RTA_EXPIRES: Final = 23
RT_TABLE_MAIN: Final = 254
RT_SCOPE_LINK: Final = 253
RTPROT_STATIC: Final = 4
RTN_UNICAST: Final = 1
NLA_TYPE_MASK: Final = 0x3FFF
IFF_UP: Final = 0x1
IFF_LOOPBACK: Final = 0x8
IFF_LOWER_UP: Final = 0x10000
IFF_DORMANT: Final = 0x20000
RTMGRP_LINK: Final = 0x1
RTMGRP_IPV4_IFADDR: Final = 0x10
RTMGRP_IPV6_IFADDR: Final = 0x100
RTMGRP_IPV6_NETCONF: Final = 1 << 24
"""Constants from linux/netlink.h, linux/rtnetlink.h, linux/if_addr.h, linux/if_link.h and linux/if.h."""

_HEADER = struct.Struct("=IHHII")
"""struct nlmsghdr: length, type, flags, sequence number, port."""
_ADDRESS = struct.Struct("=BBBBI")
"""struct ifaddrmsg: family, length of the prefix, flags, scope, index of the device."""
_LINK = struct.Struct("=BxHiII")
"""struct ifinfomsg: family, hardware type, index, flags, mask of changes."""
_ROUTE = struct.Struct("=8BI")
"""struct rtmsg: family, lengths of destination and source, TOS, table, protocol, scope, type, flags."""
_NUMBER = struct.Struct("=I")
_ATTRIBUTE = struct.Struct("=HH")
"""struct rtattr: length, type."""
_LIFETIMES = struct.Struct("=4I")
"""struct ifa_cacheinfo: preferred and valid seconds, created, updated."""

ROUTE_METRIC: Final = 4096
"""The metric of added routes. It tells them from the node's own routes, and lets those take precedence."""
DUMP_ATTEMPTS: Final = 20
"""Attempts to get a dump that no change has interrupted. An interrupted one can lack entries."""
REPLY_TIMEOUT: Final = 2.0
"""Socket timeout in seconds. It is only a safeguard, as the kernel replies synchronously."""


class Assigned(NamedTuple):
    """An IP address assigned to a network device."""

    family: int
    address: bytes
    prefix: int
    device: int
    permanent: bool


class Route(NamedTuple):
    """A route to a subnet that is directly attached to a network device."""

    family: int
    network: bytes
    prefix: int
    device: int
    table: int
    source: bytes
    """The preferred source address, or empty. The kernel removes an IPv4 route together with it."""


class Link(NamedTuple):
    """A network device."""

    number: int
    """The interface index."""
    names: tuple[str, ...]
    """The device's name, followed by its alternative names."""
    flags: int
    link_address: bytes
    hardware: int
    """The kind of device, as in linux/if_arp.h."""
    carrier_changes: int
    table: int
    """The routing table for the device's subnets: that of its VRF, or the main one."""
    is_dummy: bool = False

    @property
    def problem(self) -> str:
        """The reason why the device cannot carry traffic, or an empty string."""
        if not self.flags & IFF_UP:
            return f"{self.names[0]} is down"
        has_carrier = self.flags & (IFF_LOWER_UP | IFF_DORMANT) == IFF_LOWER_UP
        return "" if has_carrier else f"{self.names[0]} has no carrier"


def open_events() -> socket.socket:
    """Return a non-blocking socket that gets a message when a device, an address or forwarding changes."""
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK, 0)
    events.bind((0, RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR | RTMGRP_IPV6_NETCONF))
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
            for kind, body in self._dump(RTM_GETADDR, payload)
            if kind == RTM_NEWADDR
        ]

    def links(self) -> list[Link]:
        """Return all network devices. Raises OSError."""
        answers = self._dump(RTM_GETLINK, _LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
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

    def add_route(self, route: Route, seconds: int) -> None:
        """Add a route unless it exists. An IPv6 route gets a lifetime of `seconds`. Raises OSError."""
        payload = _pack_route(route)
        if route.family == socket.AF_INET6:
            payload += _attribute(RTA_EXPIRES, _NUMBER.pack(seconds))
        # NLM_F_REPLACE would overwrite the route to the same subnet on another device.
        with suppress(FileExistsError):  # the kernel has still updated the lifetime
            self._request(RTM_NEWROUTE, NLM_F_ACK | NLM_F_CREATE | NLM_F_APPEND, payload)

    def remove_route(self, route: Route) -> None:
        """Remove a route of `add_route` if it exists. Raises OSError."""
        try:
            self._request(RTM_DELROUTE, NLM_F_ACK, _pack_route(route))
        except OSError as error:
            if error.errno not in (errno.ESRCH, errno.ENODEV):
                raise

    def _dump(self, kind: int, payload: bytes) -> list[tuple[int, bytes]]:
        for _ in range(DUMP_ATTEMPTS - 1):
            with suppress(InterruptedError):
                return self._request(kind, NLM_F_DUMP, payload)
        return self._request(kind, NLM_F_DUMP, payload)

    def _request(self, kind: int, flags: int, payload: bytes) -> list[tuple[int, bytes]]:
        self._serial += 1
        length = _HEADER.size + len(payload)
        self._socket.send(_HEADER.pack(length, kind, flags | NLM_F_REQUEST, self._serial, 0) + payload)
        answers: list[tuple[int, bytes]] = []
        is_interrupted = False
        while True:
            for answer, answer_flags, serial, body in _messages(self._socket.recv(65536)):
                if serial != self._serial:
                    continue  # a late reply to an abandoned request
                is_interrupted |= bool(answer_flags & NLM_F_DUMP_INTR)
                if answer == NLMSG_ERROR:
                    (error,) = struct.unpack_from("=i", body)
                    if error:
                        raise OSError(-error, os.strerror(-error))
                if answer == NLMSG_DONE and is_interrupted:
                    raise InterruptedError(errno.EINTR, "the network's configuration keeps changing")
                if answer in (NLMSG_ERROR, NLMSG_DONE):
                    return answers
                answers.append((answer, body))


def _messages(data: bytes) -> Iterator[tuple[int, int, int, bytes]]:
    while len(data) >= _HEADER.size:
        length, kind, flags, serial, _ = _HEADER.unpack_from(data)
        yield kind, flags, serial, data[_HEADER.size : length]
        data = data[_aligned(length) :]


def _aligned(length: int) -> int:
    return (length + 3) & ~3


def _attribute(kind: int, value: bytes) -> bytes:
    length = _ATTRIBUTE.size + len(value)
    return (_ATTRIBUTE.pack(length, kind) + value).ljust(_aligned(length), b"\0")


def _pack_address(address: Assigned) -> bytes:
    head = _ADDRESS.pack(address.family, address.prefix, 0, 0, address.device)
    return head + _attribute(IFA_LOCAL, address.address) + _attribute(IFA_ADDRESS, address.address)


def _pack_route(route: Route) -> bytes:
    head = _ROUTE.pack(route.family, route.prefix, 0, 0, 0, RTPROT_STATIC, RT_SCOPE_LINK, RTN_UNICAST, 0)
    numbers = (RTA_OIF, route.device), (RTA_TABLE, route.table), (RTA_PRIORITY, ROUTE_METRIC)
    attributes = b"".join(_attribute(kind, _NUMBER.pack(value)) for kind, value in numbers)
    source = _attribute(RTA_PREFSRC, route.source) if route.source else b""
    return head + _attribute(RTA_DST, route.network) + attributes + source


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    while len(data) >= _ATTRIBUTE.size:
        length, kind = _ATTRIBUTE.unpack_from(data)
        yield kind & NLA_TYPE_MASK, data[_ATTRIBUTE.size : length]
        data = data[_aligned(length) :]


def _parse_link(body: bytes) -> Link:
    _, hardware, index, flags, _ = _LINK.unpack_from(body)
    attributes = dict(_attributes(body[_LINK.size :]))
    others = (
        name for kind, name in _attributes(attributes.get(IFLA_PROP_LIST, b"")) if kind == IFLA_ALT_IFNAME
    )
    names = tuple(os.fsdecode(name.rstrip(b"\0")) for name in (attributes.get(IFLA_IFNAME, b""), *others))
    (changes,) = _NUMBER.unpack(attributes.get(IFLA_CARRIER_CHANGES, bytes(_NUMBER.size)))
    info = dict(_attributes(attributes.get(IFLA_LINKINFO, b"")))
    table = _routing_table(info)
    is_dummy = info.get(IFLA_INFO_KIND) == b"dummy\0"
    return Link(index, names, flags, attributes.get(IFLA_ADDRESS, b""), hardware, changes, table, is_dummy)


def _routing_table(info: dict[int, bytes]) -> int:
    if info.get(IFLA_INFO_SLAVE_KIND) != b"vrf\0":
        return RT_TABLE_MAIN
    table = dict(_attributes(info.get(IFLA_INFO_SLAVE_DATA, b""))).get(IFLA_VRF_PORT_TABLE)
    return _NUMBER.unpack(table)[0] if table else RT_TABLE_MAIN


def _parse_address(body: bytes) -> Assigned:
    family, prefix, flags, _, device = _ADDRESS.unpack_from(body)
    attributes = dict(_attributes(body[_ADDRESS.size :]))
    # On point-to-point links IFA_ADDRESS is the peer's address.
    address = attributes.get(IFA_LOCAL) or attributes.get(IFA_ADDRESS, b"")
    return Assigned(family, address, prefix, device, bool(flags & IFA_F_PERMANENT))
