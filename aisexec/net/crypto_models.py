"""Chooses the crypto library according to totem.crypto_model and what is installed."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, Protocol

from aisexec.exit_codes import ExitCode
from aisexec.net._libcrypto import LibcryptoError
from aisexec.net.base import NetError
from aisexec.net.crypto_hmac import HASHES
from aisexec.net.sealed_frame import Algorithm

ALGORITHMS: Final = {
    "aes128": Algorithm.AES128_GCM,
    "aes192": Algorithm.AES192_GCM,
    "aes256": Algorithm.AES256_GCM,
    "chacha20": Algorithm.CHACHA20_POLY1305,
    "sober128": Algorithm.SOBER128_HMAC_SHA1,
    **{name: algorithm for algorithm, name in HASHES.items()},
}
"""The algorithm for each value of totem.crypto_cipher, or of totem.crypto_hash if there is no cipher."""

KEY_SIZES: Final = {
    Algorithm.AES128_GCM: 16,
    Algorithm.AES192_GCM: 24,
    Algorithm.AES256_GCM: 32,
    Algorithm.CHACHA20_POLY1305: 32,
    Algorithm.SOBER128_HMAC_SHA1: 32,
    **dict.fromkeys(HASHES, 32),
}
"""The key size of each algorithm in bytes."""

TITLES: Final = {
    Algorithm.AES128_GCM: "AES-128-GCM",
    Algorithm.AES192_GCM: "AES-192-GCM",
    Algorithm.AES256_GCM: "AES-256-GCM",
    Algorithm.CHACHA20_POLY1305: "ChaCha20-Poly1305",
    Algorithm.SOBER128_HMAC_SHA1: "SOBER-128 with HMAC-SHA1",
    **{algorithm: f"HMAC-{name.upper()}, not encrypted" for algorithm, name in HASHES.items()},
}


class Cipher(Protocol):
    """Seals (encrypts and authenticates) and opens data with one key."""

    def seal(self, nonce: bytes, data: bytes, header: bytes) -> bytes:
        """Return `data` sealed, followed by a 16-byte tag that also authenticates `header`.

        Never use a nonce (12 bytes) twice.
        """

    def open(self, nonce: bytes, sealed: bytes, header: bytes) -> bytes | None:
        """Return the original data, or None if the tag does not match the data, the header and the key."""


class CipherMaker(NamedTuple):
    """A factory for ciphers of one algorithm. `library` names the implementation for the log."""

    algorithm: Algorithm
    model: str
    library: str
    make: Callable[[bytes], Cipher]


_CIPHERS: Final = (
    ("openssl", "crypto_openssl"),
    ("openssl", "crypto_cryptography"),
    ("pycryptodome", "crypto_pycryptodome"),
)
"""The (crypto_model, module) pairs that offer encryption, fastest first."""

_HASHES: Final = (("openssl", "crypto_openssl"), ("python", "crypto_hmac"))

_SOBER128: Final = (("pycryptodome", "crypto_sober128"),)


def cipher_maker(algorithm: Algorithm, model: str | None = None) -> CipherMaker:
    """Return a factory for the fastest library that offers the algorithm and belongs to `model`, if given.

    SOBER-128 has only one implementation, so `model` does not apply to it. Raise NetError if there is none.
    """
    libraries: tuple[tuple[str, str], ...] = _HASHES if algorithm in HASHES else _CIPHERS
    advice = "cryptography, or choose another totem.crypto_model"
    if algorithm is Algorithm.SOBER128_HMAC_SHA1:
        libraries, model, advice = _SOBER128, None, "pycryptodome"
    reasons = []
    for name, module_name in libraries:
        if model not in (None, name) and name != "python":
            continue
        try:
            module = importlib.import_module(f"aisexec.net.{module_name}")
            module.make(algorithm, bytes(KEY_SIZES[algorithm]))  # some libraries refuse some algorithms
        except (ImportError, LibcryptoError) as error:
            reasons.append(f"{name}: {error}")
            continue
        return CipherMaker(algorithm, name, module.LIBRARY, partial(module.make, algorithm))
    raise NetError(
        f"No library for totem.crypto_cipher ({'; '.join(reasons)}): install the Python package {advice}.",
        ExitCode.FATAL_ERROR,
    )
