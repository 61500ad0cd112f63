"""Tests that `BatchSealer` gives the same results as `Sealer` does frame by frame."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from aisexec.net import _sealing
from aisexec.net._datagrams import runs
from aisexec.net._sealing import BatchSealer
from aisexec.net.crypto import Sealer, Verdict
from aisexec.net.limits import KEY_FRAMES_BITS, SILENCE_MAX
from aisexec.net.sealed_frame import HEADER, OVERHEAD, Purpose
from tests.unit.net.crypto_support import Nodes, keys

pytestmark = pytest.mark.tier("test")

ALGORITHMS = ("aes128", "aes256", "chacha20", "md5", "sha256", "sha512")


class Batches:
    """A `BatchSealer` that records the datagrams it passes on to its `Sealer`."""

    def __init__(self, nodes: Nodes, nodeid: int) -> None:
        self.nodes = nodes
        self.sealer = nodes[nodeid]
        self.left: list[bytes | Verdict] = []
        self.asked = 0
        self.batches = BatchSealer(self.sealer, lambda: nodes.now, self._open_one, self._challenge_silent)

    def _open_one(self, datagram: bytes, sender: str, now: float) -> bytes | None:
        result = self.sealer.open(datagram, now)
        self.left.append(result)
        return result if isinstance(result, bytes) else None

    def _challenge_silent(self, now: float) -> float:
        self.asked += 1
        return self.sealer.challenge_silent(now)

    def open(self, datagrams: list[bytes]) -> list[bytes]:
        """Open datagrams in GRO batches, and check that each frame keeps its sender's name."""
        frames = []
        for length in runs(datagrams):
            batch, datagrams = datagrams[:length], datagrams[length:]
            opened = self.batches.open(b"".join(batch), max(1, len(batch[0])), f"sender {length}")
            assert {name for _, name in opened} <= {f"sender {length}"}
            frames += [frame for frame, _ in opened]
        return frames


def connected_nodes(algorithm: str = "aes256", model: str | None = None) -> Nodes:
    nodes = Nodes(make_keys=lambda nodeid: keys(algorithm=algorithm, model=model))
    nodes.connect_all()
    return nodes


@pytest.mark.parametrize("algorithm", ALGORITHMS)
@pytest.mark.parametrize("count", [0, 1, 16, 64, 65, 200])
def test_batches_round_trip_on_fast_path(algorithm: str, count: int) -> None:
    nodes = connected_nodes(algorithm)
    draw = random.Random(count)
    frames = [draw.randbytes(draw.choice((0, 1, 64, 1400, 8000))) for _ in range(count)]
    sender, receiver = Batches(nodes, 1), Batches(nodes, 2)
    for target in (0, 2):
        datagrams = sender.batches.seal(frames, target)
        assert [len(datagram) for datagram in datagrams] == [len(frame) + OVERHEAD for frame in frames]
        assert receiver.open(datagrams) == frames
    assert receiver.left == []


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_batch_output_matches_single_frames(algorithm: str) -> None:
    one, other = connected_nodes(algorithm), connected_nodes(algorithm)
    frames = [bytes([number]) * number for number in range(100)]
    datagrams = Batches(one, 1).batches.seal(frames, 3)
    assert datagrams == [other[1].seal(frame, other.now, 3) for frame in frames]
    assert one[1].counter == other[1].counter


def traffic(nodes: Nodes, draw: random.Random, earlier_frames: list[bytes]) -> list[bytes]:
    """Return a batch for node 2: valid, replayed, corrupt and misdirected frames, and new sessions."""
    batch = []
    for _ in range(draw.randrange(1, 90)):
        kind, source = draw.random(), draw.choice((1, 1, 1, 3))
        if kind < 0.02:
            nodes.start(source)
        elif kind < 0.04:
            head = HEADER.unpack(nodes[source].seal(b"", nodes.now))
            batch.append(HEADER.pack(head._replace(purpose=9)) + bytes(16))
        elif kind < 0.1 and earlier_frames:
            damaged = bytearray(draw.choice(earlier_frames))
            damaged[draw.randrange(len(damaged))] ^= 1 << draw.randrange(8)
            batch.append(bytes(damaged[: draw.choice((len(damaged), len(damaged), 20))]))
        elif kind < 0.2 and earlier_frames:
            batch.append(draw.choice(earlier_frames))
        elif kind < 0.21:
            batch.append(nodes[source]._seal(Purpose.HANDSHAKE, 2, draw.randbytes(48)))
        else:
            target = draw.choice((0, 0, 2, 3))
            earlier_frames.append(nodes[source].seal(draw.randbytes(draw.randrange(100)), nodes.now, target))
            batch.append(earlier_frames[-1])
    del earlier_frames[:-300]
    return batch


def carry(nodes: Nodes, twin: Sealer) -> list[bytes]:
    """Deliver handshake messages to nodes 1 and 3, and return their replies to node 2."""
    replies, nodes[2].replies, twin.replies = nodes[2].replies, [], []
    answers = []
    while replies:
        for target, datagram in replies:
            if target == 2:
                answers.append(datagram)
            else:
                nodes[target].open(datagram, nodes.now)
        replies = nodes[1].replies + nodes[3].replies
        nodes[1].replies, nodes[3].replies = [], []
    return answers


