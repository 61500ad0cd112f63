"""Encrypts and authenticates packets as kronosnet does (docs/protocol/knet.md, 2).

    cipher and hash:  salt | AES-CBC(packet) | HMAC(salt and cipher text)
    hash alone:       packet | HMAC(packet)
"""

from collections.abc import Callable
from typing import Protocol, type_check_only

class Seal:
    """Seals and opens packets with one key. Without a cipher and a hash it only copies them."""

    def __init__(
        self, cipher: str | None, hash: str | None, key: bytes | bytearray, random: Callable[[int], bytes]
    ) -> None:
        """`cipher` is aes256, aes192, aes128 or None. May raise aisexec.net._libcrypto.LibcryptoError."""
    def seal(self, packet: bytes) -> bytes:
        """Return the sealed datagram for a packet."""
    def open(self, datagram: bytes) -> bytes | None:
        """Return the packet in a datagram, or None if it was not sealed with this key."""

@type_check_only
class Codec(Protocol):
    """An implementation of the format in Python, for one key."""

    salt_size: int
    """The size of the salt in bytes: 16, or 0 without a cipher."""
    digest_size: int
    def seal(self, packet: bytes) -> bytes:
        """Return the sealed datagram for a packet."""
    def is_authentic(self, datagram: bytes) -> bool:
        """Return whether the datagram's HMAC is valid."""
    def packet(self, datagram: bytes) -> bytes | None:
        """Return the packet in an authentic datagram, or None if it is malformed."""

class CodecSeal(Seal):
    """A Seal that leaves the work to a codec, and so needs no libcrypto."""

    def __init__(self, codec: Codec) -> None: ...
