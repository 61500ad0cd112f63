"""The encodings of the ledger's messages and of its file. docs/protocol/services.md describes them."""

from __future__ import annotations

import json
import struct
from enum import IntEnum
from typing import Any, Final

from aisexec.services.base import AnomalyError
from aisexec.services.ledger.messages import (
    SERVICE,
    Absence,
    AnnounceLease,
    BeginTerm,
    ConfirmOff,
    EndTerm,
    Hello,
    LedgerFile,
    Record,
    Stored,
    TermId,
    TermMessage,
    Use,
)
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id

FILE_FORMAT: Final = 1

NODES_MAX: Final = 1024
"""The most records, absences or escorts in a hello or a file. A ring has at most 384 nodes."""


class Function(IntEnum):
    """The function numbers of the ledger's executive messages."""

    HELLO = 0
    BEGIN_TERM = 1
    END_TERM = 2
    CONFIRM_OFF = 3
    ANNOUNCE_LEASE = 4
    STORED = 5


_HELLO: Final = struct.Struct("<3Q4I")
_ESCORT: Final = struct.Struct("<I")
_RECORD: Final = struct.Struct("<3I2H2I")
_ABSENCE: Final = struct.Struct("<2I4B")
_TERM_MESSAGE: Final = struct.Struct("<2Q6I")
"""The term's id and six numbers, of which a message uses as many as it has fields."""

HELLO_SIZE: Final = EXEC_HEADER.size + _HELLO.size
TERM_MESSAGE_SIZE: Final = EXEC_HEADER.size + _TERM_MESSAGE.size

_U32_MAX: Final = 2**32 - 1


def _with_header(function: Function, body: bytes) -> bytes:
    return EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, function), EXEC_HEADER.size + len(body))) + body


def encode_hello(hello: Hello) -> bytes:
    """Return the executive message for a hello."""
    counts = len(hello.escorts), len(hello.records), len(hello.absences)
    parts = [_HELLO.pack(hello.ring_seq, *hello.last_term, hello.has_new_disk, *counts)]
    parts += map(_ESCORT.pack, sorted(hello.escorts))
    for nodeid, (lease_ms, unleased, needed, *rest) in sorted(hello.records.items()):
        parts.append(_RECORD.pack(nodeid, lease_ms, needed, unleased, *rest))
    for nodeid, (wait_ms, *flags) in sorted(hello.absences.items()):
        parts.append(_ABSENCE.pack(nodeid, min(wait_ms, _U32_MAX), *flags))
    return _with_header(Function.HELLO, b"".join(parts))


def decode_hello(data: bytes) -> Hello:
    """Decode a hello, ignoring any bytes that a later release appends. Raise AnomalyError if it is invalid.
    """
    ring_seq, term_seq, term_time, has_new_disk, *counts = _HELLO.unpack_from(data, EXEC_HEADER.size)
    offset, lists = HELLO_SIZE, []
    for count, layout in zip(counts, (_ESCORT, _RECORD, _ABSENCE), strict=True):
        end = offset + count * layout.size
        if count > NODES_MAX or end > len(data):
            raise AnomalyError(f"ledger hello of {len(data)} bytes announces {count} entries")
        lists.append(list(layout.iter_unpack(data[offset:end])))
        offset = end
    escorts, records, absences = lists
    return Hello(
        ring_seq,
        TermId(term_seq, term_time),
        frozenset(nodeid for (nodeid,) in escorts),
        bool(has_new_disk),
        {
            n: Record(lease_ms, _use(unleased), needed, *rest)
            for n, lease_ms, needed, unleased, *rest in records
        },
        {n: Absence(wait_ms, _use(cleared), *map(bool, flags)) for n, wait_ms, cleared, *flags in absences},
    )


def _use(number: int) -> Use:
    return Use(number & Use.ALL)


def encode(message: TermMessage) -> bytes:
    """Return the executive message for a message of a term."""
    numbers: tuple[int, ...]
    match message:
        case BeginTerm():
            function, numbers = Function.BEGIN_TERM, (message.kept_device_vote, message.kept_lease)
        case EndTerm():
            function, numbers = Function.END_TERM, ()
        case ConfirmOff():
            function, numbers = Function.CONFIRM_OFF, (message.nodeid,)
        case AnnounceLease():
            function, numbers = Function.ANNOUNCE_LEASE, tuple(message.record)
        case Stored():
            function, numbers = Function.STORED, (message.announcements,)
    return _with_header(function, _TERM_MESSAGE.pack(*message.term, *(*numbers, *[0] * 6)[:6]))


def decode(function: Function, data: bytes) -> TermMessage:
    """Decode a message of a term, which must have at least TERM_MESSAGE_SIZE bytes."""
    ring_seq, time, first, second, third, fourth, *rest = _TERM_MESSAGE.unpack_from(data, EXEC_HEADER.size)
    term = TermId(ring_seq, time)
    match function:
        case Function.BEGIN_TERM:
            return BeginTerm(term, bool(first), bool(second))
        case Function.CONFIRM_OFF:
            return ConfirmOff(term, first)
        case Function.ANNOUNCE_LEASE:
            return AnnounceLease(term, Record(first, _use(second), third, fourth & 0xFFFF, *rest))
        case Function.STORED:
            return Stored(term, first)
    assert function is Function.END_TERM
    return EndTerm(term)


def encode_file(ledger: LedgerFile) -> bytes:
    """Return the contents of the ledger file."""
    saved = {
        "format": FILE_FORMAT,
        "new_disk": ledger.has_new_disk,
        "relied": None if ledger.relied is None else _record_to_json(ledger.relied),
        "nodes": {str(nodeid): _record_to_json(record) for nodeid, record in sorted(ledger.records.items())},
    }
    return json.dumps(saved).encode() + b"\n"


def _record_to_json(record: Record) -> dict[str, object]:
    return {**record._asdict(), "unleased": [str(use.name).lower() for use in record.unleased]}


def decode_file(content: bytes) -> LedgerFile:
    """Parse the ledger file. Raise ValueError, with the reason, if it is damaged or has another format."""
    try:
        saved = json.loads(content)
        if saved["format"] != FILE_FORMAT:
            raise ValueError(f"it has format {saved['format']}, and this release reads format {FILE_FORMAT}")
        records = {_number(int(nodeid)): _record_from_json(one) for nodeid, one in saved["nodes"].items()}
        if len(records) > NODES_MAX:
            raise ValueError(f"it lists more than {NODES_MAX} nodes")
        relied = None if saved["relied"] is None else _record_from_json(saved["relied"])
        return LedgerFile(records, relied, bool(saved["new_disk"]))
    except (LookupError, TypeError, AttributeError, RecursionError) as error:
        raise ValueError(f"a member is missing or has the wrong type ({error})") from None


def _record_from_json(saved: Any) -> Record:
    unleased = Use(sum({Use[name.upper()] for name in saved["unleased"]}) & Use.ALL)
    lease_ms, needed, disk, version = (
        _number(saved[name]) for name in ("lease_ms", "needed", "disk", "version")
    )
    return Record(lease_ms, unleased, needed, _number(saved["level"], 0xFFFF), disk, version)


def _number(value: object, most: int = _U32_MAX) -> int:
    if not isinstance(value, int) or not 0 <= value <= most:
        raise ValueError(f"{value!r} is not a number between 0 and {most}")
    return value
