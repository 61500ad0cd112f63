"""Encodes what `aisexec_ipc._kv_reader` decodes.  tests/twins/kv_writer.py is the reference.

Each function raises struct.error if a number does not fit into its field, and TypeError if a key or a value
is not a bytes-like object.
"""

from collections.abc import Iterable, Iterator
from typing import overload

from aisexec_ipc.kv import Answer, Entry, Event, Header, Request, Result

def pack_request(request: Request) -> bytes:
    """Encode a request."""

def pack_entry(entry: Entry) -> bytes:
    """Encode a key with its value.  The journal stores these bytes."""

def pack_event(event: Event) -> bytes:
    """Encode an event."""

@overload
def pack_answer(answer: Answer) -> bytes:
    """Return the event for an answer that fits into one."""

@overload
def pack_answer(answer: Answer, size_max: int) -> bytes | None:
    """Return None if the event would have more than `size_max` bytes.  The encoding stops there."""

def pack_answers(
    calls: Iterable[int], header: Header, each: Iterable[tuple[int, Result]], size_max: int
) -> list[bytes]:
    """Return one event for each call, up to the first that would have more than `size_max` bytes.

    each: the revision, which replaces that of `header`, and the result of each call.
    """

def answer_head(call: int, header: Header) -> bytes:
    """Encode the beginning of an answer."""

def result_pieces(result: Result) -> Iterator[bytes]:
    """Encode the rest of an answer bit by bit.  A piece ends with the item that brings it to 16 KiB."""
