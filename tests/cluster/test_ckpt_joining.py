"""A node joins a ring whose checkpoints are in use, and receives them without disturbing clients."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable

import pytest

import libais
from libais import ckpt, cpg
from tests.conftest import NewCluster, need, variant
from tests.harness.config_file import TOTEM, Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.rings import Rings
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

COUNT = 1000
SIZE = 10_000
MEGABYTES = 72
"""The size of a dictionary whose transfer takes seconds."""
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


@pytest.mark.parametrize("durable", [True, variant(False)])
def test_dictionary_has_its_keys_after_a_cut_during_the_fetch(new_cluster: NewCluster, durable: bool) -> None:
    cluster = new_cluster("aaa", Settings(totem=dict(TOTEM), quorum={"provider": "corosync_votequorum"}))
    cluster.start()
    late, value = cluster[3], bytes(1_000_000)
    with inside(cluster[1]), libais.connect(timeout=TIMEOUT) as connection:
        connection.settings("first")["key"] = b"durable state needs all nodes once"
        late.stop()
        connection.settings("large", durable=durable).update({f"{key}": value for key in range(MEGABYTES)})
    late.start()
    cluster.wait_formed()
    with inside(late), libais.connect(timeout=3 * TIMEOUT) as connection:
        settings = connection.settings("large", durable=durable)
        cluster.partition((1, 2), (3,))
        wait_until(
            lambda: "'large' is unavailable" in late.log.text(late.started_at),
            TIMEOUT,
            lambda: late.log.text(late.started_at),
        )
        with pytest.raises(libais.NoQuorumError), libais.timeout(0.5):
            settings.get("0", b"default")
        cluster.heal()
        assert settings.get("0", b"default") == value
        assert len(settings) == MEGABYTES
        settings["new"] = b"1"
        assert "new" in settings
