"""Tests that packets are encrypted as libknet does it, with the vectors from docs/protocol/knet.md."""

from __future__ import annotations

import os
import random

import pytest

from aisexec.config.limits import KNET_PACKET_MAX
from aisexec.net.knet._incoming import Incoming, Receiver
from aisexec.net.knet._outgoing import Outgoing
from aisexec.net.knet._seal import Seal
from aisexec.net.knet.core import split
from aisexec.net.knet.keys import Keys, Random
from aisexec.net.knet.settings import Crypto
from aisexec.net.knet.sizes import payload_max
from aisexec.net.knet.wire import DATA
from aisexec.totem.wire import MCAST_SIZE
from tests.twins import knet_seal, segmentation
from tests.unit.net.crypto_support import KEY, PING, SEALED
from tests.unit.net.knet.simulated import frame

ALGORITHMS = [
    None,
    *(Crypto(None, name, KEY) for name in ("md5", "sha1", "sha256", "sha384", "sha512")),
    *(Crypto(cipher, "sha256", KEY) for cipher in ("aes128", "aes192", "aes256")),
]


def seal_of(crypto: Crypto | None, random: Random = os.urandom) -> Seal:
    return Keys(crypto, random).sealing


def test_sealed_packets_match_libknet_vectors() -> None:
    salted = seal_of(Crypto("aes256", "sha256", KEY), lambda size: bytes(n % 256 for n in range(size)))
    assert salted.seal(PING) == SEALED
    authenticated = seal_of(Crypto(None, "sha1", KEY), os.urandom).seal(PING)
    assert authenticated == PING + bytes.fromhex("43dc82b45862a3968d220d158a4abef9c8e82f46")


@pytest.mark.parametrize("crypto", ALGORITHMS, ids=str)
def test_all_algorithms_round_trip(crypto: Crypto | None) -> None:
    seal, twin = seal_of(crypto), knet_seal.seal_of(crypto, os.urandom)
    for size in (1, 15, 16, 17, 1400):
        datagram = seal.seal(b"x" * size)
        overhead = Keys(crypto, os.urandom).overhead
        assert len(datagram) == overhead.datagram(size)
        assert overhead.packet_max(len(datagram)) >= size
        assert seal.open(datagram) == b"x" * size
        assert twin.open(datagram) == b"x" * size
        assert seal.open(twin.seal([b"x" * size])[0]) == b"x" * size


@pytest.mark.parametrize("crypto", ALGORITHMS, ids=str)
def test_batches_match_single_packets(crypto: Crypto | None) -> None:
    """Covers equal and mixed sizes, and more packets than one multi-buffer call takes."""
    generator = random.Random(str(crypto))
    seal, twin = seal_of(crypto, generator.randbytes), knet_seal.seal_of(crypto, generator.randbytes)
    incoming = Incoming(1)
    incoming.listen(0, "there")
    receiver = Receiver(2, {1: incoming}, lambda *_: None, lambda: 0)
    outgoing = Outgoing(1)
    for count in (1, 6, 7, 17, 40, 130):
        sizes = generator.choice(((0, 60, 1300), (1300,), (20000, 30), range(1400)))
        frames = [frame(generator.randbytes(generator.choice(sizes))) for _ in range(count)]
        datagrams = split(outgoing.batches(frames, 0, 1365, seal))
        packets = [twin.open(datagram) or b"" for datagram in datagrams]
        assert b"".join(packet[DATA.size :] for packet in packets) == b"".join(frames)
        got = []
        for each in segmentation.runs(twin.seal(packets)):
            batch = b"".join(each)
            got += receiver.read(batch, len(batch), len(each[0]), "there", 0, (seal,), [])
        assert [each for each, _ in got] == frames


@pytest.mark.parametrize("crypto", ALGORITHMS[1:], ids=str)
def test_altered_or_truncated_packet_is_rejected(crypto: Crypto) -> None:
    seal = seal_of(crypto, os.urandom)
    datagram = seal.seal(PING)
    for at in range(len(datagram)):
        altered = bytearray(datagram)
        altered[at] ^= 1
        assert seal.open(bytes(altered)) is None
        assert seal.open(datagram[:at]) is None
    other = seal_of(Crypto(crypto.cipher, crypto.hash, KEY[::-1]), os.urandom)
    assert other.open(datagram) is None


@pytest.mark.parametrize(
    ("cipher", "hash", "mtu", "expected"),
    [(None, None, 1500, 1446), (None, "sha256", 1500, 1414), ("aes256", "sha1", 1500, 1397),
     ("aes256", "sha256", 1500, 1397), ("aes128", "sha512", 1500, 1365), ("aes256", "sha256", 9000, 8885)],
)  # fmt: skip
def test_payload_size_matches_libknet(
    cipher: str | None, hash: str | None, mtu: int, expected: int
) -> None:
    crypto = Crypto(cipher, hash, KEY) if hash else None
    assert payload_max(mtu, False, Keys(crypto, os.urandom).overhead) == expected


@pytest.mark.parametrize("crypto", [*ALGORITHMS, Crypto("aes256", "sha512", KEY)], ids=str)
def test_longest_frame_is_sent_in_one_call(crypto: Crypto | None) -> None:
    keys = Keys(crypto, os.urandom)
    longest = bytes(MCAST_SIZE + KNET_PACKET_MAX)
    for mtu in (1280, 1400, 1420, 1450, 1492, 1500, 4500, 9000):
        for ipv6 in (False, True):
            payload = payload_max(mtu, ipv6, keys.overhead)
            assert len(Outgoing(1).batches([longest], 0, payload, keys.sealing)) == 1
