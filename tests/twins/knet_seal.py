"""The plain-Python twin of aisexec/net/knet/_seal.pyx, using the `cryptography` package.

    cipher and hash:  salt | AES-CBC(packet) | HMAC(salt and cipher text)
    hash alone:       packet | HMAC(packet)
"""

from __future__ import annotations

import hmac
from collections.abc import Callable, Iterable
from typing import Final, Protocol

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from aisexec.net.knet.settings import Crypto
from aisexec.net.knet.sizes import BLOCK, HASH_SIZES, Overhead

Random = Callable[[int], bytes]
"""A function that returns the given number of random bytes."""


class Seal(Protocol):
    """Seals and opens packets with one key."""

    overhead: Overhead

    def seal(self, packets: Iterable[bytes]) -> list[bytes]:
        """Return the sealed datagram for each packet."""

    def open(self, datagram: bytes) -> bytes | None:
        """Return the packet in a datagram, or None if it was not sealed with this key."""


class Clear:
    """A Seal without cipher or hash, which leaves packets unchanged."""

    overhead = Overhead()

    def seal(self, packets: Iterable[bytes]) -> list[bytes]:
        return list(packets)

    def open(self, datagram: bytes) -> bytes | None:
        return datagram


class Authenticated:
    """A Seal that only appends an HMAC."""

    def __init__(self, crypto: Crypto) -> None:
        self._key = crypto.key
        self._hash = crypto.hash
        self._size = HASH_SIZES[crypto.hash]
        self.overhead = Overhead(self._size)

    def seal(self, packets: Iterable[bytes]) -> list[bytes]:
        return [packet + hmac.digest(self._key, packet, self._hash) for packet in packets]

    def open(self, datagram: bytes) -> bytes | None:
        packet, code = datagram[: -self._size], datagram[-self._size :]
        return packet if hmac.compare_digest(code, hmac.digest(self._key, packet, self._hash)) else None


KEY_SIZES: Final = {"aes256": 32, "aes192": 24, "aes128": 16}


class Encrypted:
    """A Seal that encrypts and appends an HMAC."""

    def __init__(self, crypto: Crypto, random: Random) -> None:
        assert crypto.cipher is not None
        self._authenticated = Authenticated(crypto)
        self._cipher = algorithms.AES(crypto.key[: KEY_SIZES[crypto.cipher]])
        self._random = random
        self.overhead = Overhead(HASH_SIZES[crypto.hash], encrypts=True)

    def seal(self, packets: Iterable[bytes]) -> list[bytes]:
        return self._authenticated.seal(map(self._encrypt, packets))

    def _encrypt(self, packet: bytes) -> bytes:
        salt = self._random(BLOCK)
        encryptor = Cipher(self._cipher, modes.CBC(salt)).encryptor()
        padding = BLOCK - len(packet) % BLOCK
        return salt + encryptor.update(packet + bytes([padding]) * padding) + encryptor.finalize()

    def open(self, datagram: bytes) -> bytes | None:
        sealed = self._authenticated.open(datagram)
        if sealed is None or len(sealed) < 2 * BLOCK or len(sealed) % BLOCK:
            return None
        decryptor = Cipher(self._cipher, modes.CBC(sealed[:BLOCK])).decryptor()
        padded = decryptor.update(sealed[BLOCK:]) + decryptor.finalize()
        padding = padded[-1]
        return padded[:-padding] if 0 < padding <= BLOCK else None


def seal_of(crypto: Crypto | None, random: Random) -> Seal:
    """Return the Seal for the crypto settings."""
    if crypto is None:
        return Clear()
    if crypto.cipher is None:
        return Authenticated(crypto)
    return Encrypted(crypto, random)
