"""Exchanges frames with the other nodes through one endpoint, and keeps the routes to them up to date.

A node's queue pair has a new number after each restart, and datagrams to the old one vanish without an error.
A node is therefore looked up again when it sends from another queue pair, or stops answering pings.
"""

from __future__ import annotations

import os
from collections import deque
from dataclasses import dataclass, field

from aisexec.net.addresses import SockAddr, sockaddr
from aisexec.net.base import NetStats, Received
from aisexec.net.limits import RECEIVE_SIZE_MAX
from aisexec.net.rdma import wire
from aisexec.net.rdma.endpoint import Endpoint, Found, NotFound
from aisexec.net.rdma.limits import HELD_FRAMES_MAX, LOOKUP_TICKS, PINGS_MISSED, PINGS_MISSED_WARNED
from aisexec.net.rdma.queue_pair import Route
from aisexec.net.reports import Reports
from aisexec.net.settings import NetworkSettings
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING


@dataclass(slots=True)
class Peer:
    """Another node of the nodelist."""

    nodeid: int
    address: SockAddr
    mtu: int
    """The size of the longest datagram that both nodes use."""
    route: Route | None = None
    seen_qpn: int | None = None
    """The queue pair from which the node has sent since the last lookup ended."""
    lookup_age: int | None = None
    """The ticks since the running lookup began, or None if there is none."""
    may_hurry: bool = True
    """False once a datagram has started a lookup in this tick. Forged ones thus cannot cause a flood."""
    missed_pings: int = 0
    is_reported: bool = False
    """True if the log has said that the node cannot be reached, and it has not been found since."""
    held: deque[bytes] = field(default_factory=lambda: deque(maxlen=HELD_FRAMES_MAX))
    """The last frames to the node during the running lookup and this tick."""
    reassembly: wire.Reassembly = field(default_factory=wire.Reassembly)

    @property
    def name(self) -> str:
        return f"node {self.nodeid} at {self.address[0]}"

    @property
    def needs_lookup(self) -> bool:
        route = self.route
        return route is None or self.seen_qpn not in (None, route.qpn) or self.missed_pings >= PINGS_MISSED


