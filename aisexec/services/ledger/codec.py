"""The encodings of the ledger's messages and of its file. docs/protocol/services.md describes them."""

from __future__ import annotations

import json
import struct
from enum import IntEnum
from functools import lru_cache
from typing import Any, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.ledger.messages import (
    SERVICE,
    Absence,
    AnnounceLease,
    BeginTerm,
    ConfirmOff,
    EndTerm,
    FailedStop,
    Hello,
    LastRing,
    LedgerFile,
    Policy,
    Record,
    Stored,
    TermId,
    TermMessage,
    Use,
)
from aisexec.services.ledger.voters import VoterSet

FILE_FORMAT: Final = 1

NODES_MAX: Final = 1024
"""The most entries in each list of a hello or a file. A ring has at most 384 nodes."""

MILLISECONDS_MAX: Final = 2**31 - 1
"""The longest time that a message can carry: more than 24 days."""


class Function(IntEnum):
    """The function numbers of the ledger's executive messages."""

    HELLO = 0
    BEGIN_TERM = 1
    END_TERM = 2
    CONFIRM_OFF = 3
    ANNOUNCE_LEASE = 4
    STORED = 5
    FAILED_STOP = 6


_HELLO: Final = struct.Struct("<4Q2H11I")
_NODE: Final = struct.Struct("<I")
_VOTES: Final = struct.Struct("<2I")
_RECORD: Final = struct.Struct("<3I2H9I")
_ABSENCE: Final = struct.Struct("<Ii5B")
_TERM_MESSAGE: Final = struct.Struct("<2Q13I")
"""The term's id and thirteen numbers, of which a message uses as many as it has fields."""

HELLO_SIZE: Final = EXEC_HEADER.size + _HELLO.size
TERM_MESSAGE_SIZE: Final = EXEC_HEADER.size + _TERM_MESSAGE.size

_U32_MAX: Final = 2**32 - 1

_OPTIONAL_NUMBERS: Final = "stop_ms", "reset_ms", "stop_digest", "tie_digest", "device_ms", "voters_digest"

_IS_REVERTED: Final = 0x80
"""A flag of a record. The following ones belong to a hello."""
_HAS_NEW_DISK: Final = 1
_WINS_TIE: Final = 2
_HAS_COMPLETE_TABLES: Final = 4
_KEPT_DEVICE_VOTE: Final = 8
_HAS_NEW_VOTERS: Final = 16
_IS_TWO_NODE: Final = 32
_RUNS_NO_SERVICES: Final = 64
_HAS_OLD_VOTERS: Final = 128


def _with_header(function: Function, body: bytes) -> bytes:
    return EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, function), EXEC_HEADER.size + len(body))) + body


def encode_hello(hello: Hello) -> bytes:
    """Return the executive message for a hello."""
    voters, last_ring = hello.voters, hello.last_ring
    counts = map(len, (hello.escorts, hello.records, hello.absences, voters.votes, last_ring.members))
    bits = _HAS_NEW_DISK * hello.has_new_disk | _WINS_TIE * hello.wins_tie
    bits |= _HAS_COMPLETE_TABLES * hello.has_complete_tables | _KEPT_DEVICE_VOTE * hello.kept_device_vote
    bits |= _IS_TWO_NODE * voters.two_node | _RUNS_NO_SERVICES * hello.runs_no_services
    bits |= _HAS_NEW_VOTERS * hello.has_new_voters | _HAS_OLD_VOTERS * hello.has_old_voters
    sums = voters.expected, voters.needed, voters.device, hello.lowest_quorum
    totals = (min(votes, _U32_MAX) for votes in sums)
    digests = last_ring.weights, voters.tie_breaker
    rings = hello.ring_seq, *hello.last_term, last_ring.seq
    parts = [_HELLO.pack(*rings, bits, hello.stopping_ms, *totals, *digests, *counts)]
    parts += map(_NODE.pack, sorted(hello.escorts))
    for nodeid, record in sorted(hello.records.items()):
        lease_ms, packed, needed, *rest = _record_to_numbers(record)
        parts.append(_RECORD.pack(nodeid, lease_ms, needed, packed, *rest))
    for nodeid, (wait_ms, *flags) in sorted(hello.absences.items()):
        limited = max(-MILLISECONDS_MAX, min(wait_ms, MILLISECONDS_MAX))
        parts.append(_ABSENCE.pack(nodeid, limited, *flags))
    parts += (_VOTES.pack(nodeid, min(votes, _U32_MAX)) for nodeid, votes in voters.votes)
    parts += map(_NODE.pack, sorted(last_ring.members))
    return _with_header(Function.HELLO, b"".join(parts))


