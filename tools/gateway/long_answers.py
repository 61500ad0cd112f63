"""Encodes a long answer a few keys at a time, so that the gateway holds little more than the daemon has sent.

Both protocols announce an answer's size first. So an answer whose encoding does not fit into
`limits.KEPT_BYTES_MAX` is encoded twice: to measure it, and to send it.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import cached_property, partial
from typing import Any, ClassVar, Final, NamedTuple, TypeAlias

from aisexec_ipc.kv_codec import Packed
from aisexec_tools.gateway import limits
from aisexec_tools.gateway.json_codec import dumps, to_json
from aisexec_tools.gateway.messages import CLASSES, MESSAGES, Fields

BATCH_BYTES: Final = 64 * 1024
_NESTED: Final = frozenset({"responses", "response_range", "response_delete_range", "response_txn"})
"""The fields that lead from a transaction's answer to its `Rows`."""
_LENGTH_DELIMITED: Final = 2

Plan: TypeAlias = Generator[bytes, None, tuple[int, list[Iterable[bytes]]]]
"""It yields b"" after each bit of work, and returns the size of an encoding and the sources of its chunks."""


class Rows(NamedTuple):
    """The value of a repeated field, whose items are converted when they are encoded. It is never empty."""

    items: Packed[Any]
    convert: Callable[[Any], Any]

    def encoded(self, encode: Callable[[list[Any]], bytes]) -> Iterator[bytes]:
        """Yield the encoding of one batch after the other."""
        return (encode(list(map(self.convert, batch))) for batch in self.items.batches(BATCH_BYTES))


class SharedEvents(list[Fields]):
    """The events in the answers of several watches, which gRPC encodes only once."""

    @cached_property
    def protobuf(self) -> bytes:
        """The end of a WatchResponse."""
        return _protobuf_field("WatchResponse", "events", self)


def rows(convert: Callable[[Any], Any], items: Sequence[Any]) -> Rows | list[Any]:
    """Return the value of a repeated field."""
    return Rows(items, convert) if type(items) is Packed and items else list(map(convert, items))


def pick(items: Sequence[Any], places: Sequence[int]) -> Sequence[Any]:
    """Return the items at these places, without unpacking them."""
    return items.pick(places) if type(items) is Packed else [items[place] for place in places]


def packed_bytes(value: Any) -> int:
    """Return the memory that the `Rows` in an answer or in a part of it share, or zero if it has none."""
    if type(value) is Rows:
        return value.items.buffer_size
    if type(value) is list:
        for one in value:
            if size := packed_bytes(one):
                return size
        return 0
    for name, one in value.items():
        if (type(one) is Rows or name in _NESTED) and (size := packed_bytes(one)):
            return size
    return 0


def framed(plan: Plan, head: Callable[[int], bytes], tail: bytes = b"") -> Iterator[bytes]:
    """Yield an answer behind the `head` for its size. The chunks are empty until that size is known."""
    size, sources = yield from plan
    yield head(size)
    for source in sources:
        yield from source
    yield tail


def _split(fields: Fields) -> tuple[Fields, Fields]:
    """Return the fields that can be encoded at once, and the others."""
    long = {name: value for name, value in fields.items() if packed_bytes({name: value})}
    return {name: value for name, value in fields.items() if name not in long}, long


class _Kept(list[bytes]):
    """The chunks of an encoding. They count for as long as they exist, however their answer ends."""

    total: ClassVar[int] = 0
    _size = 0

    def add(self, chunk: bytes) -> bool:
        """Keep a chunk, or return False if there is no room for it."""
        if _Kept.total + len(chunk) > limits.KEPT_BYTES_MAX:
            return False
        _Kept.total += len(chunk)
        self._size += len(chunk)
        self.append(chunk)
        return True

    def __del__(self) -> None:
        _Kept.total -= self._size


def _measured(source: Callable[[], Iterator[bytes]], packed: int) -> Plan:
    """Plan the chunks of a source, which encodes an answer that the daemon has sent in `packed` bytes."""
    size = 0
    kept = _Kept() if packed <= limits.KEPT_BYTES_MAX else None
    for chunk in source():
        size += len(chunk)
        if kept is not None and not kept.add(chunk):
            kept = None
        yield b""
    return size, [source() if kept is None else kept]


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def _protobuf_field(message: str, name: str, value: Any) -> bytes:
    return bytes(CLASSES[message](**{name: value}).SerializeToString())


def protobuf_plan(message: str, fields: Fields) -> Plan:
    """Plan an answer's encoding for gRPC. In protobuf, joining two encodings joins their repeated fields."""
    short, long = _split(fields)
    data = CLASSES[message](**short).SerializeToString()
    size, sources = len(data), list[Iterable[bytes]]([(data,)])
    for field in (one for one in MESSAGES[message] if one.name in long):
        value = long[field.name]
        for one in value if type(value) is list else [value]:
            if type(one) is Rows:
                source = partial(one.encoded, partial(_protobuf_field, message, field.name))
                head, (inner, more) = b"", (yield from _measured(source, packed_bytes(one)))
            else:
                inner, more = yield from protobuf_plan(field.kind, one)
                head = _varint(field.number << 3 | _LENGTH_DELIMITED) + _varint(inner)
            size += len(head) + inner
            sources += (head,), *more
    return size, sources


def _json_items(message: str, name: str, items: list[Any]) -> bytes:
    return dumps(to_json(message, {name: items})[name])[1:-1].encode()


def _json_chunks(message: str, fields: Fields) -> Iterator[bytes]:
    short, long = _split(fields)
    members = dumps(to_json(message, short))[1:-1].encode()
    yield b"{" + members
    for count, field in enumerate((one for one in MESSAGES[message] if one.name in long), bool(members)):
        value = long[field.name]
        yield b'%b"%b":%b' % (b"," * bool(count), field.name.encode(), b"[" * field.is_repeated)
        if type(value) is Rows:
            for place, chunk in enumerate(value.encoded(partial(_json_items, message, field.name))):
                yield b"," + chunk if place else chunk
        else:
            for place, one in enumerate(value if field.is_repeated else [value]):
                yield b"," * bool(place)
                yield from _json_chunks(field.kind, one)
        yield b"]" * field.is_repeated
    yield b"}"


def json_plan(message: str, fields: Fields) -> Plan:
    """Plan an answer's encoding as JSON."""
    return _measured(partial(_json_chunks, message, fields), packed_bytes(fields))
