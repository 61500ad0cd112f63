"""Link monitoring with pings and MTU probes (docs/protocol/knet.md, 5 and 6)."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from aisexec.net.knet.heartbeat import NEVER
from aisexec.net.knet.keys import Keys
from aisexec.net.knet.link import Host, Link
from aisexec.net.knet.sizes import ip_overhead
from aisexec.net.knet.topology import Topology
from aisexec.net.knet.wire import PING, PROBE, VERSION, Header, PacketType, Ping, Probe

_TIME: Final = struct.Struct("<qq")

PAUSE_THRESHOLD: Final = 0.2
"""If a timer fires more than this many seconds late, missing pongs are blamed on this node's own pause."""

CONFIRMATION_SHARE: Final = 1 / 4
"""Once an unreachable node has answered, the next ping follows after this fraction of `retry_interval`."""


class Control:
    """Monitors all links. handle_timer() must be called at `next_timer`."""

    def __init__(
        self,
        topology: Topology,
        keys: Keys,
        seq: Callable[[], int],
        send: Callable[[Link, bytes], int],
        now: float,
    ) -> None:
        """`seq` returns the last frame's number. `send` sends a packet and returns its datagram's size."""
        self.next_timer = now
        self.early = float("inf")
        """The time from which pings may be sent early, together with a frame."""
        self.retry_interval: float | None = None
        """If set, a node to which no link is up is pinged at least this often."""
        self._topology = topology
        self._keys = keys
        self._seq = seq
        self._send = send

    def _header(self, kind: PacketType) -> Header:
        return Header(VERSION, kind, self._topology.settings.nodeid, VERSION)

    def wake(self, at: float) -> None:
        """Ensure that handle_timer() is called no later than `at`."""
        self.next_timer = min(self.next_timer, at)

    # Received packets.

    def receive(self, host: Host, link: Link, kind: int, packet: bytes, now: float) -> None:
        """Handle a ping, pong, probe or probe answer. Malformed and unknown packets are ignored."""
        if kind == PacketType.PING and len(packet) == PING.size:
            self._on_ping(host, link, PING.unpack(packet), now)
            if link.heartbeat.up and now >= link.heartbeat.early:
                self._ping_in_time(link, now)  # only when due: pings can be forged
        elif kind == PacketType.PONG and len(packet) == PING.size:
            self._on_pong(link, PING.unpack(packet), now)
        elif kind == PacketType.PROBE and len(packet) >= PROBE.size:
            link.stats.rx_pmtu_packets += 1
            link.stats.rx_pmtu_bytes += len(packet)
            answer = PROBE.unpack(packet)._replace(header=self._header(PacketType.PROBE_ANSWER))
            self._send(link, PROBE.pack(answer))
        elif kind == PacketType.PROBE_ANSWER and len(packet) == PROBE.size:
            before = link.path.mtu
            link.path.answered(int.from_bytes(PROBE.unpack(packet).size, "little"), now)
            self._topology.mtu_changed(link, before)
            self._plan()

    def _on_ping(self, host: Host, link: Link, ping: Ping, now: float) -> None:
        link.stats.rx_ping_packets += 1
        link.stats.rx_ping_bytes += PING.size
        seconds, nanoseconds = _TIME.unpack(ping.time)
        if link.ping_clock.shows_two_senders(seconds, nanoseconds, now):
            self._topology.note_duplicate(link)
        if not ping.timed:
            host.incoming.follow(ping.seq)
        elif not ping.seq:
            host.incoming.begin()
        pong = ping._replace(header=self._header(PacketType.PONG))
        link.stats.tx_pong_packets += 1
        link.stats.tx_pong_bytes += self._send(link, PING.pack(pong))

    def _on_pong(self, link: Link, pong: Ping, now: float) -> None:
        link.stats.rx_pong_packets += 1
        link.stats.rx_pong_bytes += PING.size
        seconds, nanoseconds = _TIME.unpack(pong.time)
        first = link.heartbeat.heard_at == NEVER
        sent_at = seconds + nanoseconds / 1e9
        came_up = link.heartbeat.pong(sent_at, now)
        if first and not self._topology.settings.mtu:
            link.path.search(now)
            self.wake(now)
        if came_up:
            self._topology.came_up(link)
        if self._has_choice(link):
            link.loss.on_pong(sent_at)
            self._topology.compare_loss(link, now)
        self._retry_soon(link, now, CONFIRMATION_SHARE)
        self._plan()

    def _has_choice(self, link: Link) -> bool:
        """Return whether this node chooses one of several links to the link's node."""
        topology = self._topology
        return len(topology.hosts[link.nodeid].links) > 1 and topology.settings.mode == "passive"

    # Sending.

    def ping_all(self, now: float) -> None:
        """Ping all links now, so that nodes that get few of our frames can track their sequence numbers."""
        for link in self._topology.links:
            self._ping(link, now, timed=False)

    def piggyback_pings(self, now: float) -> None:
        """Send the pings and probes that are nearly due, while the other nodes are awake anyway."""
        for link in self._topology.links:
            if link.heartbeat.up:
                self._ping_and_probe(link, now, pings=now >= link.heartbeat.early)
        self._plan()

    def _ping(self, link: Link, now: float, *, timed: bool) -> None:
        clock = _TIME.pack(int(now), int(now % 1 * 1e9))
        ping = Ping(self._header(PacketType.PING), link.number, clock, self._seq(), int(timed))
        link.stats.tx_ping_packets += 1
        link.stats.tx_ping_bytes += self._send(link, PING.pack(ping))

    def _probe(self, link: Link, size: int) -> None:
        room = self._keys.overhead.packet_max(size - ip_overhead(link.ipv6))
        probe = Probe(self._header(PacketType.PROBE), link.number, size.to_bytes(2, "little"))
        link.stats.tx_pmtu_packets += 1
        link.stats.tx_pmtu_bytes += self._send(link, PROBE.pack(probe).ljust(room, b"\0"))

    # Timers.

    def handle_timer(self, now: float) -> None:
        """Send due pings and probes, and take silent links down. Receive pending packets first."""
        late = now - self.next_timer
        links = list(self._topology.links)
        pings = any(now >= link.heartbeat.next_ping for link in links)
        for link in links:
            if late > PAUSE_THRESHOLD:
                link.heartbeat.extend_deadlines(late)
            self._check_link(link, now, pings=pings)
        self._plan()

    def _check_link(self, link: Link, now: float, *, pings: bool) -> None:
        heartbeat = link.heartbeat
        if heartbeat.up and now >= heartbeat.deadline:
            self._topology.went_down(link)
        self._ping_and_probe(link, now, pings=pings and now >= heartbeat.early)

    def _ping_and_probe(self, link: Link, now: float, *, pings: bool) -> None:
        if pings:
            self._ping_in_time(link, now)
        self._probe_mtu(link, now)

    def _ping_in_time(self, link: Link, now: float) -> None:
        self._ping(link, now, timed=True)
        link.heartbeat.pinged(now)
        if link.heartbeat.up and self._has_choice(link):
            link.loss.on_ping(now)
        self._retry_soon(link, now, 1.0)

    def _retry_soon(self, link: Link, now: float, share: float) -> None:
        if self.retry_interval is not None and not self._topology.hosts[link.nodeid].active:
            heartbeat, due = link.heartbeat, now + share * self.retry_interval
            heartbeat.next_ping = heartbeat.early = min(heartbeat.next_ping, due)

    def _probe_mtu(self, link: Link, now: float) -> None:
        if self._probes_mtu(link):
            heartbeat, path, before = link.heartbeat, link.path, link.path.mtu
            for size in path.probes(now, heartbeat.heard_at, heartbeat.latency):
                self._probe(link, size)
            self._topology.mtu_changed(link, before)

    def _probes_mtu(self, link: Link) -> bool:
        return not self._topology.settings.mtu and link.heartbeat.answers

    def _plan(self) -> None:
        """Recompute `next_timer` and `early` over all links. This runs for every pong."""
        timer = early = float("inf")
        probes = not self._topology.settings.mtu
        for host in self._topology.hosts.values():
            for link in host.links.values():
                heartbeat = link.heartbeat
                timer = min(timer, heartbeat.next_ping)
                up = heartbeat.up
                if up:
                    early = min(early, heartbeat.early)
                    timer = min(timer, heartbeat.deadline)
                if probes and (up or heartbeat.answers):
                    path = link.path
                    if up:
                        early = min(early, path.next_probe)
                    if path.next_probe < timer:  # latest_probe is never before next_probe
                        timer = min(timer, path.latest_probe)
        self.next_timer, self.early = timer, early

    # Errors from the kernel and from ICMP. A node's only link goes down on a ping timeout only: giving it up
    # early gains nothing, and it may be back in a moment.

    def unreachable(self, link: Link, now: float) -> None:
        """Take a link down because the kernel has no route over it, unless it is the node's only link."""
        if link.heartbeat.up and self._has_another(link):
            self._topology.went_down(link)
            self.wake(now)

    def undelivered(self, source: tuple[str, int], destination: tuple[str, int], now: float) -> None:
        """Test the link to which an ICMP "unreachable" error refers. Both addresses include their port."""
        settings = self._topology.settings
        for link in self._topology.links:
            own = link.heartbeat.settings
            if (
                destination == (link.address, own.port)
                and source == (own.addresses[settings.nodeid], own.port)
                and self._has_another(link)
            ):
                link.heartbeat.suspect(now)
                self.wake(link.heartbeat.next_ping)

    def _has_another(self, link: Link) -> bool:
        others = self._topology.hosts[link.nodeid].links.values()
        return any(other.heartbeat.up for other in others if other is not link)

    def refused(self, link: Link, datagram: int, now: float) -> None:
        """Lower a link's MTU, because the kernel rejected a datagram of this size as too long."""
        before = link.path.mtu
        link.path.refused(datagram + ip_overhead(link.ipv6), now)
        self._topology.mtu_changed(link, before)
        self.wake(link.path.next_probe)
