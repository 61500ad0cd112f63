"""Encodes and decodes the messages of the checkpoint service.

Decoders raise BadMessageError for malformed input. The fast path in _overwrites.pyx has its own copy of
CKPT_OP. The journal also uses this encoding for checkpoint metadata (`Head`).
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Annotated, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.precedence import QuorateChange
from aisexec.services.base.serials import SERIAL_MAX
from aisexec.services.data.ckpt.messages import (
    SERVICE,
    Absence,
    CheckpointId,
    Complete,
    DataPart,
    Digest,
    Entry,
    FetchData,
    FetchIndex,
    Function,
    Head,
    IndexEnd,
    IndexPart,
    OperationHeader,
    Piece,
    QuorumReport,
    Span,
    Summary,
    SyncKind,
    SyncPart,
    Tag,
    UploadPiece,
    Version,
)
from aisexec.totem.types import RingId
from aisexec.totem.wire import RING_ID
from aisexec_ipc.layout import I64, U32, U64, Buffer, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.ckpt import CKPT_ATTRIBUTES, CkptAttributes
from aisexec_ipc.layouts.sa import NAME_MAX
from aisexec_ipc.structure import NamedTuple

PROTOCOL_VERSION: Final = 3
"""The protocol version, which is in every digest. Outdated releases send a lower one or none."""

HASH_SIZE: Final = 16
_IDLE_MAX: Final = 1e10
"""The longest idle time or wait, in seconds, that is accepted in a checkpoint's metadata."""


