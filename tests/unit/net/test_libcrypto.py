"""Tests that the OpenSSL binding matches other libraries and reports invalid arguments."""

from __future__ import annotations

import ctypes
import hashlib
import hmac
import os
import random
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import padding
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

from aisexec.net import _libcrypto
from aisexec.net._libcrypto import Aead, Cbc, Hmac, LibcryptoError
from tests.harness.pages import ROOT

AEADS = {"aes-128-gcm": 16, "aes-192-gcm": 24, "aes-256-gcm": 32, "chacha20-poly1305": 32}
CBCS = {"aes-128-cbc": 16, "aes-192-cbc": 24, "aes-256-cbc": 32}
HASHES = ("md5", "sha1", "sha256", "sha384", "sha512")
SIZES = (0, 1, 15, 16, 17, 31, 32, 64, 1400, 9000, 70000)


def test_library_loads_and_reports_version() -> None:
    assert re.match(r"OpenSSL \d+\.\d+\.\d+", _libcrypto.library())
    assert _libcrypto.LOAD_ERROR == ""


def test_missing_or_wrong_library_is_reported() -> None:
    with pytest.raises(LibcryptoError, match=r"cannot load libnone\.so\.1 or libnone\.so\.2"):
        _libcrypto.load(["libnone.so.1", "libnone.so.2"])
    with pytest.raises(LibcryptoError, match="libcrypto has no function OpenSSL_version"):
        _libcrypto.load(["libc.so.6"])
    assert len(Hmac("md5", b"still there").digest(b"")) == 16


@pytest.mark.parametrize("name", _libcrypto.NAMES[1:])
def test_other_versions_behave_the_same(name: str) -> None:
    """Runs this file and the packet-level tests with another version of libcrypto."""
    try:
        ctypes.CDLL(name)
    except OSError:
        pytest.skip(f"there is no {name} on this machine")
    script = f"""if True:
        import pytest
        from aisexec.net import _libcrypto
        _libcrypto.NAMES = ("{name}",)
        assert _libcrypto.library().startswith("OpenSSL {name.removeprefix("libcrypto.so.")}.")
        tests = "{__file__}", "tests/unit/net/test_crypto.py", "tests/unit/net/knet/test_sealing.py"
        raise SystemExit(pytest.main(["-q", "--only-tier", *tests, "-k", "not other_versions"]))
    """
    subprocess.run([sys.executable, "-c", script], check=True, cwd=ROOT)


@pytest.mark.parametrize("algorithm", AEADS)
def test_aead_matches_cryptography(algorithm: str) -> None:
    rng = random.Random(algorithm)
    key = rng.randbytes(AEADS[algorithm])
    ours = Aead(algorithm, key)
    theirs = ChaCha20Poly1305(key) if "chacha" in algorithm else AESGCM(key)
    for size in SIZES:
        nonce, data, header = rng.randbytes(12), rng.randbytes(size), rng.randbytes(size % 38)
        sealed = ours.seal(nonce, data, header)
        assert sealed == theirs.encrypt(nonce, data, header)
        assert ours.open(nonce, sealed, header) == data


@pytest.mark.parametrize("algorithm", AEADS)
def test_rejected_frame_does_not_affect_next(algorithm: str) -> None:
    cipher = Aead(algorithm, bytes(AEADS[algorithm]))
    sealed = cipher.seal(bytes(12), b"some data", b"header")
    for changed in (b"", sealed[:15], sealed[:-1], sealed[1:], sealed[:-1] + bytes([sealed[-1] ^ 1])):
        assert cipher.open(bytes(12), changed, b"header") is None
        assert cipher.open(bytes(12), sealed, b"another") is None
        assert cipher.open(bytes([*bytes(11), 1]), sealed, b"header") is None
        assert cipher.open(bytes(12), sealed, b"header") == b"some data"


