"""The reference for aisexec_ipc._kv_writer. It takes the layouts from aisexec_ipc.kv_codec."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from math import inf
from typing import Any, Final

from aisexec_ipc import kv
from aisexec_ipc.kv import Answer, Entry, Error, Event, RefusedError, Request, Result
from aisexec_ipc.kv_codec import (
    _ANSWER,
    _BRANCH,
    _CHANGES,
    _COMPARE,
    _DONE,
    _ENTRY,
    _FAILURE,
    _FOUND,
    _KEYED,
    _LEASE,
    _LEASES,
    _LENGTH,
    _PLAIN,
    _RESULTS,
    _SIZE,
    _TTL,
    _TTL_TAG,
    _TXN,
    _TXN_TAG,
    PART,
    part_header,
)

_TAGS: Final = {kind: (tag, layout) for tag, (layout, kind) in (_KEYED | _PLAIN).items()}


def pack_request(request: Request) -> bytes:
    """Encode a request. Raises struct.error if a number does not fit into 64 bits."""
    if isinstance(request, kv.Txn):
        compares, success, failure = request
        parts = [_TXN.pack(_TXN_TAG, len(compares), len(success), len(failure))]
        for compare in compares:
            lengths = len(compare.key), len(compare.end), len(compare.value)
            parts.append(_COMPARE.pack(*lengths, compare.target, compare.relation, compare.number))
            parts += compare.key, compare.end, compare.value
        return b"".join([*parts, *map(pack_request, success + failure)])
    if type(request) is kv.PutWithTtl:
        if not kv.is_own_lease(request.put.key, request.lease):  # without a lease, the key might stay
            raise RefusedError(Error.LEASE_NOT_FOUND)
        return pack_request(request.operation) + _TTL.pack(_TTL_TAG, request.ttl)
    tag, layout = _TAGS[type(request)]
    if tag in _PLAIN:
        return layout.pack(tag, *request)
    fields: tuple[Any, ...] = request
    return b"".join((layout.pack(tag, len(fields[0]), len(fields[1]), *fields[2:]), fields[0], fields[1]))


def pack_entry(entry: Entry) -> bytes:
    """Encode a key with its value."""
    key, value, created, modified, version, lease = entry
    return _ENTRY.pack(len(key), len(value), created, modified, version, lease) + key + value


def pack_event(event: Event) -> bytes:
    """Encode an event."""
    if event.previous is None:
        return b"\0" + pack_entry(event.entry)
    return b"\1" + pack_entry(event.entry) + pack_entry(event.previous)


def answer_head(call: int, header: kv.Header) -> bytes:
    """Encode the beginning of an answer."""
    return _ANSWER.pack(call, *header)


def result_pieces(result: Result) -> Iterator[bytes]:
    """Encode the rest of an answer bit by bit."""
    match result:
        case kv.Found():
            yield _RESULTS[_FOUND].pack(_FOUND, result.revision, result.total, len(result.entries))
            yield from map(pack_entry, result.entries)
        case kv.Branch():
            yield _RESULTS[_BRANCH].pack(_BRANCH, result.succeeded, len(result.results))
            for nested in result.results:
                yield from result_pieces(nested)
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


def pack_answer(answer: Answer, size_max: float = inf) -> bytes | None:
    """Return the only event of an answer, or None if it has more than `size_max` bytes."""
    body = answer_head(answer.call, answer.header) + b"".join(result_pieces(answer.result))
    return None if PART.size + len(body) > size_max else part_header(len(body), has_more=False) + body


def pack_answers(
    calls: Iterable[int], header: kv.Header, each: Iterable[tuple[int, Result]], size_max: int
) -> list[bytes]:
    """Return one event for each call, up to the first that has more than `size_max` bytes."""
    events = []
    for call, (revision, result) in zip(calls, each, strict=True):
        event = pack_answer(Answer(call, header._replace(revision=revision), result), size_max)
        if event is None:
            break
        events.append(event)
    return events
