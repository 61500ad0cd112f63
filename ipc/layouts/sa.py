"""What the Application Interface Specification's services share on the border (SA Forum B.01.01).

Results of calls are SaAisErrorT, whose numbers are those of cs_error_t: see ipc.errors.CsError.
"""

from __future__ import annotations

from aisexec_ipc.annotations import Annotated, Final
from aisexec_ipc.layout import I64, U16, Chars, Layout
from aisexec_ipc.structure import NamedTuple

NAME_MAX: Final = 256
"""SA_MAX_NAME_LENGTH, in bytes."""

TIME_END: Final = 2**63 - 1
"""SA_TIME_END: never, or for ever."""

Time = I64
"""SaTimeT: nanoseconds, since 1970 where a moment is meant."""


class SaName(NamedTuple):
    """SaNameT; only `length` bytes of the value count, and they need not be text."""

    length: U16
    value: Annotated[bytes, Chars(NAME_MAX)]


SA_NAME = Layout(SaName, align=0)


def pack_name(name: bytes) -> SaName:
    """The structure for a name; raises ValueError when it is too long."""
    if len(name) > NAME_MAX:
        raise ValueError(f"a name of {len(name)} bytes, limit {NAME_MAX}")
    return SaName(len(name), name)


def name_of(name: SaName) -> bytes:
    """The bytes that count; raises ValueError when its length is out of range."""
    if name.length > NAME_MAX:
        raise ValueError(f"a name of {name.length} bytes, limit {NAME_MAX}")
    return name.value[: name.length]
