"""Converts names and times between Python and the SA Forum's IPC types."""

from __future__ import annotations

from aisexec_ipc.layouts.sa import TIME_END, SaName, pack_name
from libais.errors import InvalidParamError

NANOSECONDS = 1_000_000_000

Name = str | bytes
"""The name of a channel, checkpoint, section, lock or queue.  A str is encoded as UTF-8."""


def encode(name: Name) -> bytes:
    """Encode a name as UTF-8, turning surrogate escapes back into their original bytes."""
    return name.encode("utf-8", "surrogateescape") if isinstance(name, str) else name


def decode(name: bytes) -> str:
    """Decode a name.  Bytes that are not UTF-8 become surrogate escapes."""
    return name.decode("utf-8", "surrogateescape")


def packed_name(what: str, name: Name) -> SaName:
    """Convert a name to an SaName for the call `what`.  Raises InvalidParamError if it is too long."""
    try:
        return pack_name(encode(name))
    except ValueError as error:
        raise InvalidParamError(f"{what}: {error}") from None


def to_time(seconds: float | None) -> int:
    """Convert seconds to SaTimeT nanoseconds.  None becomes SA_TIME_END."""
    return TIME_END if seconds is None else min(round(seconds * NANOSECONDS), TIME_END)


def from_time(time: int) -> float | None:
    """Convert SaTimeT nanoseconds to seconds.  SA_TIME_END becomes None."""
    return None if time == TIME_END else time / NANOSECONDS
