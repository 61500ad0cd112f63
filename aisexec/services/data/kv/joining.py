"""Joins the puts, or the gets, that a client has sent in a row, so that the nodes handle them as one call.

The bookkeeping of a call costs more than a put or a get itself. Only requests that have already arrived are
joined, and only neighbours, so none waits and all keep their order. They are of one client and one moment, so
they have the same rights and time out together. Each has its own revision, event and answer.
"""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

from aisexec_ipc import kv
from aisexec_ipc.kv_codec import CALL, CALL_ID, PUT_TAG, RANGE_TAG, TIMED_CALL, Reader, is_late
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.structure import NamedTuple

JOINED_CALLS_MAX: Final = 128
"""The requests in one call. Further ones begin the next."""
JOINED_BYTES_MAX: Final = 4096
"""A longer request is not joined."""

_NO_OPTIONS: Final = False, False, False
_NO_RANGE: Final = b"", 0, 0, False, False


class Joined(NamedTuple):
    """Valid puts without options, or gets of one current key, with their call numbers and encodings."""

    numbers: list[int]
    requests: list[Any]
    bodies: list[bytes]


class Results(NamedTuple):
    """The result of each joined request, with the store's revision after it."""

    each: list[tuple[int, kv.Result]]


def join(messages: list[bytes], first: int, now: float = 0.0) -> Joined | None:
    """Return the requests from `messages[first]` on that can be joined, if there are at least two.

    now: the machine's monotonic time. A request whose deadline has passed stays single, and is refused.
    """
    start = CALL.size
    tag = messages[first][start : start + 1]
    if tag not in (PUT_TAG, RANGE_TAG) or messages[first + 1][start : start + 1] != tag:
        return None
    options_start, plain = (3, _NO_OPTIONS) if tag == PUT_TAG else (1, _NO_RANGE)
    numbers, requests, bodies = joined = Joined([], [], [])
    for message in islice(messages, first, first + JOINED_CALLS_MAX):
        if len(message) > JOINED_BYTES_MAX or message[start : start + 1] != tag:
            break
        kind, high, size, low, number = TIMED_CALL.unpack_from(message)
        if is_late(high, low, now):
            break
        body = message[start:]
        reader = Reader(body)
        try:
            request: Any = reader.request()
        except BadMessageError:
            break
        # The other nodes find each request behind the previous one, so a body must not have further bytes.
        is_whole = kind == CALL_ID and size == len(message) and reader.at == len(body)
        if not (is_whole and request.key and request[options_start:] == plain):
            break
        numbers.append(number)
        requests.append(request)
        bodies.append(body)
    return joined if len(numbers) > 1 else None


def unpack_puts(body: bytes) -> list[kv.Put]:
    """Return the puts of another node's message. Raises ValueError or RefusedError if it is malformed."""
    reader, end, puts = Reader(body), len(body), []
    while reader.at < end:
        put = reader.request()
        if type(put) is not kv.Put:
            raise ValueError("a joined request is not a put")
        puts.append(put)
    return puts
