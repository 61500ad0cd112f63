"""Seals frames with SOBER-128 and HMAC-SHA1, the algorithms of OpenAIS and corosync 1.x."""

from __future__ import annotations

from hmac import compare_digest
from typing import Final

import Crypto
from Crypto.Hash import HMAC, SHA1

from aisexec.net._sober128 import Sober128
from aisexec.net.sealed_frame import TAG_SIZE, Algorithm

LIBRARY: Final = f"pycryptodome {Crypto.__version__}"

CIPHER_KEY_SIZE: Final = 16
"""The cipher takes this many bytes from the start of the derived key, and the HMAC takes the rest."""


class SoberCipher:
    """A `crypto_models.Cipher` that encrypts, then authenticates. The fixed-length header contains the nonce.
    """

    def __init__(self, algorithm: Algorithm, key: bytes) -> None:
        self._cipher = Sober128(key[:CIPHER_KEY_SIZE])
        self._hmac_key = key[CIPHER_KEY_SIZE:]

    def _tag(self, header: bytes, encrypted: bytes) -> bytes:
        return HMAC.new(self._hmac_key, header + encrypted, SHA1).digest()[:TAG_SIZE]

    def seal(self, nonce: bytes, data: bytes, header: bytes) -> bytes:
        encrypted = self._cipher.crypt(nonce, data)
        return encrypted + self._tag(header, encrypted)

    def open(self, nonce: bytes, sealed: bytes, header: bytes) -> bytes | None:
        encrypted = sealed[:-TAG_SIZE]
        if not compare_digest(self._tag(header, encrypted), sealed[-TAG_SIZE:]):
            return None
        return self._cipher.crypt(nonce, encrypted)


make = SoberCipher
