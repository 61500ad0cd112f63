"""Tracks the other nodes, the links to them, and which links currently carry frames."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.net.knet._incoming import Incoming
from aisexec.net.knet.keys import Keys
from aisexec.net.knet.limits import FRAME_BYTES_MAX, PIECES_SENT_MAX
from aisexec.net.knet.link import Host, Link
from aisexec.net.knet.notes import Note
from aisexec.net.knet.path_mtu import PathMtu
from aisexec.net.knet.settings import KnetSettings, LinkSettings
from aisexec.net.knet.sizes import MTU_MAX, MTU_MIN_IPV4, MTU_MIN_IPV6, ip_overhead, payload_max
from aisexec.totem.types import LOG_ERR, LOG_INFO, LOG_NOTICE, LOG_WARNING

DEFAULT_MTU: Final = 1500

PAYLOAD_MIN: Final = -(-FRAME_BYTES_MAX // PIECES_SENT_MAX)
"""The smallest payload with which the largest frame still fits in PIECES_SENT_MAX fragments."""


class Topology:
    """All other nodes and their links. Each change appends a log record to `notes`."""

    def __init__(self, settings: KnetSettings, keys: Keys, notes: list[Note]) -> None:
        self.settings = settings
        self.hosts: dict[int, Host] = {}
        self.incoming: dict[int, Incoming] = {}
        """The receive state of each host, by nodeid."""
        self.reachable: list[Host] = []
        self.carriers: list[Link] = []
        """The active links of all reachable nodes, which carry broadcasts in passive mode."""
        self.payload = 0
        """The bytes of a frame that fit in one datagram on every active link."""
        self._keys = keys
        self._notes = notes

    @property
    def links(self) -> Iterator[Link]:
        for host in self.hosts.values():
            yield from host.links.values()

    def configure(self, settings: KnetSettings, device_mtus: Mapping[int, int], now: float) -> None:
        """Add and remove nodes and links to match `settings`. Links that remain keep their state.

        `device_mtus` maps each link number to the MTU of this node's interface on that link.
        """
        self.settings = settings
        wanted = {
            (nodeid, link.number): link
            for link in settings.links
            for nodeid, address in link.addresses.items()
            if nodeid != settings.nodeid and address  # there is none while the node's name does not resolve
        }
        for link in list(self.links):
            new = wanted.get((link.nodeid, link.number))
            if new is None or new.addresses[link.nodeid] != link.address:
                self._remove(link)
        for (nodeid, number), link_settings in wanted.items():
            host = self.hosts.get(nodeid)
            known = None if host is None else host.links.get(number)
            if known is None:
                self._add(link_settings, nodeid, device_mtus.get(number, DEFAULT_MTU), now)
            else:
                known.heartbeat.settings = link_settings
                if settings.mtu:
                    known.path.mtu = self._effective(known.ipv6, settings.mtu)
        for host in list(self.hosts.values()):
            self._changed(host)
        self.note_payload()

    def _add(self, settings: LinkSettings, nodeid: int, device_mtu: int, now: float) -> None:
        host = self.hosts.get(nodeid)
        if host is None:
            host = self.hosts[nodeid] = Host(nodeid)
            self.incoming[nodeid] = host.incoming
        path = self._make_path(":" in settings.addresses[nodeid], device_mtu)
        host.links[settings.number] = Link(nodeid, settings, path, now)
        host.links = dict(sorted(host.links.items()))

    def _make_path(self, ipv6: bool, device_mtu: int) -> PathMtu:
        def effective(size: int) -> int:
            return self._effective(ipv6, size)

        least = effective(MTU_MIN_IPV6 if ipv6 else MTU_MIN_IPV4)
        path = PathMtu(least, device_mtu, lambda: self.settings.pmtud_interval, effective)
        if self.settings.mtu:
            path.mtu = effective(self.settings.mtu)
        return path

    def _effective(self, ipv6: bool, size: int) -> int:
        """Round `size` down to that of the longest sealed datagram that fits, IP and UDP headers included."""
        headers, overhead = ip_overhead(ipv6), self._keys.overhead
        size = min(size, MTU_MAX)
        return headers + overhead.datagram(overhead.packet_max(size - headers))

    def _remove(self, link: Link) -> None:
        host = self.hosts[link.nodeid]
        del host.links[link.number]
        host.incoming.listen(link.number, None)
        if not host.links:
            del self.hosts[link.nodeid], self.incoming[link.nodeid]
            self.reachable = [each for each in self.reachable if each is not host]

    def _listen(self, host: Host) -> None:
        """Accept a node's frames on all its links while any is up: it may still use one that is down here."""
        reachable = any(link.heartbeat.up for link in host.links.values())
        for link in host.links.values():
            host.incoming.listen(link.number, link.address if reachable else None)

    def active_links(self, nodeid: int) -> list[Link]:
        """Return the links that carry frames to a node."""
        host = self.hosts.get(nodeid)
        return [] if host is None else host.active

    def links_up(self, nodeid: int) -> list[Link]:
        host = self.hosts.get(nodeid)
        return [] if host is None else host.up

    def next_links(self, nodeid: int) -> list[Link]:
        """Return the links for the next frame to a node, or to all nodes (0), in active or rr mode."""
        hosts = [host for host in self.reachable if nodeid in (0, host.nodeid)]
        if self.settings.mode == "rr":
            return [host.next_link() for host in hosts]
        return [link for host in hosts for link in host.active]

    def came_up(self, link: Link) -> None:
        """Count and log a link that has come up, and choose the active links again."""
        link.stats.up_count += 1
        self._notes.append(Note(LOG_INFO, f"rx: host: {link.nodeid} link: {link.number} is up"))
        self._changed(self.hosts[link.nodeid])

    def went_down(self, link: Link) -> None:
        """Take a link down, count and log that, and choose the active links again."""
        link.heartbeat.down()
        link.stats.down_count += 1
        self._notes.append(Note(LOG_INFO, f"link: host: {link.nodeid} link: {link.number} is down"))
        host = self.hosts[link.nodeid]
        self._changed(host)
        if not host.active:
            host.incoming.reset()

    def compare_loss(self, link: Link, now: float) -> None:
        """Avoid a link that keeps losing packets while another does not, or stop avoiding it."""
        host, loss = self.hosts[link.nodeid], link.loss
        if not loss.compare((other.loss for other in host.up if other is not link), now):
            return
        if loss.is_avoided:
            text = (
                f"link: host: {link.nodeid} link: {link.number} keeps losing packets ({loss.losses} of"
                f" {loss.losses + loss.answers} pings), so other links are preferred: check its cables and"
                " switch ports"
            )
            self._notes.append(Note(LOG_WARNING, text))
        else:
            text = (
                f"link: host: {link.nodeid} link: {link.number} no longer loses more packets than other links"
            )
            self._notes.append(Note(LOG_NOTICE, text))
        self._changed(host)

    def note_duplicate(self, link: Link) -> None:
        """Log that the pings on a link come from two machines."""
        text = (
            f"rx: Duplicate node: two machines send as node {link.nodeid} from {link.address}, because the"
            " pings show two different clocks. One may be a clone of the other. Switch it off, or give it"
            " another address and nodeid."
        )
        self._notes.append(Note(LOG_ERR, text, "duplicate", link.address))

    def _changed(self, host: Host) -> None:
        self._listen(host)
        self._choose(host)
        self.note_payload()

    def _choose(self, host: Host) -> None:
        """Choose which of a host's links carry frames, and log a change."""
        mode = self.settings.mode
        if not host.choose(mode):
            return
        self.reachable = [each for each in self.hosts.values() if each.active]
        if not host.active:
            text, priority = f"host: host: {host.nodeid} has no active links", LOG_WARNING
        elif mode == "passive":
            best = host.active[0]
            text = f"host: host: {host.nodeid} (passive) best link: {best.number} (pri: {best.priority})"
            priority = LOG_INFO
        else:
            text, priority = f"host: host: {host.nodeid} has {len(host.active)} active links", LOG_INFO
        self._notes.append(Note(priority, text))

    def payload_of(self, link: Link) -> int:
        """Return how many bytes of a frame fit in one datagram on this link."""
        return max(PAYLOAD_MIN, payload_max(link.path.mtu, link.ipv6, self._keys.overhead))

    def mtu_changed(self, link: Link, before: int) -> None:
        """Log the link's MTU and recompute the payload size if the MTU differs from `before`."""
        if link.path.mtu == before:
            return
        old = payload_max(before, link.ipv6, self._keys.overhead)
        text = f"pmtud: PMTUD link change for host: {link.nodeid} link: {link.number} from {old}"
        self._notes.append(Note(LOG_INFO, f"{text} to {self.payload_of(link)}"))
        self.note_payload()

    def note_payload(self) -> None:
        """Recompute `carriers` and `payload` after a change of links, MTUs or encryption."""
        self.carriers = [link for host in self.reachable for link in host.active]
        payloads = list(map(self.payload_of, self.carriers))
        if payloads and min(payloads) != self.payload:
            self.payload = min(payloads)
            self._notes.append(Note(LOG_INFO, f"pmtud: Global data MTU changed to: {self.payload}"))
