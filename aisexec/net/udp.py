"""The udp transport: messages are sent by multicast or broadcast, and tokens by unicast."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from aisexec.exit_codes import ExitCode
from aisexec.net.addresses import family_of, sockaddr
from aisexec.net.base import Log, NetError
from aisexec.net.datagram import DatagramTransport, Peer
from aisexec.net.interfaces import ABSENT, Interface
from aisexec.net.limits import UDP_BUFFER_SIZE
from aisexec.net.settings import NetworkSettings
from aisexec.net.sockets import (
    join_group,
    leave_group,
    set_multicast_sender,
    set_priority,
    set_receive_buffer,
    set_send_buffer,
)

_BROADCAST: Final = "255.255.255.255"


class UdpTransport(DatagramTransport):
    """Uses three sockets: one receives multicast, one receives tokens, and one sends from mcastport - 1."""

    def __init__(
        self, settings: NetworkSettings, log: Log, clock: Callable[[], float] = time.monotonic
    ) -> None:
        super().__init__(settings, log, clock)
        self._group = _BROADCAST if settings.broadcast else settings.mcast_address
        self._check_group()
        self._accepts = self._is_foreign if settings.broadcast else None
        self._all: Peer
        self._send_address: tuple[str, int] = (settings.local_address, settings.port - 1)
        self._joined: Interface | None = None

    def _check_group(self) -> None:
        s = self.settings
        try:
            fits = family_of(self._group) == self._family
        except ValueError:
            raise NetError(f"mcastaddr {self._group!r} is not an IP address.", ExitCode.FATAL_ERROR) from None
        if not fits:
            raise NetError(
                f"{'broadcast' if s.broadcast else 'mcastaddr'} {self._group} does not match the address"
                f" {s.local_address} of this node: one is IPv4, the other IPv6.",
                ExitCode.FATAL_ERROR,
            )

    def _open_sockets(self, link: Interface) -> list[socket.socket]:
        s = self.settings
        self._all = Peer.at("all nodes", sockaddr(self._group, s.port, link.number))
        token_address = sockaddr(s.local_address, s.port, link.number)
        send_address = sockaddr(s.local_address, s.port - 1, link.number)
        self._send_address = send_address[:2]

        # Unlike corosync, do not set SO_REUSEADDR on the unicast sockets: a second daemon could then silently
        # take over this one's frames.
        self._sender = self._socket()
        self._bind(self._sender, send_address, "sending")
        self._token_receiver = self._socket()
        self._bind(self._token_receiver, token_address, "tokens")
        self._group_receiver = self._socket()
        self._group_receiver.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)

        set_priority(self._sender, self._log)
        set_send_buffer(self._sender, UDP_BUFFER_SIZE, "sending", self._log)
        set_receive_buffer(self._group_receiver, UDP_BUFFER_SIZE, "multicast", self._log)
        if s.broadcast:
            self._sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            self._group_receiver.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        elif link is not ABSENT:
            self._join(link)
        self._bind(self._group_receiver, self._all.address, "multicast")
        self.sender, self.broadcast_address = self._sender.fileno(), self._all.raw
        self._reads_tokens(self._token_receiver)
        self.messages = self._source(self._group_receiver, self._accepts)
        return [self._token_receiver, self._group_receiver]

    def _join(self, link: Interface) -> None:
        local = self.settings.local_address
        set_multicast_sender(self._sender, local, link.number, self.settings.ttl)
        join_group(self._group_receiver, self._group, local, link.number)
        self._joined = link

    def _restore_link(self, link: Interface) -> None:
        if self.settings.broadcast:
            return
        if self._joined is not None:
            # The kernel forgets the membership with the interface, but the socket's own list still
            # names it and would refuse a second join.
            with suppress(OSError):
                leave_group(
                    self._group_receiver, self._group, self.settings.local_address, self._joined.number
                )
            self._joined = None
        self._join(link)

    def _is_foreign(self, sender: tuple[str, int]) -> bool:
        # IP_MULTICAST_LOOP does not apply to broadcasts, so the kernel delivers our own.
        if sender != self._send_address:
            return True
        self.stats.own_echoes += 1
        return False

    def _destinations(self) -> Iterable[Peer]:
        return [self._all, *super()._destinations()]