def state(sealer: Sealer) -> object:
    peers = {
        nodeid: (peer.keys and peer.keys.session, peer.window.highest, peer.window.heard_at, peer.generation)
        for nodeid, peer in sealer._peers.items()
    }
    return peers, sealer.replies, sealer.counter


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", range(20))
def test_random_traffic_matches_single_frame_sealer(seed: int) -> None:
    """Two receivers share a random seed. One opens batches, the other single datagrams."""
    nodes, twin = Nodes(seed=seed), Nodes(seed=seed)[2]
    draw = random.Random(seed)
    receiver = Batches(nodes, 2)
    earlier_frames: list[bytes] = []
    answers: list[bytes] = []
    seen: Counter[bytes | Verdict] = Counter()
    taken = 0
    for _ in range(80):
        batch = answers + traffic(nodes, draw, earlier_frames)
        results = [twin.open(datagram, nodes.now) for datagram in batch]
        frames = [result for result in results if isinstance(result, bytes)]
        assert receiver.open(batch) == frames
        refused = [result for result in results if isinstance(result, Verdict)]
        assert [result for result in receiver.left if isinstance(result, Verdict)] == refused
        taken += len(frames) - (len(receiver.left) - len(refused))
        seen.update(refused)
        receiver.left.clear()
        twin.challenge_silent(nodes.now)
        assert state(receiver.sealer) == state(twin)
        answers = carry(nodes, twin)
        nodes.now += SILENCE_MAX + 1 if draw.random() < 0.03 else draw.choice((0.0, 0.01, 0.1, 0.5))
    assert taken > 500  # accepted on the fast path
    assert {Verdict.REPLAYED, Verdict.ALTERED, Verdict.MISDIRECTED, Verdict.HANDSHAKE} <= set(seen)


def test_rejected_datagram_does_not_affect_others() -> None:
    nodes = connected_nodes()
    good = [nodes[1].seal(bytes([number]), nodes.now) for number in range(100)]
    forged = [good[number][:-1] + bytes([good[number][-1] ^ 1]) for number in range(100)]
    receiver = Batches(nodes, 2)
    mixed = [each for pair in zip(forged, good, good, strict=True) for each in pair]
    assert receiver.open(mixed) == [bytes([number]) for number in range(100)]
    assert receiver.left == [Verdict.ALTERED, Verdict.REPLAYED] * 100


def test_key_rotation_within_batch() -> None:
    nodes = connected_nodes()
    nodes[1].counter = (1 << KEY_FRAMES_BITS) - 10
    sender, receiver = Batches(nodes, 1), Batches(nodes, 2)
    for _ in range(3):
        frames = [bytes([number]) for number in range(20)]
        assert receiver.open(sender.batches.seal(frames, 0)) == frames
    # Only the first frame with the new key takes the slow path, which derives the key.
    assert receiver.left == [bytes([9])]


def test_ended_sessions_are_rejected() -> None:
    """A session ends by a restart of its node, by silence or by removal from the nodelist."""
    nodes = connected_nodes()
    former, receiver = nodes[1], Batches(nodes, 2)
    nodes.start(1)
    assert receiver.open([former.seal(b"x", nodes.now)]) == [b"x"]
    nodes.connect_all()
    assert receiver.open([former.seal(b"x", nodes.now)]) == []
    assert receiver.left.pop() is Verdict.OUTDATED
    nodes[2].set_members((1, 2))
    assert receiver.open([nodes[3].seal(b"x", nodes.now), nodes[1].seal(b"y", nodes.now)]) == [b"y"]
    assert receiver.left.pop() is Verdict.UNKNOWN_NODE
    nodes.now += SILENCE_MAX + 0.1
    assert receiver.open([nodes[1].seal(b"x", nodes.now)]) == []
    assert receiver.left.pop() is Verdict.UNPROVEN


def test_last_broadcast_is_resent_after_handshake() -> None:
    nodes = Nodes((1, 2))
    datagrams = Batches(nodes, 1).batches.seal([b"first", b"join"], 0)
    assert Batches(nodes, 2).open(datagrams) == []
    nodes.pass_replies()
    assert nodes.repeated == 1


def test_other_libraries_use_slow_path() -> None:
    nodes = connected_nodes(model="pycryptodome")
    frames = [b"one", b"two"]
    receiver = Batches(nodes, 2)
    assert receiver.open(Batches(nodes, 1).batches.seal(frames, 0)) == frames
    assert receiver.left == frames


def test_keepalive_check_is_periodic() -> None:
    nodes = connected_nodes()
    receiver = Batches(nodes, 2)
    for _ in range(100):
        receiver.batches.open(b"", 1, "sender")
        nodes.now += 0.05
    assert receiver.asked == 5


def test_invalid_arguments_raise() -> None:
    batches = Batches(connected_nodes(), 1).batches
    for wrong in (["text"], [None], [bytearray(3)]):
        with pytest.raises(TypeError):
            batches.seal(wrong, 0)
        with pytest.raises(TypeError):
            batches.open(wrong[0], 1, "name")
    with pytest.raises(ValueError, match="0 bytes"):
        batches.open(b"text", 0, "name")


def test_is_for_one_matches_only_unicast_frames() -> None:
    nodes = connected_nodes()
    sealed = nodes[1].seal(b"token", nodes.now, 2)
    assert _sealing.is_for_one(sealed, 2)
    assert not _sealing.is_for_one(sealed, 3)
    assert not _sealing.is_for_one(sealed[: OVERHEAD - 1], 2)
    assert not _sealing.is_for_one(b"\x70\xc0" + sealed[2:], 2)
    assert not _sealing.is_for_one(nodes[1].seal(b"to all", nodes.now), 2)
    assert not _sealing.is_for_one(nodes[1]._seal(Purpose.HANDSHAKE, 2, bytes(48)), 2)