@pytest.mark.parametrize("algorithm", CBCS)
def test_cbc_matches_cryptography(algorithm: str) -> None:
    rng = random.Random(algorithm)
    key = rng.randbytes(CBCS[algorithm])
    ours = Cbc(algorithm, key)
    for size in SIZES:
        iv, data = rng.randbytes(16), rng.randbytes(size)
        padder = padding.PKCS7(128).padder()
        theirs = Cipher(algorithms.AES(key), modes.CBC(iv)).encryptor()
        encrypted = ours.encrypt(iv, data)
        assert encrypted == theirs.update(padder.update(data) + padder.finalize()) + theirs.finalize()
        assert ours.decrypt(iv, encrypted) == data


def test_cbc_matches_published_vector() -> None:
    """NIST SP 800-38A, F.2.5, first block; the padding follows."""
    key = "603deb1015ca71be2b73aef0857d77811f352c073b6108d72d9810a30914dff4"
    data = bytes.fromhex("6bc1bee22e409f96e93d7e117393172a")
    encrypted = Cbc("aes-256-cbc", bytes.fromhex(key)).encrypt(bytes(range(16)), data)
    assert encrypted[:16].hex() == "f58c4c04d6e5f1ba779eabfb5f7bfbd6"
    assert len(encrypted) == 32


def test_cbc_rejects_wrong_length_or_padding() -> None:
    cipher = Cbc("aes-256-cbc", bytes(32))
    encrypted = cipher.encrypt(bytes(16), b"x" * 20)
    for wrong in (b"", encrypted[:-1], encrypted[:16], encrypted + b"x"):
        assert cipher.decrypt(bytes(16), wrong) is None
        assert cipher.decrypt(bytes(16), encrypted) == b"x" * 20


@pytest.mark.parametrize("name", HASHES)
def test_hmac_matches_standard_library(name: str) -> None:
    rng = random.Random(name)
    for key_size in (0, 32, 64, 65, 128, 200, 4096):
        key = rng.randbytes(key_size)
        ours = Hmac(name, key)
        assert ours.size == hashlib.new(name).digest_size
        for size in SIZES:
            data = rng.randbytes(size)
            assert ours.digest(data) == hmac.digest(key, data, name)


@pytest.mark.parametrize(
    ("make", "text"),
    [
        (lambda: Aead("aes-256-cbc", bytes(32)), "aes-256-cbc is not one of aes-128-gcm, "),
        (lambda: Aead("aes-256-gcm", bytes(16)), "aes-256-gcm needs a key of 32 bytes, not 16"),
        (lambda: Cbc("aes-256-gcm", bytes(32)), "aes-256-gcm is not one of aes-128-cbc, "),
        (lambda: Cbc("aes-128-cbc", bytes(17)), "aes-128-cbc needs a key of 16 bytes, not 17"),
        (lambda: Hmac("sha3", b""), "sha3 is not one of md5, "),
    ],
)
def test_invalid_algorithm_or_key_is_rejected(make: Callable[[], object], text: str) -> None:
    with pytest.raises(LibcryptoError, match=text):
        make()


def test_wrong_nonce_length_is_rejected() -> None:
    for size in (0, 11, 13):
        with pytest.raises(ValueError, match=f"a nonce has 12 bytes, not {size}"):
            Aead("aes-256-gcm", bytes(32)).seal(bytes(size), b"", b"")
    with pytest.raises(ValueError, match="an IV has 16 bytes, not 12"):
        Cbc("aes-256-cbc", bytes(32)).encrypt(bytes(12), b"")


def test_cipher_contexts_are_freed() -> None:
    def resident() -> int:
        return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def make(count: int) -> None:
        for _ in range(count):
            Aead("aes-256-gcm", bytes(32)).seal(bytes(12), b"", b"")
            Cbc("aes-256-cbc", bytes(32)).encrypt(bytes(16), b"")
            Hmac("sha256", bytes(32)).digest(b"")

    make(100)
    before = resident()
    make(10000)  # a leak would cost 20 MB or more
    assert resident() - before < 2 << 20
