"""Formats the messages in libqb's flight recordings: a printf format, a NUL, and binary arguments.

Only the format gives the arguments' types.  Strings are NUL-terminated, and other arguments have their C size
on x86-64 and arm64.  The file may be damaged, so every step is checked.
"""

from __future__ import annotations

import re
import struct
from typing import Final

WIDTH_MAX: Final = 256
"""The maximum field width and precision of a conversion."""

_CONVERSION = re.compile(
    rb"%(?P<flags>[#\- +'I0]*)(?P<width>\*|\d*)(?:\.(?P<precision>\*|\d*))?"
    rb"(?P<size>hh|h|ll|l|z|t|j|L)?(?P<kind>.)",
    re.S,
)
_WIDE = {b"l", b"ll", b"z", b"t", b"j"}
_KINDS: Final = {
    **dict.fromkeys(b"di", ("i", "q")),
    **dict.fromkeys(b"ouxX", ("I", "Q")),
    **dict.fromkeys(b"eEfFgG", ("d", "d")),
    **dict.fromkeys(b"aA", ("d", "d")),
}
"""The struct codes of each conversion, for a normal and for a long argument."""


class TextError(ValueError):
    """The message cannot be formatted."""


def expand(message: bytes) -> str:
    """Return the formatted message.  Raises TextError if arguments are missing."""
    template, separator, _ = message.partition(b"\0")
    arguments = _Arguments(message, len(template) + len(separator))
    if b"%" not in template:
        return template.decode("utf-8", "replace")
    parts: list[str] = []
    position = 0
    for match in _CONVERSION.finditer(template):
        parts.append(template[position : match.start()].decode("utf-8", "replace"))
        parts.append(_converted(match, arguments))
        position = match.end()
    parts.append(template[position:].decode("utf-8", "replace"))
    return "".join(parts)


def _converted(match: re.Match[bytes], arguments: _Arguments) -> str:
    kind = match["kind"]
    if kind == b"%":
        return "%"
    flags = "".join(c for c in match["flags"].decode() if c in "#-+ 0")
    width = _number(match["width"], arguments)
    precision = None if match["precision"] is None else _number(match["precision"], arguments)
    if width < 0:
        flags, width = flags + "-", -width
    spec = f"%{flags}{min(width, WIDTH_MAX) or ''}"
    if precision is not None and precision >= 0:
        spec += f".{min(precision, WIDTH_MAX)}"
    if kind == b"s":
        return (spec + "s") % arguments.string()
    if kind == b"c":
        return (spec + "s") % chr(int(arguments.number("B")))
    if kind == b"p":
        return f"{arguments.number('Q'):#x}"
    codes = _KINDS.get(kind[0])
    if codes is None:
        raise TextError(f"conversion %{kind.decode('ascii', 'replace')} is not known")
    value = arguments.number(codes[match["size"] in _WIDE])
    letter = {"a": "g", "A": "G", "i": "d", "u": "d"}.get(kind.decode(), kind.decode())
    if flags and "#" in flags and letter == "o":
        flags = flags.replace("#", "")
    return str((spec + letter) % value)


def _number(text: bytes, arguments: _Arguments) -> int:
    if text == b"*":
        return int(arguments.number("i"))
    return int(text) if text else 0


class _Arguments:
    """Reads the binary arguments that follow the format."""

    def __init__(self, message: bytes, offset: int) -> None:
        self._message = message
        self._offset = offset

    def number(self, code: str) -> int | float:
        """Read the next argument as a number with the given struct code."""
        try:
            value: int | float = struct.unpack_from("<" + code, self._message, self._offset)[0]
        except struct.error:
            raise TextError("an argument is missing") from None
        self._offset += struct.calcsize("<" + code)
        return value

    def string(self) -> str:
        """Read the next argument as a NUL-terminated string."""
        end = self._message.find(b"\0", self._offset)
        if end < 0:
            raise TextError("a string is not terminated")
        text = self._message[self._offset : end]
        self._offset = end + 1
        return text.decode("utf-8", "replace")
