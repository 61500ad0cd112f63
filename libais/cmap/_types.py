"""Data types of the cmap API: typed values and change notifications."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from aisexec_ipc.layouts.cmap import NUMBER_FORMATS, TrackEvent, ValueType
from aisexec_ipc.structure import NamedTuple
from libais._common.buffers import as_bytes
from libais._common.misuse import misleading

if TYPE_CHECKING:
    from libais.cmap import Track

Plain = int | float | str | bytes
"""A cmap value as a plain Python object, without its cmap type."""

INTEGERS = frozenset(
    {
        ValueType.I8,
        ValueType.U8,
        ValueType.I16,
        ValueType.U16,
        ValueType.I32,
        ValueType.U32,
        ValueType.I64,
        ValueType.U64,
    }
)
FLOATS = frozenset({ValueType.FLOAT, ValueType.DOUBLE})


class Entry(NamedTuple):
    """A key with the type and length of its value.  The length is in bytes and includes a string's NUL."""

    key: str
    type: ValueType
    length: int


@misleading(length="len(value.plain)")
class Value(NamedTuple):
    """A cmap value with its type.

    plain: the value as int, float, str, or bytes for BINARY.
    raw: the bytes that the daemon stores, including a string's NUL.
    """

    type: ValueType
    plain: Plain
    raw: bytes


class Notification(NamedTuple):
    """An event that reports a change of a tracked key.

    event: ADD, DELETE or MODIFY.
    new, old: the values after and before; `new` is None for DELETE, and `old` is None for ADD.
    track: the object that `track_add` returned.  Comparisons ignore it.
    """

    key: str
    event: TrackEvent
    new: Value | None
    old: Value | None
    track: Track

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Notification) and self[:4] == other[:4]

    def __ne__(self, other: object) -> bool:  # tuple.__ne__ would compare `track`
        return not self == other

    def __hash__(self) -> int:
        return hash(self[:4])

    def __repr__(self) -> str:
        return f"Notification(key={self.key!r}, event={self.event!r}, new={self.new!r}, old={self.old!r})"


def encode_text(text: str | bytes) -> bytes:
    """Encode text as UTF-8, turning surrogate escapes back into their original bytes."""
    return text if isinstance(text, bytes) else text.encode("utf-8", "surrogateescape")


def decode_text(data: bytes) -> str:
    """Decode the text before the first NUL."""
    return data.split(b"\0", 1)[0].decode("utf-8", "surrogateescape")


def encode_value(kind: ValueType, value: Plain) -> bytes:
    """Encode a value for a set request.  Raises ValueError if the value does not fit the type."""
    if kind in NUMBER_FORMATS:
        return _encode_number(kind, value)
    if kind == ValueType.STRING:
        if not isinstance(value, str | bytes):
            raise ValueError(f"{value!r} is not a string")
        return encode_text(value)
    try:
        return bytes(as_bytes(value, "cmap_set"))  # type: ignore[arg-type]
    except TypeError:
        raise ValueError(f"{value!r} is not bytes") from None


def _encode_number(kind: ValueType, value: Plain) -> bytes:
    wanted: type | tuple[type, ...] = int if kind in INTEGERS else (int, float)
    if not isinstance(value, wanted):
        raise ValueError(f"{value!r} is not a number of type {kind.name.lower()}")
    try:
        return struct.pack(NUMBER_FORMATS[kind], value)
    except (struct.error, OverflowError):
        raise ValueError(f"{value!r} is outside the range of type {kind.name.lower()}") from None


def decode_value(kind: int, data: bytes) -> Value:
    """Decode a stored value.  Raises ValueError for an unknown type or a number of the wrong size."""
    known = ValueType(kind)
    if known == ValueType.STRING:
        return Value(known, decode_text(data), data)
    if known == ValueType.BINARY:
        return Value(known, data, data)
    code = NUMBER_FORMATS[known]
    if len(data) != struct.calcsize(code):
        raise ValueError(f"a number of type {known.name.lower()} has {len(data)} bytes")
    return Value(known, struct.unpack(code, data)[0], data)
