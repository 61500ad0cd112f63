"""Probe for and announce IP addresses with ARP (RFC 5227) and IPv6 neighbour discovery (RFC 4861, 4862)."""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from aisexec_guard.kernel.loop import Loop, Timer
from aisexec_guard.kernel.netlink import Link

ETH_P_ARP: Final = 0x0806
ETH_P_IPV6: Final = 0x86DD
ARPHRD_ETHER: Final = 1
BROADCAST: Final = b"\xff" * 6

_ARP = struct.Struct("!HHBBH6s4s6s4s")
"""An ARP packet: hardware and protocol types, address lengths, operation, sender and target addresses."""
REQUEST: Final = 1
REPLY: Final = 2

_IPV6 = struct.Struct("!IHBB16s16s")
_NEIGHBOUR = struct.Struct("!BBHI16s")
"""A neighbour discovery message: type, code, checksum, flags, target address."""
SOLICITATION: Final = 135
ADVERTISEMENT: Final = 136
ROUTER: Final = 0x80000000
OVERRIDE: Final = 0x20000000
TARGET_LINK_ADDRESS: Final = 2
NONCE: Final = 14
"""Neighbour discovery options. The nonce (RFC 7527) lets a host recognise its own probes."""
IPV6_JOIN_GROUP: Final = 20
IPV6_LEAVE_GROUP: Final = 21  # linux/in6.h
ICMP6_FILTER: Final = 1  # netinet/icmp6.h
ALL_NODES: Final = socket.inet_pton(socket.AF_INET6, "ff02::1")
SOLICITED_NODE: Final = socket.inet_pton(socket.AF_INET6, "ff02::1:ff00:0")
_PACKET_INFO = struct.Struct("=16sI")
"""struct in6_pktinfo: destination address, index of the receiving device."""

LINGER_TIME: Final = 5.0
"""Seconds that listening sockets stay open after the last probe, as closing one takes many milliseconds."""

PACKETS_AT_ONCE_MAX: Final = 256
"""The most packets that are read from a listening socket before the guard turns to its other work."""

ClaimCallback = Callable[[bytes, bool], object]
"""A callback for another host's claim to an address.

It receives the host's link address (empty if unknown), and True if the host is only probing for the address
(RFC 5227, 2.1.1; RFC 4862, 5.4.3).
"""


class Device(NamedTuple):
    """What the neighbours know of a network device. After any change they need an announcement."""

    name: str
    link_address: bytes
    """The 6-byte Ethernet address, or empty for other kinds of device."""
    number: int
    """The interface index."""
    carrier_changes: int
    """It reveals a loss of the carrier that was over before the guard looked."""
    is_router: bool


def describe(link: Link, family: int) -> Device:
    """Return a network device as the neighbours of this address family see it."""
    name, is_router = link.names[0], False
    if family == socket.AF_INET6:
        with suppress(OSError):  # the device has gone, or has no IPv6
            is_router = Path("/proc/sys/net/ipv6/conf", name, "forwarding").read_bytes().strip() != b"0"
    link_address = link.link_address if link.hardware == ARPHRD_ETHER else b""
    return Device(name, link_address, link.number, link.carrier_changes, is_router)


