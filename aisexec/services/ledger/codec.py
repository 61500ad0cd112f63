"""The encodings of the ledger's messages and of its file. facts.py and charter.py declare the fields.

A message counts only in the ring that it names. `AskRenewal` and `Hello` are sent during synchronisation, and
a hello leaves out the waits for the members that have come along from the last term. The other messages need
safe delivery. docs/internals/ledger.md describes the file.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.base.typed_json import plain, typed
from aisexec.services.ledger.charter import Charter, Charters, Use
from aisexec.services.ledger.facts import (
    SERVICE,
    AskRenewal,
    AskTerm,
    BeginEarlyTerm,
    BeginTerm,
    Change,
    ConfirmOff,
    EndTerm,
    Handover,
    Hello,
    LedgerMessage,
    Memory,
    OpenTerm,
    Status,
)

FUNCTION: Final = 7
"""The function number of all ledger messages. The lower numbers are retired."""

FILE_FORMAT: Final = 3
"""Format 2 differs only in that its charters have no `scope` and no `removed`."""

_HEAD: Final = struct.Struct("<QB")
"""The header: the ring's sequence number, and the index of the message type in `_KINDS`. JSON follows."""
_KINDS: Final = (
    Hello, Status, BeginTerm, EndTerm, Change, ConfirmOff, AskRenewal, BeginEarlyTerm, OpenTerm, AskTerm,
)  # fmt: skip

MESSAGE_SIZE: Final = EXEC_HEADER.size + _HEAD.size

SECONDS_MAX: Final = 2.0**40
"""The upper limit for a time in a message. Only a corrupt message reaches it."""

_INVALID: Final = (LookupError, TypeError, ValueError, AttributeError, RecursionError)


def encode(ring_seq: int, message: LedgerMessage) -> bytes:
    """Encode a message. Receivers apply it only in the ring with this sequence number."""
    body = json.dumps(plain(message), separators=(",", ":")).encode()
    header = EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, FUNCTION), MESSAGE_SIZE + len(body)))
    return header + _HEAD.pack(ring_seq, _KINDS.index(type(message))) + body


def decode(data: bytes) -> tuple[int, LedgerMessage]:
    """Return the ring's sequence number and the message. Raise AnomalyError if it is invalid."""
    try:
        ring_seq, kind = _HEAD.unpack_from(data, EXEC_HEADER.size)
        return ring_seq, _decode(kind, data[MESSAGE_SIZE:])
    except (*_INVALID, struct.error) as error:
        raise AnomalyError(f"ledger message of {len(data)} bytes: {error}") from None


@lru_cache(maxsize=64)  # most members send the same hello
def _decode(kind: int, body: bytes) -> LedgerMessage:
    message: LedgerMessage = typed(_KINDS[kind], _parse(body))
    if isinstance(message, Change):
        _check(message.charters)
    if isinstance(message, Hello | Status):
        _check(Charters(((message if isinstance(message, Status) else message.status).wish,)))
    if isinstance(message, Hello | BeginTerm | BeginEarlyTerm):
        _check_memory(message.memory)
    if isinstance(message, ConfirmOff):
        _check_32_bits([message.nodeid])
    return message


def decode_handover(part: object) -> Handover:
    """Return what the previous daemon has handed over. Raise TypeError or ValueError if it is invalid."""
    handover: Handover = typed(Handover, part)
    _check_memory(handover.memory)
    return handover


def _check_memory(memory: Memory) -> None:
    _check(memory.charters)
    _check_32_bits(wait.nodeid for wait in memory.waits)
    if not all(wait.proven in wait.released in Use.ALL for wait in memory.waits):
        raise ValueError("a node is released for an unknown use, or is proven off and not released")


def _check(charters: Charters) -> None:
    if not charters.each or not all(charter.lease_ms and charter.voters.votes for charter in charters.each):
        raise ValueError("a charter is missing, or has no lease or no nodes")
    _check_32_bits(charters.nodes | charters.removed)


def _check_32_bits(numbers: Iterable[int]) -> None:
    """Raise ValueError for a node id or stop time over 32 bits, which binary messages could not carry."""
    if (largest := max(numbers, default=0)) >= 2**32:
        raise ValueError(f"{largest} is too large")


def _parse(content: bytes) -> Any:
    return json.loads(content, parse_int=_integer, parse_float=_seconds, parse_constant=_seconds)


@lru_cache(maxsize=1024)  # the hellos of a ring repeat the same node ids, votes and times
def _integer(text: str) -> int:
    if not 0 <= int(text) < 2**64:
        raise ValueError(f"{text[:30]} is not a number between 0 and 2**64")
    return int(text)


def _seconds(text: str) -> float:
    if not abs(float(text)) < SECONDS_MAX:
        raise ValueError(f"{text[:30]} is not a time")
    return float(text)


@dataclass(frozen=True, slots=True)
class LedgerFile:
    """The contents of the file `ledger`. Terms and proofs are never stored."""

    format: int
    charters: tuple[Charter, ...]
    is_doubted: bool
    stop_ms: tuple[tuple[int, int], ...]
    """Pairs of a node id and the time for which its services may outlast its lease."""


def encode_file(charters: Charters, stop_ms: dict[int, int]) -> bytes:
    """Return the contents of the ledger file."""
    contents = LedgerFile(FILE_FORMAT, *charters, tuple(sorted(stop_ms.items())))
    return json.dumps(plain(contents)).encode() + b"\n"


def decode_file(content: bytes, nodeid: int) -> tuple[Charters | None, dict[int, int], tuple[int, ...]]:
    """Return the file's charters, the nodes' stop times, and the nodes whose services have no lease.

    A file of release 1.4.0 (format 1) has no charters, and only that format yields the third value. Raise
    ValueError with the reason if the file is damaged.
    """
    try:
        saved = _parse(content)
        if saved["format"] == 1:
            records = {int(node): record for node, record in saved["nodes"].items()}
            times = {node: max(r.get("stop_ms", 0), r.get("reset_ms", 0)) for node, r in records.items()}
            _check_32_bits(times.values())
            _check_32_bits(records)
            unleased = {node for node, r in records.items() if node > 0 and "services" in r["unleased"]}
            if not (saved["relied"] and "services" in saved["relied"]["unleased"]):
                # In format 1, `relied` holds what the other nodes had confirmed about this node. They had not
                # confirmed that its services need no lease, so the lease still applies.
                unleased.discard(nodeid)
            return (
                None,
                {node: typed(int, stop_ms) for node, stop_ms in times.items()},
                tuple(sorted(unleased)),
            )
        if saved["format"] not in (2, FILE_FORMAT):
            raise ValueError(f"it has format {saved['format']}, and this release reads formats 1 to 3")
        file: LedgerFile = typed(LedgerFile, saved)
        _check(charters := Charters(file.charters, file.is_doubted))
        _check_32_bits(stop_ms for _, stop_ms in file.stop_ms)
        return charters.with_charters(()), dict(file.stop_ms), ()
    except (LookupError, TypeError, AttributeError, RecursionError) as error:
        raise ValueError(f"a member is missing or has the wrong type ({error})") from None
