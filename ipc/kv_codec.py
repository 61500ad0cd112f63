"""Encodes the requests and answers of the key-value store.

A client sends each request with `Connection.send`, under a call number of its choice, and may have many under
way. A request that exceeds the connection's ring is cut into parts, and counts as sent with the last one.
The answers come as events. A long answer is cut into parts, which no other answer comes between.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Any, Final

from aisexec_ipc import kv
from aisexec_ipc.errors import CsError
from aisexec_ipc.kv import Answer, Entry, Error, Event, Header, RefusedError, Request, Result
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.limits import MESSAGE_SIZE

CALL: Final = struct.Struct("<i4xi4xQ")
"""libqb's request header, and the call number."""
CALL_PART: Final = struct.Struct("<i4xi4xQII")
"""The same for a part of a request, followed by the size of the whole and the offset of the part."""
CALL_ID, CALL_PART_ID = range(2)
PARTS_PER_RING: Final = 4
"""A part fills only this share of a ring, so that one side can write while the other reads."""
ENCODED_BYTES_MAX: Final = kv.REQUEST_BYTES_MAX + 32 * kv.ITEMS_MAX
"""No item of a request has more than 32 bytes beside its keys and values."""
PART: Final = struct.Struct("<i4xi4xi4x")
"""libqb's event header. Its id is 1 if more parts follow."""

_ANSWER: Final = struct.Struct("<QQIqQ")
_ENTRY: Final = struct.Struct("<IIqqqq")
_RANGE: Final = struct.Struct("<BIIqq??")
_PUT: Final = struct.Struct("<BIIq???")
_DELETE: Final = struct.Struct("<BII?")
_TXN: Final = struct.Struct("<BIII")
_WATCH: Final = struct.Struct("<BIIq?")
_COMPARE: Final = struct.Struct("<IIIBBq")
_KEYED: Final[dict[int, tuple[struct.Struct, type]]] = {
    1: (_RANGE, kv.Range), 2: (_PUT, kv.Put), 3: (_DELETE, kv.Delete), 5: (_WATCH, kv.Watch),
}  # fmt: skip
"""The requests whose first two fields are bytes, by tag."""
_TXN_TAG: Final = 4
_OPERATION_TAGS: Final = range(1, 5)
_PLAIN: Final[dict[int, tuple[struct.Struct, type]]] = {
    tag: (struct.Struct(f"<B{fields}"), kind)
    for tag, kind, fields in (
        (6, kv.Compact, "q"), (7, kv.Advance, "q"), (8, kv.Grant, "qq"), (9, kv.Revoke, "q"),
        (10, kv.Renew, "q"), (11, kv.TimeToLive, "q?"), (12, kv.ListLeases, ""), (13, kv.Status, ""),
        (14, kv.Cancel, "Q"),
    )
}  # fmt: skip
_TAGS: Final = {kind: (tag, layout) for tag, (layout, kind) in (_KEYED | _PLAIN).items()}

_FOUND, _BRANCH, _LEASE, _LEASES, _SIZE, _DONE, _CHANGES, _FAILURE = range(8)
_RESULTS: Final = tuple(
    struct.Struct(f"<B{fields}") for fields in ("qqI", "?I", "qqqI", "I", "QQQqI", "", "I", "Bq")
)
_LENGTH: Final = struct.Struct("<I")
_new: Final[Any] = tuple.__new__
"""Builds a NamedTuple without its slow constructor."""


def pack_request(request: Request) -> bytes:
    """Encode a request. Raises struct.error if a number does not fit into 64 bits."""
    if isinstance(request, kv.Txn):
        compares, success, failure = request
        parts = [_TXN.pack(_TXN_TAG, len(compares), len(success), len(failure))]
        for one in compares:
            lengths = len(one.key), len(one.end), len(one.value)
            parts.append(_COMPARE.pack(*lengths, one.target, one.relation, one.number))
            parts += one.key, one.end, one.value
        return b"".join([*parts, *map(pack_request, success + failure)])
    tag, layout = _TAGS[type(request)]
    if tag in _PLAIN:
        return layout.pack(tag, *request)
    fields: tuple[Any, ...] = request
    return b"".join((layout.pack(tag, len(fields[0]), len(fields[1]), *fields[2:]), fields[0], fields[1]))


