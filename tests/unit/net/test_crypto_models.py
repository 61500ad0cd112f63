"""Tests of key derivation, and that all crypto libraries produce the same bytes."""

from __future__ import annotations

import random
import sys
from importlib import import_module

import pytest
from Crypto.Hash import SHA256
from Crypto.Protocol.KDF import HKDF

from aisexec.net import _libcrypto, crypto_openssl
from aisexec.net._libcrypto import LibcryptoError
from aisexec.net.base import NetError
from aisexec.net.crypto_models import ALGORITHMS, KEY_SIZES, TITLES, Cipher, cipher_maker
from aisexec.net.hkdf import expand, extract
from aisexec.net.sealed_frame import TAG_SIZE, Algorithm

CIPHERS = ("aes128", "aes192", "aes256", "chacha20")
HASHES = ("md5", "sha1", "sha256", "sha384", "sha512")


def made(name: str, key: bytes, model: str | None = None) -> Cipher:
    return cipher_maker(ALGORITHMS[name], model).make(key)


def ciphers(name: str, key: bytes) -> list[Cipher]:
    """Return a cipher from each library that supports the algorithm."""
    if name == "sober128":
        return [made(name, key)]
    modules = ("openssl", "cryptography", "pycryptodome") if name in CIPHERS else ("openssl", "hmac")
    return [import_module(f"aisexec.net.crypto_{each}").make(ALGORITHMS[name], key) for each in modules]


@pytest.mark.parametrize(
    ("secret", "salt", "info", "size", "key", "output"),
    [
        (
            "0b" * 22, "000102030405060708090a0b0c", "f0f1f2f3f4f5f6f7f8f9", 42,
            "077709362c2e32df0ddc3f0dc47bba6390b6c73bb50f9c3122ec844ad7c2b3e5",
            "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf34007208d5b887185865",
        ),
        (
            "0b" * 22, "", "", 42,
            "19ef24a32c717b167f33a91d6f648bdf96596776afdb6377ac434c1c293ccb04",
            "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1879ec3454e5f3c738d2d9d201395faa4b61a96c8",
        ),
    ],
)  # fmt: skip
def test_hkdf_matches_rfc_5869(secret: str, salt: str, info: str, size: int, key: str, output: str) -> None:
    """Appendix A.1 and A.3."""
    extracted = extract(bytes.fromhex(salt), bytes.fromhex(secret))
    assert extracted.hex() == key
    assert expand(extracted, bytes.fromhex(info), size).hex() == output


@pytest.mark.parametrize("size", [1, 16, 32, 33, 64, 100, 1000])
def test_hkdf_matches_pycryptodome(size: int) -> None:
    theirs = HKDF(b"secret" * 40, size, b"salt", SHA256, context=b"info")
    assert expand(extract(b"salt", b"secret" * 40), b"info", size) == theirs


def test_aes_gcm_matches_published_vector() -> None:
    """Test case 13 of the GCM specification: empty plaintext, zero key and zero nonce."""
    for model in ("openssl", "pycryptodome"):
        sealed = made("aes256", bytes(32), model).seal(bytes(12), b"", b"")
        assert sealed.hex() == "530f8afbc74536b9a963b4f1c4cb738b"


@pytest.mark.parametrize("name", [*CIPHERS, *HASHES])
@pytest.mark.parametrize("size", [0, 1, 15, 16, 17, 1400, 9000])
def test_libraries_produce_identical_output(name: str, size: int) -> None:
    rng = random.Random(size)
    key, nonce, header = rng.randbytes(KEY_SIZES[ALGORITHMS[name]]), rng.randbytes(12), rng.randbytes(37)
    data = rng.randbytes(size)
    made_by_all = ciphers(name, key)
    (sealed,) = {cipher.seal(nonce, data, header) for cipher in made_by_all}
    assert len(sealed) == size + TAG_SIZE
    assert [cipher.open(nonce, sealed, header) for cipher in made_by_all] == [data] * len(made_by_all)


