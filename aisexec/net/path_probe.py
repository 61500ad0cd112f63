"""Finds the path MTU to a node that does not get long frames, using ICMP echo (RFC 792, 4443)."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

import gevent

from aisexec.net.addresses import SockAddr
from aisexec.net.base import Log
from aisexec.net.knet.path_mtu import PathMtu
from aisexec.net.limits import PATH_PROBE_INTERVAL, PATH_PROBE_TIME
from aisexec.net.sockets import forbid_fragments
from aisexec.totem.types import LOG_WARNING

_ECHO: Final = struct.Struct("!BBHHH")
"""The ICMP echo header: type, code, checksum, id and sequence number, which holds the packet's size."""
_READABLE: Final = 1  # libev's EV_READ
_LATENCY: Final = 0.02
"""A generous estimate, in seconds, of the round-trip time in a cluster's network."""


class _Family:
    """The ICMP parameters that differ between IPv4 and IPv6."""

    def __init__(self, address: SockAddr) -> None:
        six = len(address) == 4
        self.family = socket.AF_INET6 if six else socket.AF_INET
        self.protocol = socket.IPPROTO_ICMPV6 if six else socket.IPPROTO_ICMP
        self.request, self.answer = (128, 129) if six else (8, 0)
        self.header = 40 if six else 20
        self.received_header = 0 if six else 20
        """The size of the IP header that a raw socket delivers; only IPv4 delivers one."""
        self.least = 1280 if six else 576
        """The packet size in bytes that every network supports."""


class PathProbe:
    """One search for a path MTU. It ends by calling `found` with the MTU, or None if no ping was answered."""

    def __init__(
        self,
        local: SockAddr,
        remote: SockAddr,
        device_mtu: int,
        clock: Callable[[], float],
        found: Callable[[int | None], object],
    ) -> None:
        """Start the search. Raise OSError on failure, which is PermissionError without CAP_NET_RAW."""
        self._of = _Family(remote)
        self._clock = clock
        self._found = found
        self._path = PathMtu(self._of.least, device_mtu, lambda: float("inf"), lambda size: size)
        self._identifier = int.from_bytes(os.urandom(2))
        self._heard_at = float("-inf")
        self._until = clock() + PATH_PROBE_TIME
        self._timer: Any = None
        self._socket = socket.socket(self._of.family, socket.SOCK_RAW, self._of.protocol)
        try:
            self._socket.setblocking(False)
            forbid_fragments(self._socket)
            self._socket.bind((local[0], 0, *local[2:]))
            self._socket.connect((remote[0], 0, *remote[2:]))
        except OSError:
            self._socket.close()
            raise
        loop = gevent.get_hub().loop
        self._watcher = loop.io(self._socket.fileno(), _READABLE)
        self._watcher.start(self._receive)
        self._timer = loop.timer(0.0, 0.02)
        self._timer.start(self._tick)

    def close(self) -> None:
        """Stop the search. Calling this twice is harmless."""
        for each in self._watcher, self._timer:
            each.stop()
            each.close()
        self._socket.close()

    def _tick(self) -> None:
        now, path = self._clock(), self._path
        sizes = path.probes(now, self._heard_at, _LATENCY)
        if path.searching and now < self._until:
            for size in {*sizes, self._of.least} if sizes else ():
                self._ask(size)
            return
        self.close()
        self._found(path.mtu if self._heard_at > 0 else None)

    def _ask(self, size: int) -> None:
        body = bytes(size - self._of.header - _ECHO.size)
        head = _ECHO.pack(self._of.request, 0, 0, self._identifier, size)
        # For ICMPv6 the kernel computes the checksum itself.
        head = _ECHO.pack(self._of.request, 0, _checksum(head), self._identifier, size)
        try:
            self._socket.send(head + body)
        except OSError:
            self._path.refused(size, self._clock())

    def _receive(self) -> None:
        while True:
            try:
                packet = self._socket.recv(self._of.received_header + _ECHO.size)
            except OSError:
                return
            if len(packet) < self._of.received_header + _ECHO.size:
                continue
            kind, _, _, identifier, size = _ECHO.unpack_from(packet, self._of.received_header)
            if kind == self._of.answer and identifier == self._identifier:
                self._heard_at = self._clock()
                self._path.answered(size, self._heard_at)


def _checksum(head: bytes) -> int:
    """Return the Internet checksum (RFC 1071) of a message with this header and a body of zeros."""
    total = sum(struct.unpack(f"!{len(head) // 2}H", head))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


class Path(NamedTuple):
    """A path to probe. `suspected` is set if the lost frames are not known to be long ones."""

    nodeid: int
    address: str
    device_mtu: int
    suspected: bool


class PathProbes:
    """Runs rate-limited path MTU searches for nodes that keep requesting long frames, and logs results."""

    def __init__(self, key: str, log: Log, clock: Callable[[], float]) -> None:
        """`key` is the option in the totem section that the log advises setting to the MTU."""
        self._key = key
        self._log = log
        self._clock = clock
        self._begun: dict[str, float] = {}
        self._running: dict[str, PathProbe] = {}
        """The searches in progress, by the node's address."""

    def probe(self, path: Path, local: SockAddr, remote: SockAddr) -> None:
        """Start a search for the path's MTU, unless one was started recently; see Transport.check_path()."""
        now = self._clock()
        if now - self._begun.get(path.address, float("-inf")) < PATH_PROBE_INTERVAL:
            return
        self._begun[path.address] = now
        found = partial(self._log_result, path)
        try:
            self._running[path.address] = PathProbe(local, remote, path.device_mtu, self._clock, found)
        except OSError as error:
            self._advise(path, f"Cannot probe the path MTU: {error.strerror}.")

    def _log_result(self, path: Path, mtu: int | None) -> None:
        del self._running[path.address]
        if mtu is None:
            self._advise(path, "It does not answer pings.")
        elif mtu < path.device_mtu:
            self._log(
                LOG_WARNING,
                f"Packets of more than {mtu} bytes are lost between this node and node {path.nodeid} at"
                f" {path.address}, but the interface's MTU is {path.device_mtu}: set '{self._key}: {mtu}' in"
                " the totem section on all nodes and restart them, or correct the MTU of the interfaces or"
                " the network.",
            )

    def _advise(self, path: Path, why: str) -> None:
        if not path.suspected:
            self._log(
                LOG_WARNING,
                f"Long packets seem to get lost on the way to node {path.nodeid} at {path.address}. {why} Try"
                f" '{self._key}: 1280' in the totem section on all nodes, and compare the MTU of all"
                " interfaces and of the network.",
            )

    def close(self) -> None:
        """Stop all searches."""
        while self._running:
            self._running.popitem()[1].close()