# In these layouts, `creator` and `created` are the two fields of a CheckpointId.
class CkptOp(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    creator: U32
    epoch: U32
    created: U64
    serial: U64
    time: I64


class CkptSyncPart(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_id: Annotated[RingId, Nested(RING_ID)]
    kind: U32
    last: U32


class CkptFetch(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    creator: U32
    epoch: U32
    created: U64
    serial: U64


class CkptAnswer(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    creator: U32
    requester: U32
    created: U64
    serial: U64
    last: U32


class CkptQuorum(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    epoch: U32
    quorate: U32


CKPT_OP = Layout(CkptOp, align=0)
CKPT_SYNC_PART = Layout(CkptSyncPart, align=0)
CKPT_FETCH = Layout(CkptFetch, align=0)
CKPT_ANSWER = Layout(CkptAnswer, align=0)
CKPT_QUORUM = Layout(CkptQuorum, align=0)

AT: Final = CKPT_OP.size
"""The offset in an operation message at which its body, usually the client's request, begins."""

_EXPIRED = struct.Struct("<qI")
_IDLE_MARK = struct.Struct("<Q")
_CLIENT = struct.Struct("<Q")
_UPLOAD = struct.Struct("<QQQ")
_DIGEST = struct.Struct(f"<{HASH_SIZE}sQII")
_OPEN = struct.Struct("<IQI")
_DIGEST_END = struct.Struct(f"<?{HASH_SIZE}sB")
_SPANS = struct.Struct("<?I")
_SPAN = struct.Struct("<IQQQ")
_ABSENCE = struct.Struct("<IQ??dHH")
_FIXED = struct.Struct("<IQIIQqQdQI" + CKPT_ATTRIBUTES.format + "HH")
_COUNT = struct.Struct("<IQ")
_QUORATE_CHANGE = struct.Struct("<QQ")
_ENTRY = struct.Struct("<QqqQH")
_SUMMARY = struct.Struct("<QqI")
_PIECE = struct.Struct("<IQQI")
PIECE_OVERHEAD: Final = _PIECE.size

_FIRST_ID = exec_id(SERVICE, 0)
_pack_op = CKPT_OP.struct.pack


def _header(function: Function, size: int) -> ExecHeader:
    return ExecHeader(exec_id(SERVICE, function), size)


# Operations.


def pack_operation(
    function: int, checkpoint: CheckpointId, epoch: int, serial: int, time: int, body_size: int
) -> bytes:
    """Encode an OperationHeader. For speed, this takes the fields separately and not as a tuple."""
    return _pack_op(_FIRST_ID + function, AT + body_size, checkpoint[0], epoch, checkpoint[1], serial, time)


def unpack_operation(message: bytes) -> OperationHeader:
    _, creator, epoch, created, serial, time = CKPT_OP.unpack(message)
    return OperationHeader(CheckpointId(creator, created), epoch, serial, time)


def pack_expired(expired: Iterable[tuple[int, bytes]]) -> bytes:
    """Encode the body of EXPIRE_SECTIONS from pairs of expiration time and section id."""
    return b"".join(_EXPIRED.pack(expiration, len(key)) + key for expiration, key in expired)


def unpack_expired(message: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the expiration times and section ids of an EXPIRE_SECTIONS message."""
    at = AT
    while at < len(message):
        expiration, size = _EXPIRED.unpack(payload(message, at, _EXPIRED.size))
        yield expiration, payload(message, at + _EXPIRED.size, size)
        at += _EXPIRED.size + size


def pack_idle_mark(mark: int) -> bytes:
    """Encode the body of EXPIRE_CHECKPOINT. `mark` identifies the idle period that has expired."""
    return _IDLE_MARK.pack(mark)


def unpack_idle_mark(message: bytes) -> int:
    """Return the idle mark of an EXPIRE_CHECKPOINT message."""
    mark: int = _IDLE_MARK.unpack(payload(message, AT, _IDLE_MARK.size))[0]
    return mark


def pack_upload(piece: UploadPiece) -> bytes:
    """Encode the body of UPLOAD."""
    return _UPLOAD.pack(piece.client, piece.total, piece.offset) + piece.data


def unpack_upload(message: bytes) -> UploadPiece:
    client, total, offset = _UPLOAD.unpack(payload(message, AT, _UPLOAD.size))
    return UploadPiece(client, total, offset, memoryview(message)[AT + _UPLOAD.size :])


def pack_client(client: int) -> bytes:
    """Encode the body of UPLOAD_COMMIT or UPLOAD_ABORT."""
    return _CLIENT.pack(client)


def unpack_client(message: bytes) -> int:
    """Return the connection whose upload an UPLOAD_COMMIT or UPLOAD_ABORT message ends."""
    client: int = _CLIENT.unpack(payload(message, AT, _CLIENT.size))[0]
    return client


def pack_quorum(report: QuorumReport) -> bytes:
    """Encode a QUORUM message."""
    return CKPT_QUORUM.pack(CkptQuorum(_header(Function.QUORUM, CKPT_QUORUM.size), *report))


def unpack_quorum(message: bytes) -> QuorumReport:
    _, epoch, quorate = CKPT_QUORUM.unpack(message)
    return QuorumReport(epoch, bool(quorate))


# Synchronisation.


def pack_sync_part(part: SyncPart) -> bytes:
    """Encode a SYNC message."""
    header = _header(Function.SYNC, CKPT_SYNC_PART.size + len(part.body))
    return CKPT_SYNC_PART.pack(CkptSyncPart(header, part.ring_id, part.kind, part.last)) + part.body


def unpack_sync_part(message: bytes) -> SyncPart:
    _, ring_id, kind, last = CKPT_SYNC_PART.unpack(message)
    if kind not in tuple(SyncKind):
        raise BadMessageError(f"sync message of unknown kind {kind}")
    return SyncPart(ring_id, SyncKind(kind), bool(last), memoryview(message)[CKPT_SYNC_PART.size :])


def pack_digest(digest: Digest) -> bytes:
    """Encode a digest, which is then sent in SYNC messages."""
    head = _DIGEST.pack(digest.heads_hash, digest.serial, len(digest.members), len(digest.opens))
    nodes = struct.pack(f"<{len(digest.members)}I", *sorted(digest.members))
    opens = b"".join(_OPEN.pack(*ident, count) for ident, count in digest.opens.items())
    end = _DIGEST_END.pack(digest.quorate, digest.changes_hash, PROTOCOL_VERSION)
    end += _SPANS.pack(digest.holds_answers, len(digest.spans))
    end += b"".join(_SPAN.pack(*span) for span in digest.spans)
    return b"".join((head, nodes, opens, end, *map(_pack_absence, digest.absences)))


def _pack_absence(one: Absence) -> bytes:
    fixed = _ABSENCE.pack(*one.id, one.unlinked, one.durable, one.remaining, len(one.name), len(one.holders))
    return fixed + one.name + struct.pack(f"<{len(one.holders)}I", *sorted(one.holders))


def _unpack_absences(body: Buffer, at: int) -> Iterator[Absence]:
    while at < len(body):
        creator, created, unlinked, durable, remaining, name_size, count = _ABSENCE.unpack(
            payload(body, at, _ABSENCE.size)
        )
        if name_size > NAME_MAX or not 0.0 <= remaining <= _IDLE_MAX:
            raise BadMessageError(f"checkpoint name size {name_size} or wait of {remaining} s is invalid")
        name = payload(body, at + _ABSENCE.size, name_size)
        at += _ABSENCE.size + name_size
        holders = frozenset(struct.unpack(f"<{count}I", payload(body, at, 4 * count)))
        at += 4 * count
        yield Absence(CheckpointId(creator, created), name, unlinked, durable, remaining, holders)


def unpack_digest(body: Buffer) -> Digest:
    """Decode a digest."""
    heads_hash, serial, node_count, open_count = _DIGEST.unpack(payload(body, 0, _DIGEST.size))
    if serial > SERIAL_MAX:
        raise BadMessageError(f"serial number {serial} is out of range")
    nodes = payload(body, _DIGEST.size, 4 * node_count)
    opens = payload(body, _DIGEST.size + len(nodes), open_count * _OPEN.size)
    end = _DIGEST.size + len(nodes) + len(opens)
    quorate, changes_hash, _ = _DIGEST_END.unpack(payload(body, end, _DIGEST_END.size))
    members = frozenset(struct.unpack(f"<{node_count}I", nodes))
    counts = {CheckpointId(nodeid, number): count for nodeid, number, count in _OPEN.iter_unpack(opens)}
    at = end + _DIGEST_END.size
    holds_answers, span_count = _SPANS.unpack(payload(body, at, _SPANS.size))
    packed = payload(body, at + _SPANS.size, span_count * _SPAN.size)
    at += _SPANS.size + len(packed)
    spans = tuple(map(Span._make, _SPAN.iter_unpack(packed)))
    if not all(0 < span.origin <= span.first <= span.last <= SERIAL_MAX and span.nodeid for span in spans):
        raise BadMessageError("a range of serial numbers is invalid")
    absences = tuple(_unpack_absences(body, at))
    return Digest(heads_hash, serial, members, counts, quorate, changes_hash, absences, spans, holds_answers)


def pack_quorate_change(change: QuorateChange) -> bytes:
    """Encode a checkpoint's `quorate_change`, which is sent directly after its `Head`."""
    return _QUORATE_CHANGE.pack(*change)


def pack_head(head: Head) -> bytes:
    """Encode a checkpoint's `Head` except for `quorate_change`. Equal values have equal encodings."""
    return pack_fields(*head[:-1])


def pack_fields(
    ident: CheckpointId,
    flags: int,
    replaced_by: CheckpointId,
    last_update: int,
    used: int,
    idle: float,
    idle_mark: int,
    active: int,
    attributes: CkptAttributes,
    name: bytes,
    version: Version,
) -> bytes:
    """Encode the fields of a `Head`. For speed, this takes the fields separately and not as a tuple."""
    fixed = _FIXED.pack(
        *ident, flags, *replaced_by, last_update, used, idle, idle_mark, active, *attributes,
        len(name), len(version),
    )  # fmt: skip
    return b"".join((fixed, name, *[_COUNT.pack(node, version[node]) for node in sorted(version)]))


def pack_heads(heads: Iterable[Head]) -> bytes:
    """Encode the metadata of several checkpoints, to be sent in SYNC messages."""
    return b"".join(pack_head(head) + pack_quorate_change(head.quorate_change) for head in heads)


def unpack_heads(body: bytes) -> Iterator[Head]:
    """Yield the checkpoint metadata (`Head`) that `pack_heads` has encoded in `body`."""
    at = 0
    while at < len(body):
        fields = _FIXED.unpack(payload(body, at, _FIXED.size))
        at += _FIXED.size
        name = payload(body, at, fields[-2])
        at += len(name)
        if len(name) > NAME_MAX or not -1.0 <= fields[7] <= _IDLE_MAX:
            raise BadMessageError(f"checkpoint name size {len(name)} or idle time {fields[7]} s is invalid")
        entries = payload(body, at, fields[-1] * _COUNT.size)
        at += len(entries)
        change = QuorateChange(*_QUORATE_CHANGE.unpack(payload(body, at, _QUORATE_CHANGE.size)))
        at += _QUORATE_CHANGE.size
        yield Head(
            CheckpointId(*fields[:2]),
            flags=fields[2],
            replaced_by=CheckpointId(*fields[3:5]),
            last_update=fields[5],
            used=fields[6],
            idle=fields[7],
            idle_mark=fields[8],
            active=fields[9],
            attributes=CkptAttributes(*fields[10:16]),
            name=name,
            version=_unpack_version(entries),
            quorate_change=change,
        )


def _unpack_version(entries: bytes) -> Version:
    """Decode a version vector. Reject serial numbers above SERIAL_MAX, which could later overflow."""
    version = dict(_COUNT.iter_unpack(entries))
    if max(version.values(), default=0) > SERIAL_MAX:
        raise BadMessageError(f"serial number {max(version.values())} is out of range")
    return version


# State transfer.


def pack_fetch(request: FetchIndex | FetchData | Complete) -> bytes:
    """Encode a FETCH_INDEX, FETCH or COMPLETE message, which share one layout."""
    function, serial, tail = Function.COMPLETE, 0, b""
    if isinstance(request, FetchIndex):
        function, serial = Function.FETCH_INDEX, request.serial
    elif isinstance(request, FetchData):
        function, serial, keys = Function.FETCH, request.serial, request.keys
        tail = struct.pack(f"<I{len(keys)}H", len(keys), *map(len, keys)) + b"".join(keys)
    header, (creator, created) = _header(function, CKPT_FETCH.size + len(tail)), request.checkpoint
    return CKPT_FETCH.pack(CkptFetch(header, creator, request.epoch, created, serial)) + tail


def unpack_fetch_index(message: bytes) -> FetchIndex:
    _, creator, epoch, created, serial = CKPT_FETCH.unpack(message)
    return FetchIndex(CheckpointId(creator, created), epoch, serial)


def unpack_fetch_data(message: bytes) -> FetchData:
    (count,) = struct.unpack("<I", payload(message, CKPT_FETCH.size, 4))
    sizes = payload(message, CKPT_FETCH.size + 4, 2 * count)
    at = CKPT_FETCH.size + 4 + len(sizes)
    keys = []
    for size in struct.unpack(f"<{count}H", sizes):
        keys.append(payload(message, at, size))
        at += size
    return FetchData(*unpack_fetch_index(message), keys)


def unpack_complete(message: bytes) -> Complete:
    checkpoint, epoch, _ = unpack_fetch_index(message)
    return Complete(checkpoint, epoch)


def pack_answer(function: Function, ident: CheckpointId, tag: Tag, body: bytes, *, last: bool) -> list[bytes]:
    """Encode an INDEX or DATA message. `body` holds encoded index entries, data pieces or a summary."""
    header = _header(function, CKPT_ANSWER.size + len(body))
    return [CKPT_ANSWER.pack(CkptAnswer(header, ident.nodeid, tag[0], ident.serial, tag[1], last)), body]


def pack_entry(entry: Entry) -> bytes:
    """Encode the index entry of one section."""
    return _ENTRY.pack(*entry[1:], len(entry.key)) + entry.key


def pack_summary(summary: Summary) -> bytes:
    """Encode the body of the last INDEX message."""
    head = _SUMMARY.pack(summary.next_section, summary.last_update, len(summary.version))
    return head + b"".join(_COUNT.pack(*entry) for entry in summary.version.items())


def pack_piece(piece: Piece) -> tuple[bytes, Buffer]:
    """Return the encoded header of a piece of section data, and the data itself, which is not copied."""
    return _PIECE.pack(piece.ordinal, piece.total, piece.offset, len(piece.data)), piece.data


def unpack_index(message: bytes) -> IndexPart | IndexEnd:
    ident, tag, last, body = _unpack_answer(message)
    if not last:
        return IndexPart(ident, tag, _entries(body))
    next_section, last_update, count = _SUMMARY.unpack(payload(body, 0, _SUMMARY.size))
    version = _unpack_version(payload(body, _SUMMARY.size, count * _COUNT.size))
    return IndexEnd(ident, tag, Summary(next_section, last_update, version))


def unpack_data(message: bytes) -> DataPart:
    ident, tag, last, body = _unpack_answer(message)
    return DataPart(ident, tag, last, _pieces(body))


def _unpack_answer(message: bytes) -> tuple[CheckpointId, Tag, bool, memoryview]:
    _, creator, requester, created, serial, last = CKPT_ANSWER.unpack(message)
    body = memoryview(message)[CKPT_ANSWER.size :]
    return CheckpointId(creator, created), (requester, serial), bool(last), body


def _entries(body: Buffer) -> Iterator[Entry]:
    at = 0
    while at < len(body):
        size, expiration, last_update, revision, key_size = _ENTRY.unpack(payload(body, at, _ENTRY.size))
        yield Entry(payload(body, at + _ENTRY.size, key_size), size, expiration, last_update, revision)
        at += _ENTRY.size + key_size


def _pieces(body: Buffer) -> Iterator[Piece]:
    at = 0
    while at < len(body):
        ordinal, total, offset, size = _PIECE.unpack(payload(body, at, _PIECE.size))
        yield Piece(ordinal, total, offset, payload(body, at + _PIECE.size, size))
        at += _PIECE.size + size
