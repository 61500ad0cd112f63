"""The plain-Python twin of aisexec/net/_sober128.pyx."""

from __future__ import annotations

import struct
from typing import Final

from aisexec.net.sober128_tables import FEEDBACK, INITIAL_CONSTANT, SBOX

WORDS: Final = 17
MASK: Final = 0xFFFFFFFF


class Sober128:
    """The stream cipher with one key."""

    def __init__(self, key: bytes) -> None:
        register = [1, 1]
        while len(register) < WORDS:
            register.append(register[-1] + register[-2])
        _load(register, INITIAL_CONSTANT, key)
        constant = 0
        while not constant >> 24:
            constant = _next_word(register, INITIAL_CONSTANT)
        self._register, self._constant = register, constant

    def crypt(self, iv: bytes, data: bytes) -> bytes:
        register, constant, size = self._register.copy(), self._constant, len(data)
        _load(register, constant, iv)
        words = [_next_word(register, constant) for _ in range(0, size, 4)]
        stream = struct.pack(f"<{len(words)}I", *words)[:size]
        return (int.from_bytes(data, "little") ^ int.from_bytes(stream, "little")).to_bytes(size, "little")


def _next_word(r: list[int], constant: int) -> int:
    """Step the shift register, and return the output."""
    r.append(r[15] ^ r[4] ^ (r[0] << 8 & MASK) ^ FEEDBACK[r[0] >> 24])
    del r[0]
    word = (r[0] + r[16]) & MASK
    word ^= SBOX[word >> 24]
    word = ((((word >> 8 | word << 24) + r[1]) ^ constant) + r[6]) & MASK
    return ((word ^ SBOX[word >> 24]) + r[13]) & MASK


def _load(r: list[int], constant: int, data: bytes) -> None:
    """Mix a key or an IV into the shift register."""
    if len(data) % 4:
        raise ValueError(f"the size of a key or IV must be a multiple of 4 bytes, not {len(data)}")
    for (word,) in struct.iter_unpack("<I", data):
        r[15] = (r[15] + word) & MASK
        output = _next_word(r, constant)
        r[4] ^= output
    r[15] = (r[15] + len(data)) & MASK
    for _ in range(WORDS):
        output = _next_word(r, constant)
        r[4] ^= output
