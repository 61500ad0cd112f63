"""Encodes the messages and the state file of the distribution service as compressed JSON."""

from __future__ import annotations

import zlib
from typing import Final, TypeVar, cast

from aisexec.services.base.typed_json import plain, typed
from aisexec.services.configuration.distribution.limits import UNPACKED_FILES_BYTES_MAX
from aisexec.services.configuration.distribution.messages import (
    Change,
    Commit,
    Copy,
    Disks,
    Installed,
    Offer,
    Propose,
    Query,
    UseQuery,
    Verdict,
    Want,
)

T = TypeVar("T")

FUNCTIONS: Final[tuple[type, ...]] = (Propose, Verdict, Commit, Installed, Offer, Want, Copy, Disks)
"""The messages between nodes, by function number."""

REQUESTS: Final[tuple[type, ...]] = (Query, Change, UseQuery)
"""The client requests, by request id."""


def pack(message: object) -> bytes:
    """Return the body of a message."""
    import json  # imported late, because most nodes never distribute a file

    return zlib.compress(json.dumps(plain(message), separators=(",", ":")).encode())


def unpack(kind: type[T], body: bytes) -> T:
    """Decode the body of a message. Raise ValueError if it is malformed."""
    import json

    try:
        stream = zlib.decompressobj()
        text = stream.decompress(body, UNPACKED_FILES_BYTES_MAX)
        if not stream.eof:
            raise ValueError("it is incomplete or too long")
        return cast("T", typed(kind, json.loads(text)))
    except (zlib.error, RecursionError, TypeError, OverflowError, ValueError) as error:
        raise ValueError(f"malformed {kind.__name__}: {error}") from None
