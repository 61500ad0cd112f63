"""Opens one socket for each link, bound to this node's address on that link."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Final, NamedTuple

import gevent

from aisexec.exit_codes import ExitCode
from aisexec.net._datagrams import Source
from aisexec.net.addresses import from_raw, sockaddr
from aisexec.net.base import Log, NetError
from aisexec.net.hints import RETRYABLE_BIND_ERRORS, bind_failed
from aisexec.net.interfaces import find_interface
from aisexec.net.knet.settings import KnetSettings, LinkSettings
from aisexec.net.knet.sockets import link_socket
from aisexec.net.limits import BIND_PAUSE, BIND_RETRIES, RECEIVE_SIZE_MAX, SENDERS_KNOWN_MAX
from aisexec.net.segmentation import enable_gro
from aisexec.net.sockets import device_mtu
from aisexec.totem.types import LOG_DEBUG, LOG_INFO, LOG_WARNING

DEFAULT_MTU: Final = 1500


class LinkSocket(NamedTuple):
    """The socket of one link."""

    link: LinkSettings
    socket: socket.socket
    fd: int
    interface: int
    source: Source

    @property
    def device_mtu(self) -> int:
        """The interface's MTU, or DEFAULT_MTU while the interface does not exist."""
        try:
            return device_mtu(self.socket, socket.if_indextoname(self.interface))
        except OSError:
            return DEFAULT_MTU


class LinkSockets:
    """The sockets of all links. `accepts` decides from its address and port whether a sender is allowed."""

    def __init__(self, log: Log, accepts: Callable[[str, int], bool]) -> None:
        self.by_link: dict[int, LinkSocket] = {}
        self._log = log
        self._accepts = accepts

    def open(self, settings: KnetSettings, link: LinkSettings, *, retry: bool) -> LinkSocket:
        """Open a link's socket, or raise NetError. With `retry`, first retry a failed bind for a while."""
        address = link.addresses[settings.nodeid]
        self._log(LOG_INFO, f"Configuring link {link.number}")
        try:
            interface = find_interface(address)
            made = link_socket(address, link.number, settings.dscp, settings.small_buffers, self._log)
        except OSError as error:
            text = f"Cannot open a socket for link {link.number}: {error.strerror} ({error.errno})."
            raise NetError(text, ExitCode.FATAL_ERROR) from None
        index = interface.number if interface is not None else 0
        try:
            self._bind(made, link, address, index, BIND_RETRIES if retry else 0)
        except NetError:
            made.close()
            raise
        enable_gro(made)
        source = Source(made.fileno(), lambda packed, size: self._check_sender(source.names, packed, size))
        opened = LinkSocket(link, made, made.fileno(), index, source)
        self.by_link[link.number] = opened
        self._log(
            LOG_INFO, f"Configured link number {link.number}: local addr: {address}, port={link.port}"
        )
        return opened

    def _bind(
        self, made: socket.socket, link: LinkSettings, address: str, index: int, retries: int
    ) -> None:
        local = sockaddr(address, link.port, index)
        for attempt in range(1, retries + 2):
            try:
                made.bind(local)
                return
            except OSError as error:
                text = bind_failed(error, local, f"link {link.number}")
                if error.errno not in RETRYABLE_BIND_ERRORS or attempt > retries:
                    raise NetError(text, ExitCode.FATAL_ERROR) from None
                self._log(LOG_WARNING if attempt == 1 else LOG_DEBUG, f"{text} Trying again.")
            gevent.sleep(BIND_PAUSE * attempt)

    def _check_sender(self, names: dict[bytes, str], packed: bytes, size: int) -> str | None:
        """Return the address of a new sender, or None if it is rejected or its datagram is too long."""
        address, port = from_raw(packed)
        if size > RECEIVE_SIZE_MAX or not self._accepts(address, port):
            return None
        if len(names) >= SENDERS_KNOWN_MAX:
            names.clear()
        names[packed] = address
        return address

    def device_mtus(self) -> dict[int, int]:
        """Return the interface MTU for each link number."""
        return {number: each.device_mtu for number, each in self.by_link.items()}

    def forget_senders(self) -> None:
        """Clear the caches of accepted senders, so that each sender is checked again."""
        for each in self.by_link.values():
            each.source.names.clear()

    def close(self, number: int) -> None:
        self.by_link.pop(number).socket.close()
