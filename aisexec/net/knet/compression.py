"""Compresses frames before they are fragmented (docs/protocol/knet.md, 7).

The receiver uses the model number in the packet header, so nodes need not agree on a model. zlib, lzma and
bzip2 are always available; the others need their system libraries.
"""

from __future__ import annotations

import bz2
import lzma
import zlib
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from aisexec.net.knet import system_compression as system
from aisexec.net.knet.limits import FRAME_BYTES_MAX
from aisexec.net.knet.settings import COMPRESSIONS, Compression

NUMBERS: Final = {"zlib": 1, "lz4": 2, "lz4hc": 3, "lzo2": 4, "lzma": 5, "bzip2": 6, "zstd": 7}
"""The number that identifies each compression model in a packet header."""

LZMA_MEMORY_MAX: Final = 128 * 1048576
"""The memory in bytes that a received lzma stream may demand: what level 9 needs, plus a margin."""


def _all_of(reader: Any, data: bytes) -> bytes | None:
    """Run a standard library decompressor. Return None if the data is incomplete or the result too long."""
    out: bytes = reader.decompress(data, FRAME_BYTES_MAX + 1)
    return out if reader.eof and len(out) <= FRAME_BYTES_MAX else None


def _lzma(data: bytes) -> bytes | None:
    return _all_of(lzma.LZMADecompressor(lzma.FORMAT_XZ, LZMA_MEMORY_MAX), data)


_READERS: Final[dict[int, Callable[[bytes], bytes | None]]] = {
    NUMBERS["zlib"]: lambda data: _all_of(zlib.decompressobj(), data),
    NUMBERS["lz4"]: partial(system.read_lz4, COMPRESSIONS["lz4"]),
    NUMBERS["lz4hc"]: partial(system.read_lz4, COMPRESSIONS["lz4hc"]),
    NUMBERS["lzo2"]: partial(system.read_lzo, COMPRESSIONS["lzo2"]),
    NUMBERS["lzma"]: _lzma,
    NUMBERS["bzip2"]: lambda data: _all_of(bz2.BZ2Decompressor(), data),
    NUMBERS["zstd"]: partial(system.read_zstd, COMPRESSIONS["zstd"]),
}


def decompress(number: int, data: bytes) -> bytes | None:
    """Return the decompressed frame, or None if it is corrupt, too long, or of an unavailable model."""
    reader = _READERS.get(number)
    if reader is None:
        return None
    try:
        return reader(data)
    except Exception:  # each library has its own errors, and none may crash the daemon
        return None


def compress(compression: Compression, frame: bytes) -> tuple[int, bytes]:
    """Return the model's number and the compressed frame, or 0 and the frame if it is left uncompressed."""
    if len(frame) <= compression.threshold:
        return 0, frame
    data = _write(compression.model, compression.level, frame)
    if data is None or len(data) >= len(frame):
        return 0, frame
    return NUMBERS[compression.model], data


def _write(model: str, level: int, frame: bytes) -> bytes | None:
    """Compress a frame with the model. Level 0, the default, selects the library's default level."""
    name = COMPRESSIONS[model]
    out: bytes | None
    match model:
        case "zlib":
            out = zlib.compress(frame, level if 0 < level <= 9 else -1)
        case "lzma":
            preset = level if 0 < level <= 9 else None
            out = lzma.compress(frame, lzma.FORMAT_XZ, lzma.CHECK_NONE, preset)
        case "bzip2":
            out = bz2.compress(frame, level if 0 < level <= 9 else 9)
        case "lz4":
            out = system.write_lz4(name, frame, max(1, level), high=False)
        case "lz4hc":
            out = system.write_lz4(name, frame, level or 9, high=True)
        case "lzo2":
            out = system.write_lzo(name, frame)
        case _:
            out = system.write_zstd(name, frame, level or 3)
    return out