def decode_hello(data: bytes) -> Hello:
    """Decode a hello, ignoring any bytes that a later release appends. Raise AnomalyError if it is invalid.
    """
    ring_seq, term_seq, term_time, last_seq, bits, *numbers = _HELLO.unpack_from(data, EXEC_HEADER.size)
    stopping_ms, expected, needed_votes, device, lowest_quorum, weights, tie_breaker, *counts = numbers
    offset, lists = HELLO_SIZE, []
    for count, layout in zip(counts, (_NODE, _RECORD, _ABSENCE, _VOTES, _NODE), strict=True):
        end = offset + count * layout.size
        if count > NODES_MAX or end > len(data):
            raise AnomalyError(f"ledger hello of {len(data)} bytes announces {count} entries")
        lists.append(list(layout.iter_unpack(data[offset:end])))
        offset = end
    escorts, records, absences, votes, last_members = lists
    return Hello(
        ring_seq,
        TermId(term_seq, term_time),
        frozenset(nodeid for (nodeid,) in escorts),
        bool(bits & _HAS_NEW_DISK),
        {
            n: _record_from_numbers(lease_ms, flags, needed, *rest)
            for n, lease_ms, needed, flags, *rest in records
        },
        {n: Absence(wait_ms, _use(cleared), *map(bool, flags)) for n, wait_ms, cleared, *flags in absences},
        bool(bits & _WINS_TIE),
        bool(bits & _HAS_COMPLETE_TABLES),
        bool(bits & _KEPT_DEVICE_VOTE),
        stopping_ms,
        VoterSet(tuple(votes), expected, needed_votes, device, bool(bits & _IS_TWO_NODE), tie_breaker),
        LastRing(last_seq, frozenset(nodeid for (nodeid,) in last_members), weights),
        bool(bits & _RUNS_NO_SERVICES),
        bool(bits & _HAS_NEW_VOTERS),
        lowest_quorum,
        bool(bits & _HAS_OLD_VOTERS),
    )


def _record_to_numbers(record: Record) -> tuple[int, ...]:
    flags = int(record.unleased) | int(record.policy) << 8 | _IS_REVERTED * record.is_reverted
    rest = record.disk, record.version, record.lost_with, record.stop_ms, record.reset_ms, record.stop_digest
    last = record.tie_digest, record.device_ms, record.voters_digest
    return record.lease_ms, flags, record.needed, record.level, *rest, *last


@lru_cache(maxsize=NODES_MAX)  # every hello repeats the records of all nodes
def _record_from_numbers(
    lease_ms: int, flags: int, needed: int, level: int, disk: int, version: int, *rest: int
) -> Record:
    lost_with, *numbers = rest
    policy, level = Policy(flags >> 8 & Policy.ALL), level & 0xFFFF
    is_reverted = bool(flags & _IS_REVERTED)
    first = lease_ms, _use(flags), needed, level, disk, version, lost_with, policy
    return Record._make((*first, *numbers, is_reverted))


def _use(number: int) -> Use:
    return Use(number & Use.ALL)


def encode(message: TermMessage) -> bytes:
    """Return the executive message for a message of a term."""
    numbers: tuple[int, ...]
    match message:
        case BeginTerm():
            function, numbers = Function.BEGIN_TERM, message[1:]
        case EndTerm():
            function, numbers = Function.END_TERM, ()
        case ConfirmOff():
            function, numbers = Function.CONFIRM_OFF, (message.nodeid, message.is_running)
        case AnnounceLease():
            function, numbers = Function.ANNOUNCE_LEASE, _record_to_numbers(message.record)
        case Stored():
            function, numbers = Function.STORED, message[1:]
        case FailedStop():
            function, numbers = Function.FAILED_STOP, (message.is_failing,)
    return _with_header(function, _TERM_MESSAGE.pack(*message.term, *(*numbers, *[0] * 13)[:13]))


