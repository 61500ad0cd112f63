"""Tests of the RDMA transport's datagram format, fragmentation and reassembly."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aisexec.net.limits import RECEIVE_SIZE_MAX
from aisexec.net.rdma import wire
from aisexec.net.rdma.limits import PARTIAL_FRAMES_MAX


def encoder(mtu: int = 1024, number: int = 0xFFFFFFFE) -> wire.Encoder:
    return wire.Encoder("192.0.2.1", 5405, mtu, number)


def rebuild(datagrams: list[bytes], reassembly: wire.Reassembly | None = None) -> list[bytes]:
    reassembly = reassembly or wire.Reassembly()
    frames = (reassembly.add(wire.parse(each), each[wire.HEADER_SIZE :]) for each in datagrams)
    return [each for each in frames if each is not None]


def test_header_is_as_documented() -> None:
    assert encoder(number=6).split([bytes(1000)], 1024)[1] == bytes.fromhex(
        "1ba1 01 01 1d15 0004 00000000000000000000ffffc0000201 07000000 0100 0200"
    ) + bytes(8)


@pytest.mark.parametrize("address", ["192.0.2.1", "2001:db8::1", "fe80::1"])
def test_addresses_survive_packing(address: str) -> None:
    assert wire.unpack_address(wire.pack_address(address)) == address


@pytest.mark.parametrize("mtu", [256, 1024, 4096])
def test_frames_of_any_size_are_rebuilt_in_any_order(mtu: int) -> None:
    draw, room, sender = random.Random(mtu), mtu - wire.HEADER_SIZE, encoder(mtu)
    for size in (0, 1, room, room + 1, 2 * room, 2 * room + 1, RECEIVE_SIZE_MAX):
        frame = draw.randbytes(size)
        datagrams = sender.split([frame], mtu)
        assert max(map(len, datagrams)) <= mtu
        assert len(datagrams) == max(1, -(-size // room))
        draw.shuffle(datagrams)
        assert rebuild(datagrams) == [frame]


def test_lost_and_repeated_fragments_never_mix_frames() -> None:
    sender = encoder()
    first, second = (sender.split([letter * 2500], 1024) for letter in (b"a", b"b"))
    assert rebuild([first[0], first[0], first[1], *second[::-1]]) == [b"b" * 2500]


def test_only_the_newest_incomplete_frames_are_kept() -> None:
    sender, reassembly = encoder(), wire.Reassembly()
    frames = [bytes([number]) * 1500 for number in range(PARTIAL_FRAMES_MAX + 1)]
    halves = [sender.split([each], 1024) for each in frames]
    assert rebuild([first for first, _ in halves], reassembly) == []
    assert rebuild([second for _, second in halves[::-1]], reassembly) == frames[:0:-1]


@pytest.mark.parametrize(("size", "needed"), [(RECEIVE_SIZE_MAX + 1, None), (2 * RECEIVE_SIZE_MAX, 1)])
def test_oversized_frames_are_refused(size: int, needed: int | None) -> None:
    with pytest.raises(wire.OversizedError):
        rebuild(encoder().split([bytes(size)], 1024)[:needed])


@given(st.integers(0, wire.HEADER_SIZE - 1), st.binary(min_size=1, max_size=4), st.integers(0, 40))
def test_damaged_headers_are_refused_or_within_limits(offset: int, damage: bytes, size: int) -> None:
    datagram = bytearray(encoder().split([b"payload"], 1024)[0])
    datagram[offset : offset + len(damage)] = damage
    header = wire.parse(bytes(datagram[:size]))
    if header is not None:
        assert size >= wire.HEADER_SIZE
        assert datagram[:3] == b"\x1b\xa1\x01"
        assert 256 <= header.mtu <= 4096
        assert header.fragment < header.fragments <= wire.FRAGMENTS_MAX
