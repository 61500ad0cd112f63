"""Encrypts and authenticates knet packets with pycryptodome. _seal.pyi describes the format."""

from __future__ import annotations

from collections.abc import Callable
from hmac import compare_digest
from typing import Final

from Crypto.Cipher import AES
from Crypto.Hash import HMAC, MD5, SHA1, SHA256, SHA384, SHA512
from Crypto.Util.Padding import pad, unpad

from aisexec.net.knet.settings import Crypto

BLOCK_SIZE: Final = AES.block_size

_KEY_SIZES: Final = {"aes256": 32, "aes192": 24, "aes128": 16}
_HASHES: Final = {"md5": MD5, "sha1": SHA1, "sha256": SHA256, "sha384": SHA384, "sha512": SHA512}


class PycryptodomeCodec:
    """A `_seal.Codec` that produces the same datagrams as libcrypto."""

    def __init__(self, crypto: Crypto, random: Callable[[int], bytes]) -> None:
        self._random = random
        # These are copies, because the caller may wipe its key while this object is still in use.
        self._hash = _HASHES[crypto.hash]
        self._hmac_key = bytearray(crypto.key)
        self._cipher_key = None if crypto.cipher is None else self._hmac_key[: _KEY_SIZES[crypto.cipher]]
        self.digest_size: int = self._hash.digest_size
        self.salt_size = 0 if crypto.cipher is None else BLOCK_SIZE

    def __del__(self) -> None:
        """Wipe the copies of the key, with which an attacker could decrypt recorded traffic."""
        for key in (self._hmac_key, self._cipher_key or bytearray()):
            key[:] = bytes(len(key))

    def _digest(self, text: bytes) -> bytes:
        return HMAC.new(self._hmac_key, text, self._hash).digest()

    def seal(self, packet: bytes) -> bytes:
        if self._cipher_key is not None:
            salt = self._random(BLOCK_SIZE)
            packet = salt + AES.new(self._cipher_key, AES.MODE_CBC, salt).encrypt(pad(packet, BLOCK_SIZE))
        return packet + self._digest(packet)

    def is_authentic(self, datagram: bytes) -> bool:
        text, digest = datagram[: -self.digest_size], datagram[-self.digest_size :]
        return bool(text) and compare_digest(self._digest(text), digest)

    def packet(self, datagram: bytes) -> bytes | None:
        text = datagram[: -self.digest_size]
        if self._cipher_key is None:
            return text
        if len(text) < 2 * BLOCK_SIZE or len(text) % BLOCK_SIZE:
            return None
        padded = AES.new(self._cipher_key, AES.MODE_CBC, text[:BLOCK_SIZE]).decrypt(text[BLOCK_SIZE:])
        try:
            return unpad(padded, BLOCK_SIZE)
        except ValueError:
            return None
