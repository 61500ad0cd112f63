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
from aisexec_ipc._kv_reader import Reader as Reader
from aisexec_ipc.errors import CsError
from aisexec_ipc.kv import Answer, Entry, Error, Event, RefusedError, Request, Result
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
_OK: Final = int(CsError.OK)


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


def pack_entry(entry: Entry) -> bytes:
    """Encode a key with its value."""
    key, value, created, modified, version, lease = entry
    return _ENTRY.pack(len(key), len(value), created, modified, version, lease) + key + value


def pack_event(event: Event) -> bytes:
    """Encode an event."""
    if event.previous is None:
        return b"\0" + pack_entry(event.entry)
    return b"\1" + pack_entry(event.entry) + pack_entry(event.previous)


def pack_answer(answer: Answer) -> bytes:
    """Return the event for an answer that fits into one."""
    call, header, result = answer
    body = _ANSWER.pack(call, *header) + _pack_result(result)
    return PART.pack(False, PART.size + len(body), _OK) + body


def _pack_result(result: Result) -> bytes:
    if type(result) is kv.Found and not result.entries:  # the result of most writes needs no generator
        return _RESULTS[_FOUND].pack(_FOUND, result.revision, result.total, 0)
    return b"".join(_result_pieces(result))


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
    return PART.pack(has_more, PART.size + size, _OK)


class Assembler:
    """Joins the events of one connection into answers."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []

    def feed(self, event: bytes) -> Answer | None:
        """Take the next event. Return the answer that it completes, if any."""
        has_more, size, _ = PART.unpack_from(event)
        data = bytes(event[PART.size : size])
        if has_more:
            self._parts.append(data)
            return None
        if self._parts:
            data, self._parts = b"".join([*self._parts, data]), []
        return Reader(data).answer()
