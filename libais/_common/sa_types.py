"""Converts names, data and times between Python and the SA Forum's IPC types."""

from __future__ import annotations

from aisexec_ipc.layout import Buffer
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


def as_bytes(data: Buffer, what: str) -> memoryview:
    """Return the bytes of any buffer, in row-major order, for the call `what`.  Raises TypeError.

    Every call must measure and send this result, because `len` of an array counts its items or its rows.
    A buffer that is not contiguous is copied.
    """
    try:
        view = memoryview(data)
    except TypeError:
        raise TypeError(f"{what}: values must be bytes, not {type(data).__name__}") from None
    if "O" in view.format and "O" in "".join(view.format.split(":")[::2]):  # colons enclose field names
        raise TypeError(f"{what}: values must be bytes, not an array of Python objects")
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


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
