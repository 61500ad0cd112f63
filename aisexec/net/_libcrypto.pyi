"""Bindings to OpenSSL's libcrypto, loaded at run time, so that the build needs no headers or fixed version.

_libcrypto.pxd offers the same functions to compiled modules, without the GIL.
"""

from collections.abc import Sequence
from typing import Final

LOAD_ERROR: str
"""Why libcrypto could not be loaded; empty until an attempt has failed."""

class LibcryptoError(Exception):
    """libcrypto is missing, or rejects an algorithm or a key."""

def load(names: Sequence[str]) -> str:
    """Load the first available of these libraries and return its name and version.

    On failure, raise LibcryptoError and keep the library that was loaded before.
    """

def library() -> str:
    """Return libcrypto's name and version. It takes 5 MB, so it is loaded on first use.

    Raise LibcryptoError if it cannot be loaded.
    """

class Aead:
    """An AEAD cipher with one key: "aes-128-gcm", "aes-192-gcm", "aes-256-gcm" or "chacha20-poly1305"."""

    def __init__(self, algorithm: str, key: bytes) -> None: ...
    def seal(self, nonce: bytes, data: bytes, header: bytes) -> bytes:
        """Return `data` encrypted, followed by a 16-byte tag. Never use a nonce (12 bytes) twice."""

    def open(self, nonce: bytes, sealed: bytes, header: bytes) -> bytes | None:
        """Return the decrypted data, or None if authentication fails."""

class Cbc:
    """Encryption with PKCS#7 padding and one key: "aes-128-cbc", "aes-192-cbc" or "aes-256-cbc"."""

    def __init__(self, algorithm: str, key: bytes) -> None: ...
    def encrypt(self, iv: bytes, data: bytes) -> bytes:
        """Return `data` padded and encrypted. `iv` must be 16 unpredictable bytes."""

    def decrypt(self, iv: bytes, data: bytes) -> bytes | None:
        """Return the decrypted data, or None if its length or padding is invalid."""

class Hmac:
    """Authentication (RFC 2104) with one key and "md5", "sha1", "sha256", "sha384" or "sha512"."""

    size: Final[int]
    """The size of a digest in bytes."""

    def __init__(self, algorithm: str, key: bytes) -> None: ...
    def digest(self, data: bytes) -> bytes:
        """Return the full-length HMAC of `data`."""