class Peers:
    """The other nodes as seen through `endpoint`. Every method passes on the endpoint's RdmaError."""

    def __init__(
        self,
        endpoint: Endpoint,
        settings: NetworkSettings,
        interface_index: int,
        stats: NetStats,
        reports: Reports,
    ) -> None:
        self.endpoint = endpoint
        self._interface_index = interface_index
        self._stats = stats
        self._reports = reports
        number = int.from_bytes(os.urandom(4))
        self._encoder = wire.Encoder(settings.local_address, settings.port, endpoint.mtu, number)
        self._by_nodeid: dict[int, Peer] = {}
        self._by_sender: dict[bytes, Peer] = {}

    @property
    def has_unanswered_pings(self) -> bool:
        """True if a node that has a route did not answer the last ping."""
        return any(peer.route is not None and peer.missed_pings for peer in self._by_nodeid.values())

    def set_members(self, settings: NetworkSettings) -> None:
        """Apply a nodelist, and look up the nodes that are new."""
        wanted = {
            nodeid: sockaddr(address, settings.port, self._interface_index)
            for nodeid, address in settings.members.items()
            if nodeid != settings.nodeid and address
        }
        for peer in list(self._by_nodeid.values()):
            if wanted.get(peer.nodeid) != peer.address:
                self._cancel_lookup(peer)
                self._set_route(peer, None)
                del self._by_nodeid[peer.nodeid], self._by_sender[wire.pack_address(peer.address[0])]
        for nodeid, address in wanted.items():
            if nodeid not in self._by_nodeid:
                peer = Peer(nodeid, address, self.endpoint.mtu)
                self._by_nodeid[nodeid] = self._by_sender[wire.pack_address(address[0])] = peer
                self._look_up(peer)

    # Sending

    def broadcast(self, frames: list[bytes]) -> None:
        """Send frames to the multicast group if it has been joined, and otherwise to each node."""
        peers = self._by_nodeid.values()
        if self.endpoint.group is not None:
            mtu = min((peer.mtu for peer in peers), default=self.endpoint.mtu)
            self._send(self.endpoint.group, self._encoder.split(frames, mtu))
            return
        for peer in peers:
            self._send_frames(peer, frames)

    def unicast(self, nodeid: int, frames: list[bytes]) -> None:
        """Send frames to another node of the nodelist."""
        self._send_frames(self._by_nodeid[nodeid], frames)

    def _send_frames(self, peer: Peer, frames: list[bytes]) -> None:
        if peer.lookup_age is not None:
            peer.held += frames
        if peer.route is not None:
            self._send(peer.route, self._encoder.split(frames, peer.mtu))

    def _send(self, route: Route, datagrams: list[bytes]) -> None:
        stats = self._stats
        count = self.endpoint.send(route, datagrams)
        if count:
            stats.sent_frames += count
            stats.sent_bytes += sum(map(len, datagrams[:count]))
            stats.continuous_send_failures = 0
        if dropped := len(datagrams) - count:
            stats.send_dropped += dropped
            stats.continuous_send_failures += dropped
            text = (
                f"The send queue of RDMA port {self.endpoint.port.name} is full, so frames are dropped:"
                " traffic is faster than the network, or the port is blocked. The frames are retransmitted."
                " If this recurs, look for congestion and for Ethernet PAUSE frames."
            )
            self._reports.report("send queue", "", LOG_WARNING, text)

    # Receiving

    def receive(self) -> list[Received]:
        """Read the datagrams that have arrived, and return the frames that are complete."""
        stats, frames = self._stats, []
        for datagram, qpn in self.endpoint.receive():
            header = wire.parse(datagram)
            if header is None:
                self._on_foreign()
                continue
            if (peer := self._sender(header)) is None:
                continue
            stats.received_frames += 1
            stats.received_bytes += len(datagram)
            peer.mtu = min(header.mtu, self.endpoint.mtu)
            self._on_seen(peer, qpn)
            if header.kind == wire.Kind.FRAME:
                if (frame := self._reassemble(peer, header, datagram)) is not None:
                    frames.append((frame, peer.address[0]))
            elif header.kind == wire.Kind.PONG:
                peer.missed_pings = 0
            elif peer.route is not None:
                self._send(peer.route, [self._encoder.pong])
        return frames

    def _sender(self, header: wire.Header) -> Peer | None:
        """Return the node that has sent a datagram. Count the datagram if no other node has."""
        is_our_port = header.port == self._encoder.port
        if is_our_port and (peer := self._by_sender.get(header.sender)) is not None:
            return peer
        if is_our_port and header.sender == self._encoder.sender:
            self._stats.own_echoes += 1
            return None
        self._stats.rejected_unlisted += 1
        sender = wire.unpack_address(header.sender)
        why = "the address is not in the nodelist" if is_our_port else f"it uses mcastport {header.port}"
        text = (
            f"Packet rejected from {sender}: {why}. If it is a node of this cluster, give all nodes the same"
            " configuration; otherwise give each cluster its own mcastaddr."
        )
        self._reports.report("unlisted", sender, LOG_WARNING, text)
        return None

    def _on_foreign(self) -> None:
        self._stats.refused["foreign"] += 1
        text = (
            "Received an RDMA datagram in an unknown format: another program, such as corosync 1.x or 2.x,"
            " uses the same multicast group. Stop it or choose another mcastaddr. Ignoring."
        )
        self._reports.report("foreign datagram", "", LOG_WARNING, text)

    def _reassemble(self, peer: Peer, header: wire.Header, datagram: bytes) -> bytes | None:
        try:
            return peer.reassembly.add(header, datagram[wire.HEADER_SIZE :])
        except wire.OversizedError:
            self._stats.rejected_oversized += 1
            text = f"Received too big message from {peer.name}: more than {RECEIVE_SIZE_MAX} bytes. Ignoring."
            self._reports.report("oversized", peer.name, LOG_ERR, text)
            return None

    # Routes

    def _on_seen(self, peer: Peer, qpn: int) -> None:
        """Look up a node at once if it sends from an unknown queue pair.

        Headers are not authenticated, so a datagram never changes a route by itself.
        """
        if qpn == peer.seen_qpn:
            return
        peer.seen_qpn = qpn
        if peer.may_hurry and (peer.route is None or peer.route.qpn != qpn):
            peer.may_hurry = False
            self._cancel_lookup(peer)  # its question may have been lost while the node was away
            self._look_up(peer)

    def on_tick(self) -> None:
        """Ping the nodes, and start or abandon lookups."""
        for peer in self._by_nodeid.values():
            peer.may_hurry = True
            peer.held.clear()
            if peer.lookup_age is not None:
                peer.lookup_age += 1
                if peer.lookup_age > LOOKUP_TICKS:
                    self._cancel_lookup(peer)
                    self._on_not_found(peer, "it does not answer")
            if peer.lookup_age is None and peer.needs_lookup:
                self._look_up(peer)
            self._ping(peer)

    def on_events(self) -> None:
        """Handle the endpoint's events."""
        for result in self.endpoint.handle_events():
            peer = self._by_sender[wire.pack_address(result.address[0])]
            if isinstance(result, Found):
                self._on_found(peer, result.route)
            else:
                self._on_not_found(peer, result.reason)

    def _ping(self, peer: Peer) -> None:
        if peer.route is not None:
            peer.missed_pings += 1
            self._send(peer.route, [self._encoder.ping(peer.mtu)])

    def _look_up(self, peer: Peer) -> None:
        peer.lookup_age = 0
        if isinstance(result := self.endpoint.look_up(peer.address), NotFound):
            self._on_not_found(peer, result.reason)

    def _cancel_lookup(self, peer: Peer) -> None:
        if peer.lookup_age is not None:
            peer.lookup_age = None
            self.endpoint.cancel_lookup(peer.address)

    def _on_found(self, peer: Peer, route: Route) -> None:
        is_new = peer.route is None or peer.route.qpn != route.qpn
        held = self._end_lookup(peer)
        peer.is_reported = False
        self._set_route(peer, route)
        if is_new:
            peer.missed_pings = 0
            self._ping(peer)  # it tells the node that this one is there
            self._send_frames(peer, held)
        elif peer.missed_pings >= PINGS_MISSED_WARNED:
            text = (
                f"RDMA finds {peer.name}, but it does not answer datagrams of {peer.mtu} bytes. Check the MTU"
                " of the switches or lower totem.netmtu, and check that its nodelist has this node."
            )
            self._reports.report("no pong", peer.name, LOG_WARNING, text)

    def _on_not_found(self, peer: Peer, reason: str) -> None:
        self._end_lookup(peer)
        if peer.route is not None and peer.missed_pings < PINGS_MISSED:
            return  # the route works, though lookups do not, as while InfiniBand has no subnet manager
        # Datagrams to a dead machine would wait for its link address, and block Soft-RoCE's send queue.
        self._set_route(peer, None)
        if not peer.is_reported:
            peer.is_reported = True
            text = (
                f"Cannot reach {peer.name} over RDMA: {reason}. If its daemon runs with the same transport"
                " and mcastport, test the path with udaddy."
            )
            self._reports.report(reason, peer.name, LOG_NOTICE, text)

    def _end_lookup(self, peer: Peer) -> list[bytes]:
        """Note that a lookup has ended, and return the frames that were held for it."""
        held = list(peer.held)
        peer.held.clear()
        peer.lookup_age = peer.seen_qpn = None
        return held

    def _set_route(self, peer: Peer, route: Route | None) -> None:
        before, peer.route = peer.route, route
        if before is not None:
            self.endpoint.release(before)
