"""Measure the cost of encrypting and decrypting a frame, by algorithm, library, frame size and batch size.

    python -m tests.bench.sealing [--seconds 0.2] [--batches 1 16] [--sizes 64 1400 8000]
"""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Sequence
from typing import Final

from aisexec.net.base import NetStats
from aisexec.net.reports import Reports
from aisexec.net.sealed_frame import OVERHEAD, TO_ALL
from aisexec.net.sealing import Sealing
from aisexec.net.settings import NetworkSettings, Security

CASES: Final = (
    ("aes256", "openssl"),
    ("chacha20", "openssl"),
    ("sha256", "openssl"),
    ("aes256", "pycryptodome"),
    ("chacha20", "pycryptodome"),
    ("sha256", "pycryptodome"),
    ("sober128", "pycryptodome"),
)
ROUND: Final = 10
"""Batches between two clock reads. The number is small so that memory is reused, which is cheaper."""
MEMBERS: Final = {1: "192.0.2.1", 2: "192.0.2.2"}


class Pair:
    """Two nodes that have completed the handshake, connected without a network."""

    def __init__(self, algorithm: str, model: str) -> None:
        security = Security(algorithm, bytes(range(256)), "a benchmark", model)
        self.nodes = {nodeid: self._sealing(nodeid, security) for nodeid in MEMBERS}
        for node in self.nodes.values():
            node.reply = self._reply
        self._reply(2, self.nodes[1].batches.seal([b"join"], TO_ALL)[0])

    def _sealing(self, nodeid: int, security: Security) -> Sealing:
        settings = NetworkSettings("udpu", nodeid, MEMBERS[nodeid], members=MEMBERS)
        reports = Reports(lambda priority, text: None, time.monotonic)
        return Sealing(
            settings, security, NetStats(), reports, lambda priority, text: None, time.monotonic
        )

    def _reply(self, nodeid: int, datagram: bytes) -> None:
        self.nodes[nodeid].batches.open(datagram, len(datagram), "")

    def measure(self, size: int, count: int, seconds: float) -> tuple[float, float]:
        """Return the CPU microseconds to encrypt and to decrypt one frame. CPU time is least affected by
        other load.
        """
        batch = [os.urandom(size)] * count
        seal, open_ = self.nodes[1].batches.seal, self.nodes[2].batches.open
        sealing = opening = 0.0
        rounds = 0
        while sealing + opening < seconds:
            start = time.process_time()
            sealed = [seal(batch, TO_ALL) for _ in range(ROUND)]
            sealing += time.process_time() - start
            received = [(b"".join(datagrams), len(datagrams[0])) for datagrams in sealed]
            start = time.process_time()
            opened = [open_(datagrams, each, "") for datagrams, each in received]
            opening += time.process_time() - start
            assert {len(frames) for frames in opened} == {count}
            rounds += 1
        frames = rounds * ROUND * count
        return sealing / frames * 1e6, opening / frames * 1e6


def main(argv: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="tests.bench.sealing", description=__doc__)
    parser.add_argument("--seconds", type=float, default=0.2, help="for each figure (default %(default)s)")
    parser.add_argument("--batches", type=int, nargs="+", default=[1, 16], help="frames in a batch")
    parser.add_argument("--sizes", type=int, nargs="+", default=[64, 1400, 8000], help="bytes of a frame")
    arguments = parser.parse_args(argv)
    print(f"microseconds per frame, encrypt / decrypt; encryption adds {OVERHEAD} bytes")
    cases = [(size, count) for size in arguments.sizes for count in arguments.batches]
    print(" " * 24 + "".join(f"{f'{size} B x {count}':>16}" for size, count in cases))
    for algorithm, model in CASES:
        pair = Pair(algorithm, model)
        costs = [pair.measure(size, count, arguments.seconds) for size, count in cases]
        cells = "".join(f"{f'{seal:.2f} / {open_:.2f}':>16}" for seal, open_ in costs)
        print(f"{algorithm + ' ' + model:24}{cells}")


if __name__ == "__main__":
    main()
