"""The header that all of AMF's messages share, except STATE."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader
from aisexec.services.failover.amf.limits import TEXT_MAX
from aisexec_ipc.layout import I64, U32, U64, Layout, Nested
from aisexec_ipc.structure import NamedTuple


class Function(IntEnum):
    """The function numbers in the executive message header."""

    GO = 0
    RENEW = 1
    ABANDON = 2
    CLEAN = 3
    BEGIN = 4
    DONE = 5
    PRESENCE = 6
    FAILED = 7
    CONTINUE = 8
    ADMIN = 9
    GONE = 10
    ERROR = 11
    ORDERS = 12
    STATE = 13
    ATTRIBUTE = 14
    NOTIFY = 15
    NOTIFIED = 16
    HOLDS = 17
    RETURNS = 18


class AmfOp(NamedTuple):
    """The header of every message except STATE. A payload may follow it."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    time: I64
    """The sender's clock, in nanoseconds since 1970."""
    digest: U64
    """The digest of the sender's amf.conf."""
    number: U64
    detail: U32
    unit: U32
    instance: U32
    named_size: U32 = 0
    """The size of the report with named fields that ends the payload, or 0."""


AMF_OP = Layout(AmfOp, align=0)


class Slots(NamedTuple):
    """The values that a message puts into the header, and its payload."""

    function: Function
    number: int = 0
    detail: int = 0
    unit: int = 0
    instance: int = 0
    payload: bytes = b""


def pack_text(text: str, limit: int = TEXT_MAX) -> bytes:
    """Encode a text in at most `limit` bytes."""
    return text.encode("utf-8", "backslashreplace")[:limit]


def unpack_text(payload: bytes) -> str:
    """Decode the text at the start of a payload."""
    return payload[:TEXT_MAX].decode("utf-8", "replace")
