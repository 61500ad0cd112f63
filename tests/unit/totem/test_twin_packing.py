"""Tests that the compiled packer and its Python twin build the same packets."""

from __future__ import annotations

import copy
import random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from aisexec.totem._packing import NET_MTU_MAX, NET_MTU_MIN, PARTS_MAX, Packer
from tests.twins.packing import Packer as Twin

pytestmark = pytest.mark.tier("test")

Queued = tuple[bytes, int]


class Pair:
    """Runs both packers and compares their output after every step."""

    def __init__(self, net_mtu: int) -> None:
        self.sizes: list[int] = []
        """The sizes of all packets so far."""
        self._packets: list[Queued] = []
        self._expected: list[Queued] = []
        self._packer = Packer(net_mtu, lambda *queued: self._packets.append(queued))
        self._twin = Twin(net_mtu, lambda *queued: self._expected.append(queued))

    def add(self, parts: list[bytes], guarantee: int) -> None:
        self._packer.add(parts, guarantee)
        self._twin.add(parts, guarantee)
        self._compare()

    def cancel(self, message: bytes) -> bool:
        taken = self._packer.cancel(message)
        assert taken == self._twin.cancel(message)
        self._compare()
        return taken

    def flush(self) -> None:
        self._packer.flush()
        self._twin.flush()
        self._compare()

    def _compare(self) -> None:
        assert self._packets == self._expected
        assert self._packer.staged == self._twin.staged
        self.sizes += [len(packet) for packet, _ in self._packets]
        self._packets.clear()
        self._expected.clear()


def message(draw: random.Random, net_mtu: int) -> list[bytes]:
    """Return a message whose parts tend to end near packet boundaries."""
    def size() -> int:
        near = draw.choice((0, 0, net_mtu, 2 * net_mtu, 5 * net_mtu))
        return max(0, near + draw.randrange(-40, 40)) if draw.random() < 0.5 else draw.randrange(200)

    return [draw.randbytes(size()) for _ in range(draw.randint(0, 5))]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", range(40))
def test_random_streams(seed: int) -> None:
    draw = random.Random(seed)
    net_mtu = draw.choice((NET_MTU_MIN, 65, 66, 100, 210, 500, 1410, 8910, NET_MTU_MAX))
    pair = Pair(net_mtu)
    for _ in range(200):
        if draw.random() < 0.15:  # a token arrives
            pair.flush()
        guarantee = 0 if draw.random() < 0.9 else 1
        parts = message(draw, net_mtu)
        pair.add(parts, guarantee)
        if draw.random() < 0.2:
            pair.cancel(b"".join(parts)[draw.choice((0, 0, 0, 1)) :])
    pair.flush()
    assert len(pair.sizes) > 10
    assert max(pair.sizes) <= net_mtu


SIZES = st.lists(st.lists(st.integers(0, 450), max_size=4), max_size=12)


@pytest.mark.tier("ci")
@given(SIZES)
@example([[190], [3], [2], [1], [1]])
@example([[199], [198], [197], [196], [195], [194], [193], [192], [191], [190], [189]])
@example([[100, 99], [100, 98], [100, 97], [0, 0], [], [0, 500, 0, 0]])
def test_sizes(sizes: list[list[int]]) -> None:
    pair = Pair(210)
    for index, parts in enumerate(sizes):
        pair.add([bytes([index]) * size for size in parts], 0)
    pair.flush()


@pytest.mark.tier("ci")
def test_every_message_size_after_every_fill_level() -> None:
    """Cover every position of the packet boundary in a small packet."""
    for first in range(60):
        for second in range(130):
            pair = Pair(NET_MTU_MIN)
            pair.add([b"a" * first], 0)
            pair.add([b"bbbb", b"c" * second], 0)
            pair.add([b"d"], 0)
            pair.flush()


def test_deep_copy_continues_from_the_same_state() -> None:
    made: list[Queued] = []
    packer = Packer(210, lambda *queued: made.append(queued))
    packer.add([b"x" * 300], 1)
    made.clear()
    for one in (copy.deepcopy(packer), packer):
        one.add([b"y" * 300], 1)
        one.flush()
    half = len(made) // 2
    assert half
    assert made[:half] == made[half:]


def test_only_the_last_message_can_be_cancelled() -> None:
    pair = Pair(210)
    pair.add([b"first"], 0)
    pair.add([b"second"], 0)
    assert not pair.cancel(b"first")
    assert not pair.cancel(b"cond")
    assert pair.cancel(b"second")
    assert pair.cancel(b"first")
    pair.add([b"third"], 0)
    pair.flush()
    assert not pair.cancel(b"third")
    assert len(pair.sizes) == 1


def test_tail_of_a_fragmented_message_cannot_be_cancelled() -> None:
    pair = Pair(210)
    pair.add([b"x" * 250], 0)
    assert not any(pair.cancel(b"x" * size) for size in range(250))


def test_fragment_numbers_wrap() -> None:
    pair = Pair(210)
    pair.add([b"head", bytes(200_000)], 0)
    pair.flush()
    assert len(pair.sizes) > 600


@pytest.mark.parametrize("net_mtu", [NET_MTU_MIN - 1, NET_MTU_MAX + 1, -1, 0])
def test_invalid_packet_sizes_are_rejected(net_mtu: int) -> None:
    with pytest.raises(ValueError, match="packet size"):
        Packer(net_mtu, print)


def test_invalid_message_is_rejected_and_nothing_is_staged() -> None:
    packer = Packer(210, print)
    with pytest.raises(ValueError, match="limit"):
        packer.add([b"x"] * (PARTS_MAX + 1), 0)
    for part in (bytearray(3), memoryview(bytearray(3)).toreadonly(), memoryview(bytes(4))[::2]):
        with pytest.raises(TypeError):
            packer.add([part], 0)
    assert not packer.staged


def test_exception_from_enqueue_propagates() -> None:
    def fail(packet: bytes, guarantee: int) -> None:
        raise KeyError(len(packet))

    packer = Packer(210, fail)
    packer.add([b"short"], 0)
    with pytest.raises(KeyError):
        packer.flush()
    assert not packer.staged
