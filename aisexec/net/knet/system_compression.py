"""Compresses with the system's liblz4, liblzo2 and libzstd, which kronosnet also uses.

The read and write functions take a library's soname and bytes, and return bytes or None on failure.
"""

from __future__ import annotations

import ctypes
from functools import cache
from typing import Any, Final

from aisexec.net.knet.limits import FRAME_BYTES_MAX

_INT, _SIZE, _LONG = ctypes.c_int, ctypes.c_size_t, ctypes.c_ulong
_IN, _OUT = ctypes.c_char_p, ctypes.c_void_p
_LONG_OUT: Final = ctypes.POINTER(ctypes.c_ulong)
_FUNCTIONS: Final[dict[str, tuple[Any, ...]]] = {
    "LZ4_decompress_safe": (_INT, _IN, _OUT, _INT, _INT),
    "LZ4_compress_fast": (_INT, _IN, _OUT, _INT, _INT, _INT),
    "LZ4_compress_HC": (_INT, _IN, _OUT, _INT, _INT, _INT),
    "ZSTD_decompress": (_SIZE, _OUT, _SIZE, _IN, _SIZE),
    "ZSTD_compress": (_SIZE, _OUT, _SIZE, _IN, _SIZE, _INT),
    "lzo1x_decompress_safe": (_INT, _IN, _LONG, _OUT, _LONG_OUT, _OUT),
    "lzo1x_1_compress": (_INT, _IN, _LONG, _OUT, _LONG_OUT, _OUT),
}
"""The result type and argument types of each library function that is used."""

LZO_WORKSPACE: Final = 16384 * ctypes.sizeof(ctypes.c_void_p)
"""The size in bytes of the work memory that lzo1x_1_compress needs."""


def room_for(size: int) -> int:
    """Return the output buffer size for compressing `size` bytes; incompressible data grows a little."""
    return size + size // 16 + 512


@cache
def library(name: str) -> Any | None:
    """Return the library with this soname, or None if it is not installed."""
    try:
        loaded = ctypes.CDLL(name)
        for function, (result, *arguments) in _FUNCTIONS.items():
            found = getattr(loaded, function, None)
            if found is not None:
                found.restype, found.argtypes = result, arguments
    except OSError:
        return None
    return loaded


def read_lz4(name: str, data: bytes) -> bytes | None:
    """Decompress one raw LZ4 block."""
    out = ctypes.create_string_buffer(FRAME_BYTES_MAX)
    size = _loaded(name).LZ4_decompress_safe(data, out, len(data), FRAME_BYTES_MAX)
    return None if size < 0 else ctypes.string_at(out, size)


def write_lz4(name: str, data: bytes, level: int, *, high: bool) -> bytes | None:
    """Compress with LZ4. `level` is 1 to 12 if `high` is set, otherwise the acceleration factor."""
    out = ctypes.create_string_buffer(room_for(len(data)))
    compress = _loaded(name).LZ4_compress_HC if high else _loaded(name).LZ4_compress_fast
    size = compress(data, out, len(data), len(out), level)
    return ctypes.string_at(out, size) if size > 0 else None


def read_zstd(name: str, data: bytes) -> bytes | None:
    """Decompress one or more zstd frames."""
    out = ctypes.create_string_buffer(FRAME_BYTES_MAX)
    size = _loaded(name).ZSTD_decompress(out, FRAME_BYTES_MAX, data, len(data))
    return None if size > FRAME_BYTES_MAX else ctypes.string_at(out, size)  # errors are huge numbers


def write_zstd(name: str, data: bytes, level: int) -> bytes | None:
    """Compress with zstd. `level` is at most 22 and may be negative."""
    out = ctypes.create_string_buffer(room_for(len(data)))
    size = _loaded(name).ZSTD_compress(out, len(out), data, len(data), level)
    return None if size > len(out) else ctypes.string_at(out, size)


def read_lzo(name: str, data: bytes) -> bytes | None:
    """Decompress one LZO1X block."""
    out, size = ctypes.create_string_buffer(FRAME_BYTES_MAX), ctypes.c_ulong(FRAME_BYTES_MAX)
    failed = _loaded(name).lzo1x_decompress_safe(data, len(data), out, ctypes.byref(size), None)
    return None if failed else ctypes.string_at(out, size.value)


def write_lzo(name: str, data: bytes) -> bytes | None:
    """Compress with LZO1X-1, which is kronosnet's default. All LZO1X variants are decompressed alike."""
    out, size = ctypes.create_string_buffer(room_for(len(data))), ctypes.c_ulong()
    workspace = ctypes.create_string_buffer(LZO_WORKSPACE)
    failed = _loaded(name).lzo1x_1_compress(data, len(data), out, ctypes.byref(size), workspace)
    return None if failed else ctypes.string_at(out, size.value)


def _loaded(name: str) -> Any:
    found = library(name)
    if found is None:
        raise OSError(f"{name} is not installed")
    return found
