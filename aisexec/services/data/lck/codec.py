"""Wire encodings of the lock service's messages.

All operations share one layout, LCK_OP, whose generic fields each operation uses in its own way. Decoders
expect at least LCK_OP.size bytes, which the dispatcher checks. They raise AnomalyError or ShortBufferError
for a malformed message.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Mapping
from enum import IntEnum
from typing import Annotated, Any, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.serials import Key
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.lck.messages import (
    SERVICE,
    CheckDeadlock,
    Close,
    Entry,
    Escalate,
    ExpireNode,
    ForceRelease,
    Holdings,
    Horizon,
    Leave,
    LockRequest,
    Open,
    Operation,
    Purge,
    RenewLease,
    SetClaim,
    Unlock,
)
from aisexec.services.data.lck.table import Lock, Owner
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.lck import LckMode, LckOpenFlag
from aisexec_ipc.layouts.sa import NAME_MAX
from aisexec_ipc.structure import NamedTuple


class Function(IntEnum):
    """The function number in the header of each lock message."""

    OPEN = 0
    CLOSE = 1
    REQUEST = 2
    UNLOCK = 3
    ESCALATE = 4
    FORCE_RELEASE = 5
    EXPIRE_NODE = 6
    LEAVE = 7
    SET_CLAIM = 8
    RENEW_LEASE = 9
    PURGE = 10
    CHECK_DEADLOCK = 11
    STATE = 12
    HOLDINGS = 13
    HORIZON = 14


class LckOp(NamedTuple):
    """Layout of every lock message except STATE. The resource name follows it."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    time: I64
    serial: U64
    detail: U32
    nodeid: U32
    name_size: U16


class LckDetails(NamedTuple):
    """Layout of a lock's owner, mode and flags. It follows the name in a REQUEST."""

    opened: U64
    client: U64
    thread: U64
    signal: U64
    pid: U32
    mode: U8
    flags: U8
    orphan: U8


class LckEntry(NamedTuple):
    """Layout of an Entry in STATE, followed by the name. Mode 0 marks an open handle without locks."""

    serial: U64
    since: I64
    number: U64
    """The fencing token, or 0 while the request waits."""
    nodeid: U32
    name_size: U16
    details: Annotated[LckDetails, Nested(Layout(LckDetails, align=0))]


LCK_OP = Layout(LckOp, align=0)
LCK_DETAILS = Layout(LckDetails, align=0)
LCK_ENTRY = Layout(LckEntry, align=0)
_NO_DETAILS: Final = LckDetails(0, 0, 0, 0, 0, 0, 0, 0)
_HELD: Final = struct.Struct("<H?")
"""An entry of HOLDINGS: the size of the name that follows, and whether the lock is exclusive."""
_MODES: Final = frozenset(map(int, LckMode))

# Every lock and unlock passes through here, so the structs are used without building the layouts' tuples,
# and these two messages are built without their constructors.
_OP: Final = LCK_OP.struct
_DETAILS: Final = LCK_DETAILS.struct
_IDS: Final = {function: exec_id(SERVICE, function) for function in Function}
_TIME, _SERIAL, _DETAIL, _NODEID, _NAME_SIZE = range(2, 7)


def _pack(
    function: Function,
    time: int,
    name: bytes = b"",
    serial: int = 0,
    detail: int = 0,
    nodeid: int = 0,
    tail: bytes = b"",
) -> bytes:
    size = _OP.size + len(name) + len(tail)
    return _OP.pack(_IDS[function], size, time, serial, detail, nodeid, len(name)) + name + tail


def _pack_request(m: LockRequest) -> bytes:
    details = _DETAILS.pack(m.open_serial, m.client, m.thread, m.signal, m.pid, m.mode, m.flags, 0)
    return _pack(Function.REQUEST, m.time, m.name, m.serial, tail=details)


def _pack_holdings(m: Holdings) -> bytes:
    tail = b"".join(_HELD.pack(len(name), is_exclusive) + name for name, is_exclusive in m.held)
    return _pack(Function.HOLDINGS, m.time, serial=m.ring_seq, tail=tail)


_ENCODERS: Final[Mapping[type, Callable[[Any], bytes]]] = {
    Open: lambda m: _pack(Function.OPEN, m.time, m.name, m.serial, LckOpenFlag.CREATE if m.create else 0),
    Close: lambda m: _pack(Function.CLOSE, m.time, m.name, m.serial),
    LockRequest: _pack_request,
    Unlock: lambda m: _pack(Function.UNLOCK, m.time, serial=m.serial),
    Escalate: lambda m: _pack(Function.ESCALATE, m.time, serial=m.serial),
    ForceRelease: lambda m: _pack(
        Function.FORCE_RELEASE, m.time, m.name, detail=m.holder_pid, nodeid=m.holder_nodeid
    ),
    ExpireNode: lambda m: _pack(Function.EXPIRE_NODE, m.time, serial=m.ring_seq, nodeid=m.lost_nodeid),
    Leave: lambda m: _pack(Function.LEAVE, m.time),
    SetClaim: lambda m: _pack(
        Function.SET_CLAIM, m.time, serial=m.ring_seq, detail=m.claim, nodeid=m.epoch_offset
    ),
    RenewLease: lambda m: _pack(Function.RENEW_LEASE, m.time, serial=m.sent_at),
    Holdings: _pack_holdings,
    Horizon: lambda m: _pack(Function.HORIZON, m.time, serial=m.horizon),
    Purge: lambda m: _pack(Function.PURGE, m.time, m.name),
    CheckDeadlock: lambda m: _pack(Function.CHECK_DEADLOCK, m.time, serial=m.serial),
}


