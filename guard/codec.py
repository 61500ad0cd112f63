"""Encode and decode the messages of the guard protocol: one JSON object per line."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from aisexec_guard.protocol import LINE_MAX, REPORTS, REQUESTS, Report, Request


def encode(message: Request | Report) -> bytes:
    """Return a message as a JSON line. Raises ValueError if that exceeds LINE_MAX."""
    line = json.dumps({"do": type(message).__name__, **message._asdict()}).encode() + b"\n"
    if len(line) > LINE_MAX:
        raise ValueError(f"the message has {len(line)} bytes; the guard's limit is {LINE_MAX}")
    return line


def decode_request(line: bytes) -> Request:
    """Parse a line from the executive. Raises ValueError if it is malformed."""
    return _decode(line, REQUESTS)  # type: ignore[no-any-return]


def decode_report(line: bytes) -> Report:
    """Parse a line from the guard. Raises ValueError if it is malformed."""
    return _decode(line, REPORTS)  # type: ignore[no-any-return]


def _decode(line: bytes, kinds: Sequence[type]) -> Any:
    members = json.loads(line)
    try:
        name = members.pop("do")
        return next(kind for kind in kinds if kind.__name__ == name)(**members)
    except (AttributeError, KeyError, StopIteration, TypeError) as error:
        raise ValueError(f"malformed message {line[:100]!r}: {error!r}") from None


def release_with_leftovers(record: bytes) -> str:
    """Return the release of the guard that has written a record file, or "" if it has left nothing."""
    try:
        content = json.loads(record)
        return str(content["release"]) if content["resources"] else ""
    except (ValueError, LookupError, TypeError, RecursionError):  # earlier guards write no release
        return ""
