"""Test helper: knet cores on a virtual clock, connected by links that a test can break."""

from __future__ import annotations

import random
from collections.abc import Callable

from aisexec.net.knet.core import Burst, Core
from aisexec.net.knet.settings import Crypto, KnetSettings, LinkMode, LinkSettings

KEY = bytes(range(256))
CRYPTO = Crypto("aes256", "sha256", KEY)


def address(link: int, nodeid: int) -> str:
    return f"10.{link}.0.{nodeid}"


def frame(payload: bytes = b"payload") -> bytes:
    """Return a frame with just a Totem header. Its type is JOIN, which is never a retransmission."""
    return b"\x70\xc0\x03\x03\x02" + bytes(8) + payload


class Wires:
    """Nodes 1..n, connected on every link. `drops(link, from, to, IP size)` selects datagrams to drop."""

    def __init__(
        self, nodes: int = 2, links: int = 1, crypto: Crypto | None = CRYPTO, mode: LinkMode = "passive",
        mtu: int = 1500,
    ) -> None:
        self.now = 100.0
        self.drops: Callable[[int, int, int, int], bool] = lambda *_: False
        self.received: dict[int, list[bytes]] = {nodeid: [] for nodeid in range(1, nodes + 1)}
        self.log: dict[int, list[str]] = {nodeid: [] for nodeid in self.received}
        self.settings = [
            LinkSettings(
                number, {nodeid: address(number, nodeid) for nodeid in self.received}, 5405 + number,
                priority=links - number, ping_interval=0.25, ping_timeout=0.5,
            )
            for number in range(links)
        ]  # fmt: skip
        self.cores = {
            nodeid: Core(
                KnetSettings(nodeid, tuple(self.settings), mode, crypto), dict.fromkeys(range(links), mtu),
                self.now, random.Random(nodeid).randbytes,
            )
            for nodeid in self.received
        }  # fmt: skip

    def carry(self, sender: int, bursts: list[Burst]) -> None:
        for burst in bursts:
            link = burst.link
            arrived = [
                (datagram, address(link.number, sender))
                for datagram in burst.datagrams
                if not self.drops(link.number, sender, link.nodeid, len(datagram) + 28)
            ]
            frames = self.cores[link.nodeid].receive(link.number, arrived, self.now)
            self.received[link.nodeid] += [each for each, _ in frames]

    def send(self, sender: int, frames: list[bytes], target: int = 0) -> None:
        self.carry(sender, self.cores[sender].send(frames, self.now, target))

    def run(self, seconds: float) -> None:
        """Advance the clock, running timers and delivering packets."""
        end = self.now + seconds
        while self.now < end:
            self.now = min(end, max(self.now, min(core.next_timer for core in self.cores.values())))
            for core in self.cores.values():
                if core.next_timer <= self.now:
                    core.handle_timer(self.now)
            while any(core.packets for core in self.cores.values()):
                for nodeid, core in self.cores.items():
                    packets, core.packets = core.packets, []
                    self.carry(nodeid, packets)
            for nodeid, core in self.cores.items():
                self.log[nodeid] += [note.text for note in core.notes]
                core.notes.clear()