def encode(message: Operation) -> bytes:
    """Return the wire form of a lock message."""
    return _ENCODERS[type(message)](message)


def _name(data: bytes, size: int) -> bytes:
    if size > NAME_MAX or _OP.size + size > len(data):
        raise AnomalyError(f"resource name of {size} bytes is truncated or longer than {NAME_MAX}")
    return data[_OP.size : _OP.size + size]


def decode_open(data: bytes) -> Open:
    op = _OP.unpack_from(data)
    return Open(op[_TIME], _name(data, op[_NAME_SIZE]), op[_SERIAL], bool(op[_DETAIL] & LckOpenFlag.CREATE))


def decode_close(data: bytes) -> Close:
    op = _OP.unpack_from(data)
    return Close(op[_TIME], _name(data, op[_NAME_SIZE]), op[_SERIAL])


def decode_request(data: bytes) -> LockRequest:
    _, _, time, serial, _, _, size = _OP.unpack_from(data)
    end = _OP.size + size
    if size > NAME_MAX or end + _DETAILS.size > len(data):
        raise AnomalyError(f"a request for a name of {size} bytes cannot have {len(data)} bytes")
    opened, client, thread, signal, pid, mode, flags, _ = _DETAILS.unpack_from(data, end)
    if mode not in _MODES:
        raise AnomalyError(f"unknown lock mode {mode}")
    name = data[_OP.size : end]
    return tuple.__new__(LockRequest, (time, name, serial, opened, client, thread, signal, pid, mode, flags))


def decode_unlock(data: bytes) -> Unlock:
    return tuple.__new__(Unlock, _OP.unpack_from(data)[_TIME:_DETAIL])


def decode_escalate(data: bytes) -> Escalate:
    op = _OP.unpack_from(data)
    return Escalate(op[_TIME], op[_SERIAL])


def decode_check_deadlock(data: bytes) -> CheckDeadlock:
    op = _OP.unpack_from(data)
    return CheckDeadlock(op[_TIME], op[_SERIAL])


def decode_force_release(data: bytes) -> ForceRelease:
    op = _OP.unpack_from(data)
    return ForceRelease(op[_TIME], _name(data, op[_NAME_SIZE]), op[_NODEID], op[_DETAIL])


def decode_purge(data: bytes) -> Purge:
    op = _OP.unpack_from(data)
    return Purge(op[_TIME], _name(data, op[_NAME_SIZE]))


def decode_expire_node(data: bytes) -> ExpireNode:
    op = _OP.unpack_from(data)
    return ExpireNode(op[_TIME], op[_SERIAL], op[_NODEID])


def decode_leave(data: bytes) -> Leave:
    return Leave(_OP.unpack_from(data)[_TIME])


def decode_set_claim(data: bytes) -> SetClaim:
    op = _OP.unpack_from(data)
    return SetClaim(op[_TIME], op[_SERIAL], Claim.decode(op[_DETAIL]), op[_NODEID])


def decode_holdings(data: bytes) -> Holdings:
    op, at, held = _OP.unpack_from(data), _OP.size, []
    while at + _HELD.size <= len(data):
        size, is_exclusive = _HELD.unpack_from(data, at)
        at += _HELD.size + size
        held.append((data[at - size : at], is_exclusive))
    if at != len(data):
        raise AnomalyError(f"a report of locks cannot have {len(data)} bytes")
    return Holdings(op[_TIME], op[_SERIAL], tuple(held))


def decode_horizon(data: bytes) -> Horizon:
    op = _OP.unpack_from(data)
    return Horizon(op[_TIME], op[_SERIAL])


def decode_renew_lease(data: bytes) -> RenewLease:
    op = _OP.unpack_from(data)
    return RenewLease(op[_TIME], op[_SERIAL])


def pack_entry(entry: Entry) -> bytes:
    """Return the wire form of one entry of a STATE message."""
    lock = entry.lock
    if lock is None:
        head = LckEntry(entry.opened.serial, 0, 0, entry.opened.nodeid, len(entry.name), _NO_DETAILS)
    else:
        opened, owner = lock.opened.serial, lock.owner
        details = LckDetails(
            opened, owner.client, owner.thread, lock.signal, lock.pid, lock.mode, lock.flags, lock.orphan
        )
        head = LckEntry(lock.key.serial, lock.since, lock.number, lock.key.nodeid, len(entry.name), details)
    return LCK_ENTRY.pack(head) + entry.name


def unpack_entries(packed: bytes) -> list[Entry]:
    """Return the entries of a STATE message. Raise AnomalyError if they are malformed."""
    try:
        return list(_entries(packed))
    except (BadMessageError, ShortBufferError) as error:
        raise AnomalyError(f"malformed lock state: {error}") from None


def _entries(data: bytes) -> Iterable[Entry]:
    at = 0
    while at < len(data):
        head = LCK_ENTRY.unpack(data, at)
        name = payload(data, at + LCK_ENTRY.size, head.name_size)
        at += LCK_ENTRY.size + len(name)
        if len(name) > NAME_MAX:
            raise BadMessageError(f"resource name of {len(name)} bytes is longer than {NAME_MAX}")
        key, details = Key(head.nodeid, head.serial), head.details
        if not details.mode:
            yield Entry(name, key)
            continue
        if details.mode not in _MODES:
            raise AnomalyError(f"unknown lock mode {details.mode}")
        opened, owner = Key(key.nodeid, details.opened), Owner(key.nodeid, details.client, details.thread)
        lock = Lock(key, opened, owner, details.pid, details.mode, details.flags, head.since, details.signal)
        lock.number, lock.orphan = head.number, bool(details.orphan)
        yield Entry(name, opened, lock)
