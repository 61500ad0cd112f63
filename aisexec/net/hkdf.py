"""Derives keys from one secret with HKDF-SHA-256 (RFC 5869).

The package cryptography has HKDF too, but the daemon loads that package only as a fallback for the system's
OpenSSL (see crypto_models.py). Importing its HKDF would add 6 MiB of resident memory and 7 ms of CPU time
(measured with cryptography 51). The tests compare this module with the RFC's vectors and with pycryptodome.
"""

from __future__ import annotations

import hmac
from typing import Final

_HASH: Final = "sha256"
_HASH_SIZE: Final = 32


def extract(salt: bytes, secret: bytes) -> bytes:
    """Return the 32-byte pseudorandom key for a secret of any length."""
    return hmac.digest(salt or bytes(_HASH_SIZE), secret, _HASH)


def expand(key: bytes, info: bytes, size: int) -> bytes:
    """Return `size` bytes (at most 255 * 32) derived from the pseudorandom key and `info`."""
    assert size <= 255 * _HASH_SIZE
    output, block = b"", b""
    number = 1
    while len(output) < size:
        block = hmac.digest(key, block + info + bytes([number]), _HASH)
        output += block
        number += 1
    return output[:size]