def pack_call(call: int, request: Request) -> bytes:
    """Return the IPC message for a request. Raises RefusedError if it is too large."""
    body = pack_request(request)
    check_size(request, len(body))
    return CALL.pack(CALL_ID, CALL.size + len(body), call) + body


def check_size(request: Request, encoded: int) -> None:
    """Raise RefusedError if a request, whose encoding has this many bytes, is too large."""
    if encoded > kv.REQUEST_BYTES_MAX and (
        encoded > ENCODED_BYTES_MAX or _data_bytes(request) > kv.REQUEST_BYTES_MAX
    ):
        raise RefusedError(Error.TOO_LARGE)


def _data_bytes(item: object) -> int:
    if isinstance(item, tuple | list):
        return sum(map(_data_bytes, item))
    return len(item) if isinstance(item, bytes | bytearray | memoryview) else 0


def split_call(message: bytes, message_size: int) -> list[bytes]:
    """Return the IPC messages that carry the result of `pack_call` over a connection with this size limit."""
    limit = min(message_size, MESSAGE_SIZE)
    if len(message) <= limit:
        return [message]
    call, body, step = CALL.unpack_from(message)[2], memoryview(message)[CALL.size :], limit // PARTS_PER_RING
    parts = ((offset, body[offset : offset + step]) for offset in range(0, len(body), step))
    return [
        CALL_PART.pack(CALL_PART_ID, CALL_PART.size + len(part), call, len(body), offset) + part
        for offset, part in parts
    ]


class Reader:
    """Decodes the items of a buffer in turn. Raises BadMessageError or struct.error if it is malformed."""

    __slots__ = ("_data", "_items", "at")

    def __init__(self, data: bytes, at: int = 0) -> None:
        self._data, self.at, self._items = data, at, 0

    def fields(self, layout: struct.Struct) -> tuple[Any, ...]:
        """Read fields of a fixed size."""
        values = layout.unpack_from(self._data, self.at)
        self.at += layout.size
        return values

    def take(self, length: int) -> bytes:
        """Read this many bytes."""
        begin, self.at = self.at, self.at + length
        if self.at > len(self._data):
            raise BadMessageError(f"{length} bytes announced, {len(self._data) - begin} present")
        return self._data[begin : self.at]

    def rest(self) -> bytes:
        """Read all that is left."""
        return self.take(len(self._data) - self.at)

    def _tag(self) -> int:
        if self.at >= len(self._data):
            raise BadMessageError("the message ends too early")
        return self._data[self.at]

    def entry(self) -> Entry:
        """Read what `pack_entry` has written."""
        key, value, *numbers = self.fields(_ENTRY)
        entry: Entry = _new(Entry, (self.take(key), self.take(value), *numbers))
        return entry

    def event(self) -> Event:
        """Read what `pack_event` has written."""
        has_previous = self.take(1) != b"\0"
        return Event(self.entry(), self.entry() if has_previous else None)

    def request(self, depth: int = 0) -> Any:
        """Read a request. Raises RefusedError if it has too many levels or items."""
        tag = self._tag()
        if depth and tag not in _OPERATION_TAGS:
            raise BadMessageError(f"request {tag} is not allowed in a transaction")
        if tag in _KEYED:
            layout, kind = _KEYED[tag]
            _, first, second, *rest = self.fields(layout)
            return _new(kind, (self.take(first), self.take(second), *rest))
        if tag in _PLAIN:
            layout, kind = _PLAIN[tag]
            return _new(kind, self.fields(layout)[1:])
        if tag != _TXN_TAG:
            raise BadMessageError(f"unknown request {tag}")
        _, compares, success, failure = self.fields(_TXN)
        self._items += compares + success + failure
        if depth >= kv.DEPTH_MAX or self._items > kv.ITEMS_MAX:
            raise RefusedError(Error.TOO_MANY_OPERATIONS)
        return kv.Txn(
            tuple(self._compare() for _ in range(compares)),
            tuple(self.request(depth + 1) for _ in range(success)),
            tuple(self.request(depth + 1) for _ in range(failure)),
        )

    def _compare(self) -> kv.Compare:
        key, end, value, target, relation, number = self.fields(_COMPARE)
        if target >= len(kv.Target) or relation >= len(kv.Relation):
            raise BadMessageError(f"unknown comparison {target}, {relation}")
        key, end, value = self.take(key), self.take(end), self.take(value)
        return kv.Compare(key, kv.Target(target), kv.Relation(relation), number, value, end)

    def result(self, depth: int = 0) -> Any:
        """Read a result."""
        tag = self._tag()
        if tag >= len(_RESULTS) or depth > kv.DEPTH_MAX:
            raise BadMessageError(f"unexpected result {tag} at level {depth}")
        _, *fields = self.fields(_RESULTS[tag])
        if tag == _FOUND:
            entries = tuple([self.entry() for _ in range(fields[2])]) if fields[2] else ()
            return _new(kv.Found, (fields[0], fields[1], entries))
        if tag == _BRANCH:
            return kv.Branch(fields[0], tuple([self.result(depth + 1) for _ in range(fields[1])]))
        if tag == _LEASE:
            keys = tuple([self.take(self.fields(_LENGTH)[0]) for _ in range(fields[3])])
            return kv.Lease(fields[0], fields[1], fields[2], keys)
        if tag == _LEASES:
            return kv.Leases(self.fields(struct.Struct(f"<{fields[0]}q")))
        if tag == _CHANGES:
            return kv.Changes(tuple([self.event() for _ in range(fields[0])]))
        if tag == _FAILURE:
            return kv.Failure(Error(fields[0]), fields[1])
        return kv.Size(*fields) if tag == _SIZE else kv.Done()


