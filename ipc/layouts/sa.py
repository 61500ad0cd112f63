"""The IPC types that the SA Forum services share (B.01.01).

Their result codes, SaAisErrorT, have the same numbers as cs_error_t.  See `aisexec_ipc.errors.CsError`.
"""

from __future__ import annotations

from typing import Annotated, Final

from aisexec_ipc.layout import I64, U16, Chars, Layout
from aisexec_ipc.structure import NamedTuple

NAME_MAX: Final = 256
"""The maximum length of a name in bytes (SA_MAX_NAME_LENGTH)."""

TIME_END: Final = 2**63 - 1
"""The time value that means never, or an unlimited duration (SA_TIME_END)."""

Time = I64
"""A duration in nanoseconds, or a time in nanoseconds since the epoch (SaTimeT)."""


class SaName(NamedTuple):
    """A name (SaNameT).  Only the first `length` bytes are significant, and they need not be text."""

    length: U16
    value: Annotated[bytes, Chars(NAME_MAX)]


SA_NAME = Layout(SaName, align=0)


def pack_name(name: bytes) -> SaName:
    """Convert bytes to an SaName.  Raises ValueError if they are too long."""
    if len(name) > NAME_MAX:
        raise ValueError(f"a name of {len(name)} bytes, limit {NAME_MAX}")
    return SaName(len(name), name)


def name_of(name: SaName) -> bytes:
    """Return the significant bytes of an SaName.  Raises ValueError if its length is invalid."""
    if name.length > NAME_MAX:
        raise ValueError(f"a name of {name.length} bytes, limit {NAME_MAX}")
    return name.value[: name.length]
