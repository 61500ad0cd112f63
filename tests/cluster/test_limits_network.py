"""Checks that under a flood from a peer, the ring keeps working and memory and log stay bounded.

The flood comes from an address in the nodelist, so the daemon must examine every datagram. The daemons have
their default real-time priority. Without it, on a busy machine, the socket buffer would overflow and tokens
would be lost.
"""

from __future__ import annotations

import random
import struct
from collections.abc import Callable, Iterable, Iterator

import pytest

from aisexec.totem import wire
from aisexec.totem.limits import FRAME_SIZE_MAX, OVERSIZED_FRAMES_MAX
from aisexec.totem.types import RingId
from tests.conftest import need, variant
from tests.harness import process
from tests.harness.cluster import Cluster
from tests.harness.node import Node
from tests.harness.overload import Flood, Latency, Probe, counters
from tests.harness.rings import Rings

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone, pytest.mark.executed]

MB = 1024 * 1024
RATES = (25_000, 12_500)
"""The flood rates to try, in datagrams per second. A machine that needs a whole CPU for the first rate loses
tokens in the socket buffer, and must withstand the second.
"""
SLACK = 8 * MB
LINES_MAX = 20
MEDIAN_MAX, P99_MAX = 0.05, 0.9
QUERY_MEDIAN_MAX = 0.03
RECOVERY = 40.0
"""The timeout for the ring to form again after forged membership messages, in seconds."""
UNLISTED = 77
SOURCE, TARGET = 3, 1


def garbage(ring: RingId) -> Iterator[bytes]:
    """Yield random bytes, half of them after a valid magic number and version."""
    rng = random.Random(1)
    for _ in range(100):
        yield rng.randbytes(60)
        yield struct.pack("<HB", wire.MAGIC, wire.VERSION) + rng.randbytes(30)


def old_tokens(ring: RingId) -> Iterator[bytes]:
    """Yield a copy of an old token."""
    head = wire.header(wire.FrameType.ORF_TOKEN, SOURCE)
    yield wire.OrfToken(head, 0, 0, 0, 0, ring, 0, 0, 0, ()).pack()


def hold_cancels(ring: RingId) -> Iterator[bytes]:
    """Yield a request to release the held token."""
    head = wire.header(wire.FrameType.HOLD_CANCEL, SOURCE)
    yield wire.HOLD_CANCEL.pack(wire.HoldCancelFrame(head, ring))


def old_messages(ring: RingId) -> Iterator[bytes]:
    """Yield messages of a member that were delivered long ago."""
    for seq in range(1, 4):
        yield wire.pack_mcast_header(wire.Encapsulated.PLAIN, SOURCE, seq, 0, ring, 0) + bytes(1300)


def long_messages(ring: RingId) -> Iterator[bytes]:
    """Yield oversized messages with future sequence numbers, which the daemon stores up to its limit."""
    body = bytes(FRAME_SIZE_MAX - 4096)
    for seq in range(8000, 8000 + 2 * OVERSIZED_FRAMES_MAX):
        yield wire.pack_mcast_header(wire.Encapsulated.PLAIN, SOURCE, seq, 0, ring, 0) + body


def growing_joins(ring: RingId) -> Iterator[bytes]:
    """Yield JOIN messages from a member that keep naming new nodes."""
    for first in range(100, 3000, 7):
        nodes = (1, 2, 3, *range(first, first + 50))
        yield wire.Join(SOURCE, SOURCE, nodes, tuple(nodes[10:30]), ring.seq + 4).pack()


def merge_detects(ring: RingId) -> Iterator[bytes]:
    """Yield a merge detection message of a ring that does not exist."""
    head = wire.header(wire.FrameType.MERGE_DETECT, UNLISTED)
    yield wire.MERGE_DETECT.pack(wire.MergeDetectFrame(head, UNLISTED, RingId(UNLISTED, 8)))


def foreign_messages(ring: RingId) -> Iterator[bytes]:
    """Yield messages of a ring that does not exist."""
    other = UNLISTED + 1
    for seq in range(1, 100):
        head = wire.pack_mcast_header(wire.Encapsulated.PLAIN, other, seq, 0, RingId(other, 8), 0)
        yield head + bytes(500)


