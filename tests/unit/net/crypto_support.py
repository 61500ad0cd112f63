"""Connects several sealers without a network, and holds a test vector from libknet."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable

from aisexec.net.crypto import Sealer, Verdict
from aisexec.net.crypto_models import ALGORITHMS, cipher_maker
from aisexec.net.keys import Keys

SECRET = bytes(range(256))

KEY = bytes(range(256))
PING = bytes.fromhex("018100010000003501000000000000f5993d2a00000000000001")
SEALED = bytes.fromhex(
    "000102030405060708090a0b0c0d0e0fbc07d933481a7d33727624cf36764d410385786913f8749e0aa02265f477cf2f"
    "bdec1398f689969ddfdd72dbf8b4c5f9c0591bdc2c50f861d45c30d03daf65eb"
)
"""PING as libknet seals it with KEY, aes256 and sha256."""


def keys(secret: bytes = SECRET, algorithm: str = "aes256", model: str | None = None) -> Keys:
    return Keys(secret, cipher_maker(ALGORITHMS[algorithm], model))


class Nodes:
    """Sealers by nodeid, with a shared clock and a record of their handshakes."""

    def __init__(
        self,
        nodeids: Iterable[int] = (1, 2, 3),
        seed: int = 1,
        make_keys: Callable[[int], Keys] | None = None,
    ) -> None:
        self.nodeids = tuple(nodeids)
        self.random = random.Random(seed)
        self.make_keys = make_keys or (lambda nodeid: keys())
        self.now = 1000.0
        self.wire: list[tuple[int, bytes]] = []
        """Target and datagram of each handshake message."""
        self.proven: list[tuple[int, int, bool]] = []
        self.repeated = 0
        """Number of frames that were resent because the first copy triggered a handshake."""
        self.sealers: dict[int, Sealer] = {}
        for nodeid in self.nodeids:
            self.start(nodeid)

    def __getitem__(self, nodeid: int) -> Sealer:
        return self.sealers[nodeid]

    def start(self, nodeid: int) -> Sealer:
        """Start a node, or restart it without any of its state."""
        sealer = Sealer(
            self.make_keys(nodeid),
            nodeid,
            self.nodeids,
            self.random.randbytes,
            lambda other, replaces: self.proven.append((nodeid, other, replaces)),
        )
        self.sealers[nodeid] = sealer
        return sealer

    def pass_replies(self, lost: Callable[[int, bytes], bool] = lambda target, datagram: False) -> int:
        """Deliver handshake messages until none is left, and return how many were sent."""
        count = 0
        while any(sealer.replies for sealer in self.sealers.values()):
            for sealer in self.sealers.values():
                replies, sealer.replies = sealer.replies, []
                for target, datagram in replies:
                    count += 1
                    self.wire.append((target, datagram))
                    if not lost(target, datagram) and target in self.sealers:
                        self.repeated += isinstance(self.sealers[target].open(datagram, self.now), bytes)
        return count

    def send(self, source: int, target: int, frame: bytes = b"frame") -> bytes | Verdict:
        """Send a frame, complete any handshake, and return the target's result for the frame."""
        result = self[target].open(self[source].seal(frame, self.now), self.now)
        self.pass_replies()
        return result

    def connect_all(self) -> None:
        """Complete the handshakes between all pairs of nodes."""
        for source in self.nodeids:
            for target in self.nodeids:
                if source != target and self.send(source, target) == Verdict.UNPROVEN:
                    self.now += 0.1
        for source in self.nodeids:
            for target in self.nodeids:
                if source != target:
                    assert self.send(source, target, b"hello") == b"hello"
