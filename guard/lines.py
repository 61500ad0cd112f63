"""Messages of the protocol as they go over the socket: a JSON object a line."""

from __future__ import annotations

import json
from collections.abc import Sequence

from aisexec_guard.protocol import LINE_MAX, REPORTS, REQUESTS, Report, Request


def encode(message: Request | Report) -> bytes:
    """Its line.  Raises ValueError when that is too long."""
    line = json.dumps({"do": type(message).__name__, **message._asdict()}).encode() + b"\n"
    if len(line) > LINE_MAX:
        raise ValueError(f"a message of {len(line)} bytes: at most {LINE_MAX} are possible")
    return line


def decode_request(line: bytes) -> Request:
    """Raises ValueError."""
    return _decode(line, REQUESTS)  # type: ignore[return-value]


def decode_report(line: bytes) -> Report:
    """Raises ValueError."""
    return _decode(line, REPORTS)  # type: ignore[return-value]


def _decode(line: bytes, kinds: Sequence[type]) -> object:
    members = json.loads(line)
    try:
        name = members.pop("do")
        return next(kind for kind in kinds if kind.__name__ == name)(**members)
    except (AttributeError, KeyError, StopIteration, TypeError) as error:
        raise ValueError(f"not a message: {line[:100]!r}: {error!r}") from None
