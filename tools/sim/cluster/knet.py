"""A virtual knet network with two links between any two nodes, one of which fails at random.

Some nodes keep using a failed link for a long time, as libknet does with a link that has just come up.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, cast

from aisexec.config.types.options import ExecutiveOptions
from aisexec.net.knet.core import Burst, Core
from aisexec.net.knet.link import Link
from aisexec.net.knet.settings import Crypto, KnetSettings, LinkMode, LinkSettings
from aisexec.net.knet.view import KnetLinks
from aisexec_tools.sim.cluster.network import Network
from aisexec_tools.sim.cluster.node import Node

LINKS: Final = (0, 1)
MODES: Final[Sequence[LinkMode]] = ("passive", "passive", "active", "rr")
MTU: Final = 1500
HOLE: Final = 1300
"""The largest packet, in bytes, that passes a link with an MTU black hole."""
KEY_SIZE: Final = 128

QUIET_TIME: Final = (4.0, 10.0)
"""The range of seconds between link failures. It is long enough for both links to recover."""
FAILURE_TIME: Final = (0.1, 6.0)
"""The range of seconds that a link failure lasts."""

LATE_DETECTION_FACTOR: Final = 10
"""Factor by which the ping timeout is extended on nodes that detect link failures late."""

PAUSED_STEP: Final = 0.05
"""Seconds between two checks of whether a paused node has resumed."""

ROUNDING: Final = 1e-6
"""The tolerance, in seconds, for rounding between clocks."""


def address(link: int, nodeid: int) -> str:
    """Return a node's IP address on a link."""
    return f"10.{link}.{nodeid >> 8}.{nodeid & 255}"


class KnetHost(Node):
    """A node that runs knet. Each simulated datagram starts with its link number."""

    world: KnetCarrier
    core: Core
    _beat_at = float("inf")

    def knet_settings(self) -> KnetSettings:
        """Return the settings in the node's configuration file."""
        raise NotImplementedError

    def address_of(self, link: int, nodeid: int) -> str:
        """Return the address from which a node's datagrams come."""
        raise NotImplementedError

    def start(self) -> None:
        """Create a fresh knet instance and start the node."""
        if not self.up:
            now = self.local(self.world.now)
            settings = self.knet_settings()
            self.core = Core(settings, dict.fromkeys(LINKS, MTU), now, self.world.random.randbytes)
            self.links = KnetLinks(lambda: self.core, lambda: self.local(self.world.now))
            self.options = self.read_options()
        super().start()
        self._schedule_beat()

    def reconfigured(self) -> None:
        """Apply the reloaded settings to the links."""
        self._reconfigure_links(self.knet_settings())

    def _reconfigure_links(self, settings: KnetSettings) -> None:
        late = self.core.reconfigure(settings, dict.fromkeys(LINKS, MTU), self.local(self.world.now))
        self._flush()
        for frame, _ in late:
            self.world.unicast(self.nodeid, self.nodeid, frame)

    def opened(self, frames: Sequence[tuple[bytes, str]]) -> list[tuple[bytes, str]]:
        """Unwrap knet datagrams into frames. The node's own frames bypass knet."""
        now, own = self.local(self.world.now), self.world.names[self.nodeid]
        whole: list[tuple[bytes, str]] = []
        for datagram, sender in frames:
            if sender == own:
                whole.append((datagram, sender))
                continue
            if not datagram:
                continue
            link = datagram[0] % len(LINKS)  # the byte may be corrupted
            source = self.address_of(link, self.world.nodeid_of[sender])
            whole += [(frame, sender) for frame, _ in self.core.receive(link, [(datagram[1:], source)], now)]
        self._flush()
        return whole

    def _flush(self) -> None:
        packets, self.core.packets = self.core.packets, []
        self.world.carry(self.nodeid, packets)
        for note in self.core.notes:
            self.world.mark(self.incarnation, "log", note.text)
        self.core.notes.clear()
        self._schedule_beat()

    def _schedule_beat(self) -> None:
        at = max(self.world.now, self.common(self.core.next_timer))
        if at < self._beat_at:
            self._beat_at = at
            self.world.at(at, self._beat, at)

    def _beat(self, at: float) -> None:
        if at != self._beat_at:
            return
        self._beat_at = float("inf")
        if not self.up:
            return
        if self.paused:
            self._beat_at = at + PAUSED_STEP
            self.world.at(self._beat_at, self._beat, self._beat_at)
            return
        now = self.local(self.world.now)
        # Clock conversion may round to just before the deadline, and a pong may have postponed it.
        if self.core.next_timer <= now + ROUNDING:
            self.core.handle_timer(max(self.core.next_timer, now))
        self._flush()


