"""A node joins a ring whose checkpoints are in use, and receives them without disturbing clients."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable

import pytest

from libais import ckpt, cpg
from tests.conftest import need
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.rings import Rings
from tests.harness.stalls import bound

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

COUNT = 1000
SIZE = 10_000
PAUSE = 0.002
"""Seconds between two calls of a client."""
LONGEST_ROUND = 1.0
"""Longest acceptable round trip of a CPG client, in seconds. A lost token would take longer."""


def connect(node: Node) -> ckpt.Handle:
    with inside(node):
        return ckpt.Handle(retry_for=TIMEOUT)


class Load:
    """Repeats a call in a thread, and times it, until the with block ends."""

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call
        self._ended = False
        self.times: list[float] = []
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        while not self._ended:
            began = time.monotonic()
            self._call()
            self.times.append(time.monotonic() - began)
            time.sleep(PAUSE)

    def __enter__(self) -> Load:
        return self

    def __exit__(self, *error: object) -> None:
        self._ended = True
        self._thread.join(TIMEOUT)
        assert not self._thread.is_alive()


def test_state_transfer_does_not_stall_clients(rings: Rings) -> None:
    need("aaa")
    cluster = rings.get("aaa", "udpu")
    cluster[3].stop()
    cluster.wait_formed((1, 2))
    chance = random.Random(1)
    attributes = ckpt.Attributes(max_sections=COUNT, max_section_size=SIZE + 100)
    writers = [connect(cluster[nodeid]).open("large", attributes) for nodeid in (1, 2)]
    for number in range(COUNT):
        writers[0].section_create(f"{number}", bytes([number % 256]) * SIZE)
    with inside(cluster[2]):
        group = cpg.Handle(retry_for=TIMEOUT)
    group.join("bystanders")

    def round_trip() -> None:
        group.mcast_joined(b"x")
        next(event for event in group.events(TIMEOUT) if isinstance(event, cpg.Deliver))

    def overwrite() -> None:
        writers[0].section_overwrite(f"{chance.randrange(COUNT)}", b"new")

    def write() -> None:
        writers[1].write(f"{chance.randrange(COUNT)}", b"other", offset=chance.randrange(SIZE))

    with Load(round_trip) as bystander, Load(overwrite) as one, Load(write) as other:
        cluster[3].start()
        cluster.wait_formed()
        begun = len(bystander.times)
        reader = connect(cluster[3]).open("large", flags=ckpt.OpenFlag.READ)
        assert len(reader.read("0")) > 0  # the read waits until the transfer is complete
        waits = bystander.times[begun:]
    for number in range(0, COUNT, 7):
        assert reader.read(f"{number}") == writers[1].read(f"{number}"), number
    assert one.times
    assert other.times
    assert max(waits, default=0.0) < bound(LONGEST_ROUND)