def decode(function: Function, data: bytes) -> TermMessage:
    """Decode a message of a term, which must have at least TERM_MESSAGE_SIZE bytes."""
    ring_seq, time, first, second, third, fourth, *rest = _TERM_MESSAGE.unpack_from(data, EXEC_HEADER.size)
    term = TermId(ring_seq, time)
    match function:
        case Function.BEGIN_TERM:
            return BeginTerm(term, bool(first), bool(second), bool(third), bool(fourth))
        case Function.CONFIRM_OFF:
            return ConfirmOff(term, first, bool(second))
        case Function.ANNOUNCE_LEASE:
            return AnnounceLease(term, _record_from_numbers(first, second, third, fourth, *rest))
        case Function.STORED:
            return Stored(term, first, second)
        case Function.FAILED_STOP:
            return FailedStop(term, bool(first))
    assert function is Function.END_TERM
    return EndTerm(term)


def encode_file(ledger: LedgerFile) -> bytes:
    """Return the contents of the ledger file."""
    saved: dict[str, object] = {
        "format": FILE_FORMAT,
        "new_disk": ledger.has_new_disk,
        "relied": None if ledger.relied is None else _record_to_json(ledger.relied),
        "confirmed_by": None if ledger.confirmed_by is None else _voters_to_json(ledger.confirmed_by),
        "nodes": {str(nodeid): _record_to_json(record) for nodeid, record in sorted(ledger.records.items())},
    }
    if ledger.promised:
        saved["promised"] = list(map(_voters_to_json, ledger.promised))
    return json.dumps(saved).encode() + b"\n"


def _voters_to_json(voters: VoterSet) -> dict[str, object]:
    return {name: value for name, value in voters._asdict().items() if value or name != "tie_breaker"}


def _record_to_json(record: Record) -> dict[str, object]:
    saved = {**record._asdict(), "unleased": [str(use.name).lower() for use in record.unleased]}
    for optional in ("lost_with", *_OPTIONAL_NUMBERS, "is_reverted"):
        if not saved[optional]:
            del saved[optional]
    if saved.pop("policy"):
        saved["policy"] = [str(flag.name).lower() for flag in record.policy]
    return saved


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
        confirmed_by = None if saved["confirmed_by"] is None else _voters_from_json(saved["confirmed_by"])
        promised = tuple(map(_voters_from_json, saved.get("promised", ())))
        return LedgerFile(records, relied, bool(saved["new_disk"]), confirmed_by, promised)
    except (LookupError, TypeError, AttributeError, RecursionError) as error:
        raise ValueError(f"a member is missing or has the wrong type ({error})") from None


def _voters_from_json(saved: Any) -> VoterSet:
    votes = tuple((_number(nodeid), _number(count)) for nodeid, count in saved["votes"])
    expected, needed, device = (_number(saved[name], 2**64) for name in ("expected", "needed", "device"))
    tie_breaker = _number(saved.get("tie_breaker", 0))
    return VoterSet(votes, expected, needed, device, bool(saved["two_node"]), tie_breaker)


def _record_from_json(saved: Any) -> Record:
    unleased = Use(sum({Use[name.upper()] for name in saved["unleased"]}) & Use.ALL)
    lease_ms, needed, disk, version = (
        _number(saved[name]) for name in ("lease_ms", "needed", "disk", "version")
    )
    level, lost_with = _number(saved["level"], 0xFFFF), _number(saved.get("lost_with", 0))
    policy = Policy(sum({Policy[name.upper()] for name in saved.get("policy", ())}) & Policy.ALL)
    numbers = (_number(saved.get(name, 0)) for name in _OPTIONAL_NUMBERS)
    first = lease_ms, unleased, needed, level, disk, version, lost_with, policy
    return Record._make((*first, *numbers, bool(saved.get("is_reverted"))))


def _number(value: object, most: int = _U32_MAX) -> int:
    if not isinstance(value, int) or not 0 <= value <= most:
        raise ValueError(f"{value!r} is not a number between 0 and {most}")
    return value