def pack_entry(entry: Entry) -> bytes:
    """Encode a key with its value."""
    key, value, created, modified, version, lease = entry
    return _ENTRY.pack(len(key), len(value), created, modified, version, lease) + key + value


def pack_event(event: Event) -> bytes:
    """Encode an event."""
    if event.previous is None:
        return b"\0" + pack_entry(event.entry)
    return b"\1" + pack_entry(event.entry) + pack_entry(event.previous)


def answer_pieces(answer: Answer) -> Iterator[bytes]:
    """Encode an answer bit by bit, so that the daemon can spread a long one over many turns."""
    yield _ANSWER.pack(answer.call, *answer.header)
    yield from _result_pieces(answer.result)


def _result_pieces(result: Result) -> Iterator[bytes]:
    match result:
        case kv.Found():
            yield _RESULTS[_FOUND].pack(_FOUND, result.revision, result.total, len(result.entries))
            yield from map(pack_entry, result.entries)
        case kv.Branch():
            yield _RESULTS[_BRANCH].pack(_BRANCH, result.succeeded, len(result.results))
            for one in result.results:
                yield from _result_pieces(one)
        case kv.Changes():
            yield _RESULTS[_CHANGES].pack(_CHANGES, len(result.events))
            yield from map(pack_event, result.events)
        case kv.Lease():
            yield _RESULTS[_LEASE].pack(_LEASE, result.lease, result.ttl, result.granted, len(result.keys))
            yield from (_LENGTH.pack(len(key)) + key for key in result.keys)
        case kv.Leases():
            yield _RESULTS[_LEASES].pack(_LEASES, len(result.leases))
            yield struct.pack(f"<{len(result.leases)}q", *result.leases)
        case _:
            tag = {kv.Size: _SIZE, kv.Done: _DONE, kv.Failure: _FAILURE}[type(result)]
            yield _RESULTS[tag].pack(tag, *result)


def part_header(size: int, *, has_more: bool) -> bytes:
    """Return the header of the event that carries `size` bytes of an answer."""
    return PART.pack(has_more, PART.size + size, CsError.OK)


class Assembler:
    """Joins the events of one connection into answers."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []

    def feed(self, event: bytes) -> Answer | None:
        """Take the next event. Return the answer that it completes, if any."""
        has_more, size, _ = PART.unpack_from(event)
        self._parts.append(bytes(event[PART.size : size]))
        if has_more:
            return None
        data, self._parts = b"".join(self._parts), []
        call, *header = _ANSWER.unpack_from(data)
        answer: Answer = _new(Answer, (call, _new(Header, header), Reader(data, _ANSWER.size).result()))
        return answer