class Neighbours:
    """Sends probes and announcements on any network device, and listens for other hosts' claims."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._packets: socket.socket | None = None
        """The packet socket for sending, opened on first use."""
        self._probed: dict[tuple[bytes, str], tuple[Device, ClaimCallback]] = {}
        """The probes by address and device name. A link-local address can be on several devices."""
        self._listeners: dict[int, socket.socket] = {}
        """The receiving sockets, keyed by address length: 4 for ARP, 16 for neighbour discovery."""
        self._closing: Timer | None = None

    def listen(self, device: Device, address: bytes, on_claim: ClaimCallback) -> None:
        """Report other hosts' claims to an address until `forget` is called. Raises OSError."""
        if len(address) not in self._listeners:
            listener = _arp_listener() if len(address) == 4 else _discovery_listener()
            self._listeners[len(address)] = listener
            receive = self._receive_arp if len(address) == 4 else self._receive_discovery
            self._loop.watch(listener.fileno(), partial(_receive_waiting, receive, listener))
        self._probed[address, device.name] = device, on_claim
        self._set_membership(device, address, IPV6_JOIN_GROUP)

    def _set_membership(self, device: Device, address: bytes, option: int) -> None:
        """Join or leave the multicast group to which probes for an IPv6 address are sent."""
        if len(address) == 16:
            group = _solicited_node(address) + struct.pack("=I", device.number)
            with suppress(OSError):  # the device has gone
                self._listeners[16].setsockopt(socket.IPPROTO_IPV6, option, group)

    def forget(self, device: Device, address: bytes) -> None:
        """Stop listening for claims to an address."""
        self._probed.pop((address, device.name), None)
        self._set_membership(device, address, IPV6_LEAVE_GROUP)
        if self._closing is not None:
            self._closing.cancel()
        self._closing = self._loop.call_later(LINGER_TIME, self._close)

    def _close(self) -> None:
        if not self._probed:
            for listener in self._listeners.values():
                self._loop.forget(listener.fileno())
                listener.close()
            self._listeners.clear()

    def _report_claim(self, address: bytes, owner: bytes, name: str, *, is_probe: bool = False) -> None:
        device, on_claim = self._probed.get((address, name), (None, None))
        if device is not None and on_claim is not None and owner != device.link_address:
            on_claim(owner, is_probe)

    def _receive_arp(self, listener: socket.socket) -> None:
        message, (name, *_) = listener.recvfrom(256)
        if len(message) >= _ARP.size:
            *_, operation, owner, address, _, target = _ARP.unpack_from(message)
            if any(address):
                self._report_claim(address, owner, name)
            elif operation == REQUEST:
                self._report_claim(target, owner, name, is_probe=True)

    def _receive_discovery(self, listener: socket.socket) -> None:
        message, extras, _, (source, *_) = listener.recvmsg(2048, socket.CMSG_SPACE(_PACKET_INFO.size))
        if len(message) >= _NEIGHBOUR.size and extras:
            name = socket.if_indextoname(_PACKET_INFO.unpack(extras[0][2])[1])
            kind, _, _, _, address = _NEIGHBOUR.unpack_from(message)
            if kind == ADVERTISEMENT:
                self._report_claim(address, _option(message, TARGET_LINK_ADDRESS), name)
            elif source == "::":
                self._report_claim(address, _option(message, NONCE), name, is_probe=True)

    def probe(self, device: Device, address: bytes) -> None:
        """Send one duplicate address probe, from the unspecified source address. Raises OSError."""
        if len(address) == 4:
            self._send_arp(device, REQUEST, bytes(4), address)
        else:
            solicitation = _NEIGHBOUR.pack(SOLICITATION, 0, 0, 0, address) + _pack_option(NONCE, device)
            self._send_ipv6(device, bytes(16), _solicited_node(address), solicitation)

    def announce(self, device: Device, address: bytes) -> None:
        """Announce an address by gratuitous ARP or neighbour advertisement. Raises OSError."""
        if len(address) == 4:
            # Some systems learn from requests only, others from replies.
            self._send_arp(device, REQUEST, address, address)
            self._send_arp(device, REPLY, address, address)
        else:
            # Without the Router flag, hosts delete their default route through the address (RFC 4861, 7.2.5).
            flags = OVERRIDE | (ROUTER if device.is_router else 0)
            head = _NEIGHBOUR.pack(ADVERTISEMENT, 0, 0, flags, address)
            self._send_ipv6(device, address, ALL_NODES, head + _pack_option(TARGET_LINK_ADDRESS, device))

    def _send_arp(self, device: Device, operation: int, sender: bytes, address: bytes) -> None:
        own = device.link_address
        target = BROADCAST if operation == REPLY else bytes(6)
        message = _ARP.pack(ARPHRD_ETHER, 0x0800, 6, 4, operation, own, sender, target, address)
        self._send(device, ETH_P_ARP, BROADCAST, message)

    def _send_ipv6(self, device: Device, source: bytes, target: bytes, message: bytes) -> None:
        pseudo = source + target + struct.pack("!II", len(message), socket.IPPROTO_ICMPV6)
        message = message[:2] + struct.pack("!H", checksum(pseudo + message)) + message[4:]
        # Hosts accept neighbour discovery only with hop limit 255, which proves that no router forwarded it.
        head = _IPV6.pack(6 << 28, len(message), socket.IPPROTO_ICMPV6, 255, source, target)
        self._send(device, ETH_P_IPV6, b"\x33\x33" + target[12:], head + message)

    def _send(self, device: Device, protocol: int, target: bytes, message: bytes) -> None:
        if self._packets is None:
            self._packets = _packet_socket(0)
        self._packets.sendto(message, (device.name, protocol, 0, ARPHRD_ETHER, target))


def _receive_waiting(receive: Callable[[socket.socket], None], listener: socket.socket) -> None:
    """Read all waiting packets, so that a probe's timer does not overtake a claim that has arrived."""
    for _ in range(PACKETS_AT_ONCE_MAX):
        try:
            receive(listener)
        except BlockingIOError:
            return
        except OSError:  # the packet's device has gone
            continue


def _solicited_node(address: bytes) -> bytes:
    return SOLICITED_NODE[:13] + address[13:]


def _pack_option(kind: int, device: Device) -> bytes:
    return bytes((kind, 1)) + device.link_address


def _option(message: bytes, kind: int) -> bytes:
    """Return the first 6 bytes of a neighbour discovery option, or b"" if it is absent."""
    at = _NEIGHBOUR.size
    while at + 8 <= len(message) and message[at + 1]:
        if message[at] == kind:
            return message[at + 2 : at + 8]
        at += 8 * message[at + 1]
    return b""


def _packet_socket(protocol: int) -> socket.socket:
    kind = socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK
    return socket.socket(socket.AF_PACKET, kind, socket.htons(protocol))


def _arp_listener() -> socket.socket:
    return _packet_socket(ETH_P_ARP)


def _discovery_listener() -> socket.socket:
    kind = socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK
    listener = socket.socket(socket.AF_INET6, kind, socket.IPPROTO_ICMPV6)
    # struct icmp6_filter has one bit for each blocked type, in native byte order.
    blocked = [0xFFFFFFFF] * 8
    for kind in (SOLICITATION, ADVERTISEMENT):
        blocked[kind // 32] ^= 1 << kind % 32
    listener.setsockopt(socket.IPPROTO_ICMPV6, ICMP6_FILTER, struct.pack("=8I", *blocked))
    listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
    return listener


def checksum(data: bytes) -> int:
    """Return the Internet checksum (RFC 1071)."""
    data += b"\0" * (len(data) % 2)
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF
