"""The Python part of the udp and udpu transports: sockets, errors, and interface checks."""

from __future__ import annotations

import itertools
import os
import socket
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import gevent

from aisexec.exit_codes import ExitCode
from aisexec.net._datagrams import Datagrams, Source, send
from aisexec.net.addresses import SockAddr, canonical, from_raw, is_link_local, raw, show, sockaddr
from aisexec.net.base import LinkChange, Log, NetError
from aisexec.net.hints import (
    FIREWALL,
    QUEUE_FULL_ERRORS,
    RETRYABLE_BIND_ERRORS,
    bind_failed,
    no_such_address,
    send_hint,
)
from aisexec.net.interfaces import ABSENT, Interface, find_interface
from aisexec.net.limits import RECEIVE_SIZE_MAX, SEND_FAILURES_WARNED, SENDERS_KNOWN_MAX, TURN_WAIT
from aisexec.net.path_probe import Path, PathProbes
from aisexec.net.segmentation import REFUSALS, GsoFallback, enable_gro
from aisexec.net.settings import NetworkSettings
from aisexec.net.single_link import READABLE, NotYetError, SingleLinkTransport
from aisexec.net.sockets import datagram_socket, device_mtu, set_receive_timeout
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING


class Peer(NamedTuple):
    """A destination address and its name in the log."""

    name: str
    address: SockAddr
    raw: bytes
    """The address as a `struct sockaddr`."""

    @classmethod
    def at(cls, name: str, address: SockAddr) -> Peer:
        """Return a peer whose `raw` is derived from `address`."""
        return cls(name, address, raw(address))


class DatagramTransport(Datagrams, SingleLinkTransport):
    """The base class of the udp and udpu transports."""

    def __init__(
        self, settings: NetworkSettings, log: Log, clock: Callable[[], float] = time.monotonic
    ) -> None:
        SingleLinkTransport.__init__(self, settings, log, clock)
        self._gso_fallback = GsoFallback()
        self._path_probes = PathProbes("netmtu", log, clock)
        self.nodeid = settings.nodeid
        if self._security is not None:
            self.sealing = self._security.batches
            self._security.reply_to_address = self._send_to_address
        self._learned: Mapping[int, str] = {}
        self._link: Interface | None = None
        self._peers: dict[int, Peer] = {}
        self._scope = 0
        """The interface index for link-local addresses."""
        self._sockets: list[socket.socket] = []
        self._watchers: list[Any] = []

    # Opening and closing

    def _open_sockets(self, link: Interface) -> list[socket.socket]:
        """Open and bind the sockets and register them with `Datagrams`. Return those to read from."""
        raise NotImplementedError

    def _restore_link(self, link: Interface) -> None:
        """Restore the socket settings that were lost while the interface was down. May raise OSError."""

    def start(self, on_ready: Callable[[], None]) -> None:
        """Open the sockets, retrying for a few seconds where that may help. Raise NetError on failure."""
        self._announce_test_loss()
        readable = self._retry(self._open_or_close)
        self._on_ready = on_ready
        loop = gevent.get_hub().loop
        for each in readable:
            enable_gro(each)
            watcher = loop.io(each.fileno(), READABLE)
            watcher.start(on_ready)
            self._watchers.append(watcher)
        if self.own_frames:
            self._wake_up_for_own_frames()
        if self._link is not None and self._link.up:
            self._log(LOG_NOTICE, f"The network interface [{self.settings.local_address}] is now up.")

    def _open_or_close(self) -> list[socket.socket]:
        try:
            return self._open()
        except NetError:
            self._close_sockets()
            raise
        except OSError as error:
            self._close_sockets()
            raise NetError(
                f"Cannot set up the sockets of transport {self.settings.transport} on"
                f" {self.settings.local_address}: {error.strerror} ({error.errno}).",
                ExitCode.FAILURE,
            ) from None

    def _open(self) -> list[socket.socket]:
        s = self.settings
        link = find_interface(s.local_address, s.interface_name, s.interface_index)
        if link is None:
            if is_link_local(s.local_address):  # it cannot be bound without its interface
                raise NotYetError(no_such_address(s), ExitCode.FATAL_ERROR)
            self._log(LOG_WARNING, f"{no_such_address(s)} This node is isolated until the address exists.")
            link = ABSENT
        elif not link.up:
            self._log(LOG_WARNING, f"Interface {link.name} is down; this node is isolated until it is up.")
        self._link = link
        self._scope = link.number
        self._find_peers()
        return self._open_sockets(link)

    def _find_peers(self) -> None:
        s = self.settings
        known = s.members or self._learned
        # Until a member's node id is learned, a negative number stands for it, so that it gets the JOINs.
        unknown = (address for address in s.member_addresses if canonical(address) not in known.values())
        self._peers = {
            nodeid: self._peer_at(f"node {nodeid}" if nodeid > 0 else "a member", address)
            for nodeid, address in (*known.items(), *zip(itertools.count(-1, -1), unknown))
            if nodeid != s.nodeid and address
        }
        self.addresses = {nodeid: peer.raw for nodeid, peer in self._peers.items()}
        self.orders.clear()

    def _peer_at(self, name: str, address: str) -> Peer:
        return Peer.at(name, sockaddr(address, self.settings.port, self._scope))

    def learn(self, addresses: Mapping[int, str]) -> None:
        self._learned = addresses
        self._on_nodelist_changed()

    def _on_nodelist_changed(self) -> None:
        for source in (self.tokens, self.messages):
            if source is not None:
                source.names.clear()  # accepted senders must be checked again
        self._find_peers()

    def _socket(self) -> socket.socket:
        made = datagram_socket(self._family, self.settings.dscp << 2)
        self._sockets.append(made)
        return made

    def _bind(self, made: socket.socket, address: SockAddr, purpose: str) -> None:
        try:
            made.bind(address)
        except OSError as error:
            text = bind_failed(error, address, purpose)
            if error.errno in RETRYABLE_BIND_ERRORS:
                raise NotYetError(text, ExitCode.FAILURE) from None
            raise NetError(text, ExitCode.FAILURE) from None

    def _close_sockets(self) -> None:
        for each in self._sockets:
            each.close()
        self._sockets.clear()
        self.tokens = self.messages = None
        self.sender = self.descriptor = -1

    def close(self) -> None:
        """Close the sockets and discard the frames not yet received."""
        for watcher in self._watchers:
            watcher.stop()
            watcher.close()
        self._watchers.clear()
        self._path_probes.close()
        super().close()
        self._close_sockets()

    # Receiving

    def _reads_tokens(
        self, receiver: socket.socket, accepts: Callable[[tuple[str, int]], bool] | None = None
    ) -> None:
        set_receive_timeout(receiver, TURN_WAIT)
        self.descriptor = receiver.fileno()
        self.tokens = self._source(receiver, accepts)

    def _source(
        self, receiver: socket.socket, accepts: Callable[[tuple[str, int]], bool] | None
    ) -> Source:
        """Return a Source for the socket. `accepts` filters the senders and counts those that it rejects."""

        def check_sender(packed: bytes, size: int) -> str | None:
            return self._check_sender(source.names, accepts, packed, size)

        source = Source(receiver.fileno(), check_sender)
        return source

    def _check_sender(
        self,
        names: dict[bytes, str],
        accepts: Callable[[tuple[str, int]], bool] | None,
        packed: bytes,
        size: int,
    ) -> str | None:
        """Return the name of a new sender, or None if it is rejected or its frame is too long."""
        sender = from_raw(packed)
        if size > RECEIVE_SIZE_MAX:
            self._oversized(sender[0])
            return None
        if self._may_be_unresolved(sender[0]) or (accepts is not None and not accepts(sender)):
            return None
        if len(names) >= SENDERS_KNOWN_MAX:
            names.clear()
        names[packed] = sender[0]
        return sender[0]

    def _may_be_unresolved(self, sender: str) -> bool:
        """Reject unknown senders while a node has no address: a ring with it could not pass the token."""
        addresses = self.settings.members.values()
        if all(addresses) or sender in (canonical(one) for one in addresses if one):
            return False
        self.stats.rejected_unlisted += 1
        text = (
            f"Packet rejected from {sender}: it may be from a node whose name does not resolve on this node."
            " Check DNS or /etc/hosts."
        )
        self._reports.report("unlisted", sender, LOG_WARNING, text)
        return True

    def _oversized(self, sender: str) -> None:
        self.stats.rejected_oversized += 1
        self._reports.report(
            "oversized",
            sender,
            LOG_ERR,
            f"Received too big message from {sender}: more than {RECEIVE_SIZE_MAX} bytes."
            " No cluster node sends such packets; check what else uses this port. Dropping packet.",
        )

    def receive_failed(self, number: int) -> None:
        self.stats.receive_errors += 1
        self._reports.report(
            "receive",
            str(number),
            LOG_WARNING,
            f"Receiving failed: {os.strerror(number)} ({number}). Check the network of this node.",
        )

    # Sending

    def send_slow_path(self, datagrams: list[bytes], address: bytes) -> None:
        self._send_to_peer(datagrams, next(peer for peer in self._destinations() if peer.raw == address))

    def _send_to_address(self, address: str, datagram: bytes) -> None:
        if self._sockets:
            self._send_to_peer([datagram], self._peer_at("a new node", address))

    def _send_to_peer(self, datagrams: list[bytes], peer: Peer) -> None:
        stats, fd, start = self.stats, self.sender, 0
        in_runs = len(datagrams) > 1 and self._gso_fallback.accepts_gso(peer.raw, self._clock)
        while start < len(datagrams):
            end, size, errnum, count = send(fd, datagrams, start, peer.raw, in_runs)
            if end > start:
                stats.sent_bytes += size
                stats.sent_frames += end - start
                stats.continuous_send_failures = 0
            if not errnum:
                break
            if count > 1 and errnum in REFUSALS:
                self._gso_fallback.refused(peer.raw, self._clock())
                self.accepts_gso = False
                in_runs = False
                start = end
            else:
                self._send_failed(errnum, peer, count)
                start = end + count
        self.accepts_gso = not self._gso_fallback

    def _destinations(self) -> Iterable[Peer]:
        return self._peers.values()

    def _send_failed(self, number: int, peer: Peer, count: int) -> None:
        stats = self.stats
        if number in QUEUE_FULL_ERRORS:
            stats.send_dropped += count
        else:
            stats.send_errors += count
        self._reports.report(
            f"send {number}",
            peer.name,
            LOG_WARNING,
            f"Cannot send to {peer.name} at {show(peer.address)}: {os.strerror(number)} ({number})."
            f" {send_hint(number, self.settings)}",
        )
        stats.continuous_send_failures += count
        if stats.continuous_send_failures > SEND_FAILURES_WARNED:
            self._reports.report("send failures", "", LOG_WARNING, FIREWALL)

    def send_as_is(self, nodeid: int, datagram: bytes) -> None:
        peer = self._peers.get(nodeid)
        if peer is None:
            self._unknown_node(nodeid, 1)
        elif self._sockets:
            self._send_to_peer([datagram], peer)

    # Watching the interface

    def check(self) -> LinkChange:
        """Check that the local address still exists, and restore the sockets if it has come back."""
        s = self.settings
        try:
            link = find_interface(s.local_address, s.interface_name, s.interface_index)
        except OSError as error:
            text = f"Cannot list the network interfaces: {error.strerror} ({error.errno})."
            self._reports.report("interfaces", "", LOG_WARNING, text)
            return LinkChange.NONE
        if link is None or not link.up:
            return self._link_down()
        if link == self._link:
            return LinkChange.NONE
        try:
            self._restore_link(link)
        except OSError as error:
            text = f"Cannot use interface {link.name} again: {error.strerror} ({error.errno})."
            self._reports.report("rejoin", link.name, LOG_ERR, text)
            return self._link_down()
        self._link = link
        self._log(LOG_NOTICE, f"The network interface [{s.local_address}] is now up.")
        return LinkChange.UP

    def check_path(self, nodeid: int, *, suspected: bool = False) -> None:
        peer, link = self._peers.get(nodeid), self._link
        if peer is None or link is None or not self._sockets:
            return
        local = sockaddr(self.settings.local_address, 0, link.number)
        with suppress(OSError):  # the interface has just gone
            mtu = device_mtu(self._sockets[0], link.name)
            self._path_probes.probe(Path(nodeid, peer.address[0], mtu, suspected), local, peer.address)

    def _link_down(self) -> LinkChange:
        if self._link is None or not self._link.up:
            return LinkChange.NONE
        self._link = None
        self._log(LOG_NOTICE, "The network interface is down.")
        return LinkChange.DOWN
