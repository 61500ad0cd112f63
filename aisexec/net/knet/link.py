"""This node's view of another node: the links to it, and the state of its incoming frames."""

from __future__ import annotations

from typing import Final

from aisexec.net.knet._incoming import Incoming
from aisexec.net.knet.heartbeat import Heartbeat
from aisexec.net.knet.loss import Loss
from aisexec.net.knet.path_mtu import PathMtu
from aisexec.net.knet.ping_clock import PingClock
from aisexec.net.knet.settings import LinkMode, LinkSettings
from aisexec.net.knet.statistics import LinkStats


class Link:
    """The connection to one other node over one network."""

    __slots__ = ("address", "heartbeat", "ipv6", "loss", "nodeid", "number", "path", "ping_clock", "stats")

    def __init__(self, nodeid: int, settings: LinkSettings, path: PathMtu, now: float) -> None:
        self.nodeid: Final = nodeid
        self.number: Final = settings.number
        self.address: Final = settings.addresses[nodeid]
        self.ipv6: Final = ":" in self.address
        self.heartbeat = Heartbeat(settings, now)
        self.loss = Loss()
        self.path = path
        self.ping_clock = PingClock()
        self.stats = LinkStats()

    @property
    def priority(self) -> int:
        """The link's priority. In passive mode, the link with the highest priority carries the frames."""
        return self.heartbeat.settings.priority


class Host:
    """Another node, with the links to it."""

    __slots__ = ("active", "incoming", "links", "nodeid", "turn")

    def __init__(self, nodeid: int) -> None:
        self.nodeid = nodeid
        self.links: dict[int, Link] = {}
        self.incoming = Incoming(nodeid)
        self.active: list[Link] = []
        """The links that carry frames; empty if the node is unreachable."""
        self.turn = 0
        """In rr mode, the index in `active` of the link that was used last."""

    @property
    def up(self) -> list[Link]:
        return [link for link in self.links.values() if link.heartbeat.up]

    def avoids(self, link: Link) -> bool:
        """Return whether a link is up but carries no frames, and has been ranked last for its losses."""
        return link.loss.is_avoided and link.heartbeat.up and link not in self.active

    def choose(self, mode: LinkMode) -> bool:
        """Recompute which links carry frames. Return True if they have changed."""
        up = self.up
        if mode == "passive" and up:
            up = [min(up, key=lambda link: (link.loss.is_avoided, -link.priority, link.number))]
        changed = up != self.active
        self.active = up
        return changed

    def next_link(self) -> Link:
        """Return the link for the next frame in rr mode."""
        self.turn = (self.turn + 1) % len(self.active)
        return self.active[self.turn]