@pytest.mark.parametrize("name", [*CIPHERS, "sober128", *HASHES])
@pytest.mark.parametrize("library", range(3))
def test_altered_data_is_rejected(name: str, library: int) -> None:
    key, nonce, header, data = bytes(KEY_SIZES[ALGORITHMS[name]]), bytes(12), bytes(37), b"some data"
    cipher = (ciphers(name, key) * 3)[library]
    sealed = cipher.seal(nonce, data, header)
    assert cipher.open(nonce, sealed, header) == data
    for position in range(len(sealed)):
        changed = bytearray(sealed)
        changed[position] ^= 0x40
        assert cipher.open(nonce, bytes(changed), header) is None
    for position in range(len(header)):
        other = bytearray(header)
        other[position] ^= 1
        assert cipher.open(nonce, sealed, bytes(other)) is None
    assert (ciphers(name, b"\1" * len(key)) * 3)[library].open(nonce, sealed, header) is None
    assert cipher.open(nonce, b"", header) is None
    assert cipher.open(nonce, sealed[:-1], header) is None


@pytest.mark.parametrize("name", HASHES)
def test_hashes_only_authenticate(name: str) -> None:
    assert made(name, bytes(32)).seal(bytes(12), b"readable", bytes(37)).startswith(b"readable")
    assert "not encrypted" in TITLES[ALGORITHMS[name]]


def test_every_algorithm_has_a_name_a_key_size_and_a_title() -> None:
    assert set(ALGORITHMS.values()) == set(KEY_SIZES) == set(TITLES) == set(Algorithm)


def without(monkeypatch: pytest.MonkeyPatch, *modules: str) -> None:
    for module in modules:
        monkeypatch.setitem(sys.modules, module, None)


def test_fastest_available_library_is_chosen(monkeypatch: pytest.MonkeyPatch) -> None:
    assert cipher_maker(Algorithm.AES256_GCM).library.startswith("OpenSSL ")
    assert cipher_maker(Algorithm.AES256_GCM, "pycryptodome").model == "pycryptodome"
    without(monkeypatch, "aisexec.net.crypto_openssl")
    for model in (None, "openssl"):
        maker = cipher_maker(Algorithm.AES256_GCM, model)
        assert (maker.model, maker.library.split()[0]) == ("openssl", "cryptography")
    without(monkeypatch, "aisexec.net.crypto_cryptography")
    assert cipher_maker(Algorithm.AES256_GCM).model == "pycryptodome"
    with pytest.raises(NetError, match="install the Python package cryptography"):
        cipher_maker(Algorithm.AES256_GCM, "openssl")


def test_hashes_work_without_openssl(monkeypatch: pytest.MonkeyPatch) -> None:
    assert cipher_maker(Algorithm.HMAC_SHA256).library.startswith("OpenSSL ")
    assert cipher_maker(Algorithm.HMAC_SHA256, "pycryptodome").library == "hashlib"
    without(monkeypatch, "aisexec.net.crypto_openssl")
    assert cipher_maker(Algorithm.HMAC_SHA256, "openssl").library == "hashlib"


def test_missing_libcrypto_falls_back_to_next_library(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "aisexec.net.crypto_openssl")
    monkeypatch.setattr(_libcrypto, "LOAD_ERROR", "cannot load libcrypto.so.3")
    assert cipher_maker(Algorithm.AES256_GCM).library.startswith("cryptography ")


def test_unsupported_algorithm_falls_back_to_next_library(monkeypatch: pytest.MonkeyPatch) -> None:
    """OpenSSL rejects MD5 and ChaCha20 when it is restricted to approved algorithms."""

    def refuse(algorithm: Algorithm, key: bytes) -> Cipher:
        raise LibcryptoError(f"refuses {algorithm.name}")

    monkeypatch.setattr(crypto_openssl, "make", refuse)
    assert cipher_maker(Algorithm.HMAC_MD5).library == "hashlib"
    assert cipher_maker(Algorithm.CHACHA20_POLY1305).library.startswith("cryptography ")
