"""Seals frames by calling OpenSSL's libcrypto directly. Importing fails if libcrypto cannot be loaded."""

from __future__ import annotations

from typing import Final

from aisexec.net._frame_cipher import FrameCipher
from aisexec.net._libcrypto import LibcryptoError, library
from aisexec.net.crypto_hmac import HASHES
from aisexec.net.sealed_frame import Algorithm

try:
    LIBRARY: Final = library()
except LibcryptoError as error:
    raise ImportError(str(error)) from None

__all__ = ["LIBRARY", "make"]

_NAMES: Final = {
    Algorithm.AES128_GCM: "aes-128-gcm",
    Algorithm.AES192_GCM: "aes-192-gcm",
    Algorithm.AES256_GCM: "aes-256-gcm",
    Algorithm.CHACHA20_POLY1305: "chacha20-poly1305",
    **HASHES,
}


def make(algorithm: Algorithm, key: bytes) -> FrameCipher:
    return FrameCipher(_NAMES[algorithm], key)