Frames = Callable[[RingId], Iterable[bytes]]


@pytest.fixture
def cluster(transport: str, rings: Rings) -> Cluster:
    need("aaa")
    return rings.get("aaa", transport)


def ring_of(cluster: Cluster) -> RingId:
    rep, seq = cluster.wait_formed().ring_id.split(".")
    return RingId(int(rep), int(seq, 16))


def report(what: str, sent: int, quiet: Latency, busy: Latency) -> None:
    print(f"\n{what}, {sent} datagrams\n    before: {quiet}\n    meanwhile: {busy}")


def is_acceptable(busy: Latency) -> bool:
    """Return true if the latency is within the limits."""
    mcast, query = busy
    return mcast.median < MEDIAN_MAX and mcast.p99 < P99_MAX and query.median < QUERY_MEDIAN_MAX


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("transport", "frames"),
    [
        variant("udp", garbage),
        variant("udp", old_messages),
        ("udpu", garbage),
        ("udpu", old_messages),
        ("udpu", old_tokens),
        ("udpu", hold_cancels),
    ],
)
def test_flood_that_changes_nothing(frames: Frames, cluster: Cluster) -> None:
    node = cluster[TARGET]
    ring = ring_of(cluster)
    probe = Probe(node, "quiet")
    quiet = probe.measure(200)
    resident, mark = process.resident_bytes(node.pid), node.log.mark()
    sent = 0
    for rate in RATES:
        flood = Flood(cluster[SOURCE], node, frames(ring), rate)
        busy = probe.measure(300, 2)
        at_this_rate = flood.end()
        report(f"{frames.__name__} at {rate}/s", at_this_rate, quiet, busy)
        assert at_this_rate > rate // 10
        sent += at_this_rate
        if is_acceptable(busy):
            break
    text = node.log.text(mark)
    assert ring_of(cluster) == ring, text
    assert is_acceptable(busy), busy
    assert process.resident_bytes(node.pid) - resident < SLACK
    assert len(text.splitlines()) < LINES_MAX, text
    if frames is garbage:
        assert counters(node)["stats.srp.rx_msg_dropped"] > sent // 10
        assert f"Dropped a frame from {cluster[SOURCE].host.address}" in text


def received(node: Node) -> int:
    """Return the number of frames that the node has received."""
    return counters(node)["stats.net.received_frames"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("transport", ["udpu"])
@pytest.mark.parametrize(
    ("frames", "rate", "growth_max"),
    [
        (long_messages, 2_000, OVERSIZED_FRAMES_MAX * FRAME_SIZE_MAX + 2 * SLACK),
        (growing_joins, 5_000, SLACK),
        variant(merge_detects, 5_000, SLACK),
        (foreign_messages, 5_000, SLACK),
    ],
)
def test_flood_that_breaks_the_ring(frames: Frames, rate: int, growth_max: int, cluster: Cluster) -> None:
    """Only authentication stops well-formed forgeries. The ring must recover when they end."""
    node = cluster[TARGET]
    probe = Probe(node, "quiet")
    quiet = probe.measure(50)
    resident, mark = process.resident_bytes(node.pid), node.log.mark()
    flood = Flood(cluster[SOURCE], node, frames(ring_of(cluster)), rate)
    highest, measured = 0, []
    enough = received(node) + 2 * OVERSIZED_FRAMES_MAX
    while received(node) < enough:
        measured.append(probe.measure(5))
        highest = max(highest, process.resident_bytes(node.pid))
    sent = flood.end()
    cluster.wait_formed(timeout=RECOVERY)
    after = probe.measure(50)
    report(frames.__name__, sent, quiet, max(measured, key=lambda latency: latency.mcast.worst))
    print(f"    after: {after}; memory grew by {(highest - resident) / MB:.0f} MB")
    assert highest - resident < growth_max
    assert after.mcast.median < MEDIAN_MAX
    dropped = [line for line in node.log.text(mark).splitlines() if "Dropped a frame" in line]
    assert len(dropped) < LINES_MAX, "\n".join(dropped)
    assert all(each.running for each in cluster.nodes.values())
