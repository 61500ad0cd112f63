"""Names and times of the Application Interface Specification, as Python programs give them."""

from __future__ import annotations

from aisexec_ipc.layouts.sa import TIME_END, SaName, pack_name
from libais.errors import InvalidParamError

NANOSECONDS = 1_000_000_000

Name = str | bytes
"""Of a channel, a checkpoint, a section; text is encoded as UTF-8."""


def encode(name: Name) -> bytes:
    """As it goes over the border; what `decode` made of any bytes becomes these bytes again."""
    return name.encode("utf-8", "surrogateescape") if isinstance(name, str) else name


def decode(name: bytes) -> str:
    """Text for any bytes."""
    return name.decode("utf-8", "surrogateescape")


def packed_name(what: str, name: Name) -> SaName:
    """For a request of the call `what`.  Raises InvalidParamError."""
    try:
        return pack_name(encode(name))
    except ValueError as error:
        raise InvalidParamError(f"{what}: {error}") from None


def to_time(seconds: float | None) -> int:
    """SaTimeT; None is SA_TIME_END."""
    return TIME_END if seconds is None else min(round(seconds * NANOSECONDS), TIME_END)


def from_time(time: int) -> float | None:
    """Inverse of `to_time`."""
    return None if time == TIME_END else time / NANOSECONDS