class KnetCarrier(Network):
    """A network that carries the frames of KnetHosts in knet's datagrams."""

    def __init__(self, *arguments: object, **options: object) -> None:
        super().__init__(*arguments, **options)  # type: ignore[arg-type]
        self.nodeid_of = {name: nodeid for nodeid, name in self.names.items()}
        self._hosts = cast("Mapping[int, KnetHost]", self.nodes)

    def is_lost(self, source: int, link: Link, datagram: bytes) -> bool:
        """Return True if a failed link drops the datagram."""
        return False

    def carry(self, source: int, bursts: list[Burst]) -> None:
        """Transmit datagrams, except those that a failed link drops."""
        for burst in bursts:
            link = burst.link
            for datagram in burst.datagrams:
                if link.nodeid in self.nodes and not self.is_lost(source, link, datagram):
                    self._transmit(source, link.nodeid, bytes([link.number]) + datagram)

    def unicast(self, source: int, target: int, frame: bytes) -> None:
        if target == source:
            super().unicast(source, target, frame)
        else:
            node = self._hosts[source]
            self.carry(source, node.core.send([frame], node.local(self.now), target))

    def broadcast(self, source: int, frame: bytes) -> None:
        node = self._hosts[source]
        self.carry(source, node.core.send([frame], node.local(self.now)))


class KnetNode(KnetHost):
    """A node of a KnetNetwork, which has no configuration file."""

    world: KnetNetwork

    def knet_settings(self) -> KnetSettings:
        return self.world.settings_of(self.nodeid, self.settings.offered_token)

    def address_of(self, link: int, nodeid: int) -> str:
        return address(link, nodeid)

    def read_options(self) -> ExecutiveOptions:
        """Return the node's options with the cluster's current key."""
        return replace(self.options, crypto=self.world.crypto)

    def reconfigured(self) -> None:
        """Apply the reloaded key to the links."""
        self.options = replace(self.options, crypto=self.executive.options.crypto)
        crypto = self.options.crypto
        assert isinstance(crypto, Crypto)
        self._reconfigure_links(replace(self.core.settings, crypto=crypto))


class KnetNetwork(KnetCarrier):
    """A network in which one link at a time fails: completely, in one direction, or for large packets."""

    nodes: dict[int, KnetNode]  # type: ignore[assignment]  # the same, and more
    node_type = KnetNode

    def __init__(self, *arguments: object, **options: object) -> None:
        super().__init__(*arguments, **options)
        self.failures = 0
        self.crypto = self._make_key()
        self.mode = self.random.choice(MODES)
        self.slow_detectors = self._choose_slow_detectors()
        """The nodes that detect link failures late."""
        self._lost: tuple[int, int, int, int] = (-1, 0, 0, 0)
        """The current failure: link, source, target (0 for any), and the size above which packets are
        dropped.
        """
        self._later_fail()

    def _choose_slow_detectors(self) -> frozenset[int]:
        """Choose the nodes that detect link failures late: none in half of all runs, and never all."""
        if self.random.random() < 0.5:
            return frozenset()
        return frozenset(self.random.sample(list(self.nodes), self.random.randrange(len(self.nodes))))

    def settings_of(self, nodeid: int, token: float) -> KnetSettings:
        """Return corosync's default knet settings for the given token timeout."""
        factor = LATE_DETECTION_FACTOR if nodeid in self.slow_detectors else 1
        links = tuple(
            LinkSettings(
                number,
                {each: address(number, each) for each in self.nodes},
                port=5405 + number,
                ping_interval=token / 4,
                ping_timeout=factor * token / 2,
            )
            for number in LINKS
        )
        return KnetSettings(nodeid, links, self.mode, self.crypto)

    def _make_key(self) -> Crypto:
        return Crypto(None, "sha256", self.random.randbytes(KEY_SIZE))

    def change_key(self) -> None:
        """Give all nodes a new key file. They apply it at the next reload."""
        self.crypto = self._make_key()

    # Failures.

    def _later_fail(self) -> None:
        self.at(self.now + self.random.uniform(*QUIET_TIME), self._fail)

    def _fail(self) -> None:
        # Packets from a node that detects failures late must arrive, because it would not switch links.
        nodes = [nodeid for nodeid in self.nodes if nodeid not in self.slow_detectors]
        link, node = self.random.choice(LINKS), self.random.choice(nodes)
        kind = self.random.choice(("out", "hole") if self.slow_detectors else ("out", "in", "all", "hole"))
        self._lost = {
            "out": (link, node, 0, 0),
            "in": (link, 0, node, 0),
            "all": (link, 0, 0, 0),
            "hole": (link, 0, node, HOLE),
        }[kind]
        self.failures += 1
        self.at(self.now + self.random.uniform(*FAILURE_TIME), self._repair)

    def _repair(self) -> None:
        self._lost = (-1, 0, 0, 0)
        self._later_fail()

    def is_lost(self, source: int, link: Link, datagram: bytes) -> bool:
        number, sender, target, least = self._lost
        is_concerned = link.number == number and sender in (0, source) and target in (0, link.nodeid)
        return is_concerned and len(datagram) + 28 > least
