"""Tests that pycryptodome makes the same knet packets as libcrypto, and when it is used."""

from __future__ import annotations

import hmac
import os
import random
import sys
from dataclasses import replace

import pytest

from aisexec.net import _libcrypto
from aisexec.net._libcrypto import LibcryptoError
from aisexec.net.knet._incoming import Incoming, Receiver
from aisexec.net.knet._outgoing import Outgoing
from aisexec.net.knet._seal import CodecSeal
from aisexec.net.knet.core import Core, split
from aisexec.net.knet.keys import Keys, make_seal
from aisexec.net.knet.settings import Crypto, KnetSettings, LinkSettings
from aisexec.net.knet.sizes import HASH_SIZES
from tests.twins import segmentation
from tests.unit.net.crypto_support import KEY, PING, SEALED
from tests.unit.net.knet.simulated import frame

DEFAULT = Crypto("aes256", "sha256", KEY)
PYCRYPTODOME = replace(DEFAULT, model="pycryptodome")
ALL = [
    pytest.param(replace(PYCRYPTODOME, cipher=cipher, hash=name), id=f"{cipher}-{name}")
    for cipher in (None, "aes128", "aes192", "aes256")
    for name in HASH_SIZES
]


@pytest.mark.parametrize("crypto", ALL)
@pytest.mark.parametrize("key_size", [128, 129, 4096])
def test_both_libraries_make_the_same_packets(crypto: Crypto, key_size: int) -> None:
    crypto = replace(crypto, key=bytearray(random.Random(key_size).randbytes(key_size)))
    ours = make_seal(crypto, random.Random(1).randbytes)
    reference = make_seal(replace(crypto, model="openssl"), random.Random(1).randbytes)
    assert isinstance(ours, CodecSeal)
    assert not isinstance(reference, CodecSeal)
    crypto.wipe()
    for size in (1, 15, 16, 17, 1400, 60000):
        packet = random.Random(size).randbytes(size)
        datagram = ours.seal(packet)
        assert datagram == reference.seal(packet)
        assert ours.open(datagram) == packet


@pytest.mark.parametrize("crypto", ALL)
def test_both_libraries_make_the_same_batches(crypto: Crypto) -> None:
    draw = random.Random(2)
    frames = [frame(draw.randbytes(draw.choice((0, 60, 1300, 1300, 5000)))) for _ in range(100)]
    ours = make_seal(crypto, random.Random(1).randbytes)
    reference = make_seal(replace(crypto, model="openssl"), random.Random(1).randbytes)
    datagrams = split(Outgoing(1).batches(frames, 0, 1365, ours))
    assert datagrams == split(Outgoing(1).batches(frames, 0, 1365, reference))
    incoming = Incoming(1)
    incoming.listen(0, "there")
    receiver = Receiver(2, {1: incoming}, lambda *_: None, lambda: 0)
    got = []
    for run in segmentation.runs(datagrams):
        batch = b"".join(run)
        got += receiver.read(batch, len(batch), len(run[0]), "there", 0, (ours,), [])
    assert [each for each, _ in got] == frames


@pytest.mark.parametrize("cipher", [None, "aes256"])
def test_altered_or_truncated_packet_is_rejected(cipher: str | None) -> None:
    seal = make_seal(replace(PYCRYPTODOME, cipher=cipher), os.urandom)
    datagram = seal.seal(PING)
    for at in range(len(datagram)):
        altered = bytearray(datagram)
        altered[at] ^= 1
        assert seal.open(bytes(altered)) is None
        assert seal.open(datagram[:at]) is None


def test_both_libraries_treat_authentic_but_malformed_packets_alike() -> None:
    ours, reference = make_seal(PYCRYPTODOME, os.urandom), make_seal(DEFAULT, os.urandom)
    draw = random.Random(3)
    for size in (*range(50), *[32] * 1000, 65536):
        text = draw.randbytes(size)
        datagram = text + hmac.digest(KEY, text, "sha256")
        assert ours.open(datagram) == reference.open(datagram)


def test_pycryptodome_replaces_a_missing_libcrypto(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_libcrypto, "LOAD_ERROR", "cannot load libcrypto.so.3")
    seal = Keys(DEFAULT, lambda size: bytes(range(size))).sealing
    assert seal.seal(PING) == SEALED
    assert seal.open(SEALED) == PING


def test_log_says_why_pycryptodome_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    def log(crypto: Crypto) -> str:
        links = (LinkSettings(0, {1: "192.0.2.1", 2: "192.0.2.2"}, 5405),)
        core = Core(KnetSettings(1, links, crypto=crypto), {0: 1500}, 0.0, os.urandom)
        return "\n".join(note.text for note in core.notes)

    assert "pycryptodome" not in log(DEFAULT)
    assert "using pycryptodome, as crypto_model says" in log(PYCRYPTODOME)
    monkeypatch.setattr(_libcrypto, "LOAD_ERROR", "cannot load libcrypto.so.3")
    assert "libcrypto cannot be loaded, so the slower pycryptodome is used" in log(DEFAULT)


def test_reload_changes_the_library_without_a_key_change() -> None:
    keys = Keys(DEFAULT, os.urandom)
    for crypto in (PYCRYPTODOME, DEFAULT):
        assert not keys.load(crypto)
        assert isinstance(keys.sealing, CodecSeal) == (crypto is PYCRYPTODOME)
        assert keys.opening == (keys.sealing,)
        assert keys.sealing.open(SEALED) == PING


def test_reload_changes_the_library_of_a_key_that_is_not_used_yet() -> None:
    keys = Keys(DEFAULT, os.urandom)
    assert keys.load(replace(DEFAULT, key=KEY[::-1]))
    assert not keys.load(replace(PYCRYPTODOME, key=KEY[::-1]))
    assert keys.is_new(1)
    assert keys.use()
    assert isinstance(keys.sealing, CodecSeal)


def test_missing_pycryptodome_changes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "aisexec.net.knet.pycryptodome_codec", None)
    keys = Keys(DEFAULT, os.urandom)
    before = keys.sealing
    with pytest.raises(LibcryptoError, match="cannot load pycryptodome"):
        keys.load(PYCRYPTODOME)
    assert (keys.crypto, keys.sealing, keys.opening) == (DEFAULT, before, (before,))
