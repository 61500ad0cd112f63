"""Tests SOBER-128 against its public test vector, LibTomCrypt and its twin, and its use in frames."""

from __future__ import annotations

import ctypes
import hashlib
import hmac
import random
import struct
import sys

import pytest

from aisexec.net._sober128 import Sober128
from aisexec.net.base import NetError
from aisexec.net.crypto_models import cipher_maker
from aisexec.net.sealed_frame import TAG_SIZE, Algorithm
from aisexec.net.sober128_tables import SBOX
from tests.twins import sober128 as twin

SOBER = Algorithm.SOBER128_HMAC_SHA1
SIZES = (*range(10), 67, 68, 69, 127, 128, 129, 1357, 9001)

Implementation = type[Sober128] | type[twin.Sober128]
both = pytest.mark.parametrize("implementation", [Sober128, twin.Sober128], ids=["compiled", "twin"])


def test_sbox_is_the_published_table() -> None:
    digest = hashlib.sha256(struct.pack("<256I", *SBOX)).hexdigest()
    assert digest == "db8461f8757671e8dd753a0badaba1db15bd8ea2800165f87f0143d6e2f03431"


@both
def test_key_stream_matches_the_public_vector(implementation: Implementation) -> None:
    stream = implementation(b"test key 128bits").crypt(bytes(4), bytes(20))
    assert stream.hex() == "43500ccf89919f1daa377495f4b458c240378bbb"


def test_key_stream_matches_libtomcrypt() -> None:
    """About one key in 256 needs a second step to find its constant, so many keys are tried."""
    try:
        library = ctypes.CDLL("libtomcrypt.so.1")
    except OSError:
        pytest.skip("needs libtomcrypt1")
    draw = random.Random(1)
    for _ in range(3000):
        key, iv = draw.randbytes(draw.choice((4, 16, 32, 128))), draw.randbytes(draw.choice((4, 12, 16)))
        size = draw.choice(SIZES[1:])
        state, stream = ctypes.create_string_buffer(1024), ctypes.create_string_buffer(size)
        assert library.sober128_stream_setup(state, key, ctypes.c_ulong(len(key))) == 0
        assert library.sober128_stream_setiv(state, iv, ctypes.c_ulong(len(iv))) == 0
        assert library.sober128_stream_keystream(state, stream, ctypes.c_ulong(size)) == 0
        assert Sober128(key).crypt(iv, bytes(size)) == stream.raw


@pytest.mark.parametrize("seed", range(5))
def test_compiled_cipher_matches_its_twin(seed: int) -> None:
    draw = random.Random(seed)
    key = draw.randbytes(16)
    compiled, plain = Sober128(key), twin.Sober128(key)
    for size in SIZES:
        iv, data = draw.randbytes(12), draw.randbytes(size)
        encrypted = compiled.crypt(iv, data)
        assert encrypted == plain.crypt(iv, data)
        assert compiled.crypt(iv, encrypted) == data


@both
def test_partial_words_in_key_or_iv_are_refused(implementation: Implementation) -> None:
    with pytest.raises(ValueError, match="multiple of 4 bytes, not 15"):
        implementation(bytes(15))
    with pytest.raises(ValueError, match="multiple of 4 bytes, not 3"):
        implementation(bytes(16)).crypt(bytes(3), b"data")


@pytest.mark.parametrize("size", [0, 1, 1357])
def test_frame_is_encrypted_and_then_authenticated(size: int) -> None:
    draw = random.Random(size)
    key, header, data = draw.randbytes(32), draw.randbytes(37), draw.randbytes(size)
    cipher, nonce = cipher_maker(SOBER).make(key), header[-12:]
    encrypted = twin.Sober128(key[:16]).crypt(nonce, data)
    sealed = encrypted + hmac.digest(key[16:], header + encrypted, "sha1")[:TAG_SIZE]
    assert cipher.seal(nonce, data, header) == sealed
    assert cipher.open(nonce, sealed, header) == data


def test_pycryptodome_is_used_with_every_model(monkeypatch: pytest.MonkeyPatch) -> None:
    assert {cipher_maker(SOBER, model).model for model in (None, "openssl")} == {"pycryptodome"}
    monkeypatch.setitem(sys.modules, "aisexec.net.crypto_sober128", None)
    with pytest.raises(NetError, match="install the Python package pycryptodome"):
        cipher_maker(SOBER)
