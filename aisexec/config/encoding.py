"""Detect byte order marks, wide encodings and unusual line endings in a configuration file."""

from __future__ import annotations

import codecs

WIDE = {
    codecs.BOM_UTF32_LE: "UTF-32",
    codecs.BOM_UTF32_BE: "UTF-32",
    codecs.BOM_UTF16_LE: "UTF-16",
    codecs.BOM_UTF16_BE: "UTF-16",
}
"""Byte order marks, longest first, because the UTF-32 LE mark starts with the UTF-16 LE mark."""

SAMPLE = 64
"""Number of leading bytes examined to detect UTF-16 without a byte order mark."""


def without_mark(data: bytes) -> bytes:
    """Return the data without a leading UTF-8 byte order mark."""
    return data.removeprefix(codecs.BOM_UTF8)


def unreadable(data: bytes) -> tuple[str, str] | None:
    """Return (problem, fix) if the file's encoding or line endings make it unreadable, otherwise None."""
    if encoding := _wide_encoding(data):
        return f"the file is in {encoding}", f"save it as UTF-8, or 'iconv -f {encoding} -t UTF-8'"
    if b"\r" in data.rstrip(b"\r\n") and b"\n" not in data:
        return "all lines end in a bare carriage return", "save it with Unix line endings"
    return None


def _wide_encoding(data: bytes) -> str:
    """Return "UTF-16" or "UTF-32" if the data is in that encoding, otherwise ""."""
    for mark, name in WIDE.items():
        if data.startswith(mark):
            return name
    sample = data[:SAMPLE]
    half = len(sample) // 2
    for offset in (0, 1):
        if half > 1 and sample[offset::2].count(0) >= half and not sample[1 - offset :: 2].count(0):
            return "UTF-16"
    return ""
