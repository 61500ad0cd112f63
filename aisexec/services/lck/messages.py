"""What lock services of different nodes say to each other (service 21; corosync drops it unread)."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec.services.base import AnomalyError
from aisexec.services.lck.table import Lock, Owner
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.serials import Key
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.lck import LckMode
from aisexec_ipc.layouts.sa import NAME_MAX

SERVICE: Final = 21


class Function(IntEnum):
    """Of executive messages."""

    OPEN = 0
    CLOSE = 1
    REQUEST = 2
    UNLOCK = 3
    HURRY = 4
    FREE = 5
    ABANDON = 6
    """The locks of a node that is gone are over."""
    LEAVE = 7
    GO = 8
    """From here on locks are granted, or none."""
    RENEW = 9
    """The sender is still there."""
    PURGE = 10
    JUDGE = 11
    """A request that waits for itself has waited long enough."""
    STATE = 12


class LckOp(NamedTuple):
    """All but STATE, for which see aisexec.services.exchange; a resource's name follows.

    time: nanoseconds since 1970 by the sender's clock.  serial: of the lock, or of the resource's being open.
    detail: OPEN: may it be created; FREE: the process; GO: are locks granted.  nodeid: FREE, ABANDON: whose;
    GO: see NewestQuorum.ahead.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    time: I64
    serial: U64
    detail: U32
    nodeid: U32
    name_size: U16


class LckWanted(NamedTuple):
    """Ends a REQUEST, behind the name."""

    opened: U64
    client: U64
    thread: U64
    signal: U64
    pid: U32
    mode: U8
    flags: U8
    orphan: U8


class LckEntry(NamedTuple):
    """A resource that is open, or with `wanted.mode` a lock; the name follows."""

    serial: U64
    since: I64
    number: U64
    nodeid: U32
    name_size: U16
    wanted: Annotated[LckWanted, Nested(Layout(LckWanted, align=0))]


LCK_OP = Layout(LckOp, align=0)
LCK_WANTED = Layout(LckWanted, align=0)
LCK_ENTRY = Layout(LckEntry, align=0)

_NOTHING_WANTED = LckWanted(0, 0, 0, 0, 0, 0, 0, 0)


def pack_op(
    function: Function,
    time: int,
    *,
    name: bytes = b"",
    serial: int = 0,
    detail: int = 0,
    nodeid: int = 0,
    wanted: bytes = b"",
) -> bytes:
    """Everything but STATE."""
    size = LCK_OP.size + len(name) + len(wanted)
    header = ExecHeader(exec_id(SERVICE, function), size)
    return LCK_OP.pack(LckOp(header, time, serial, detail, nodeid, len(name))) + name + wanted


def name_in(message: bytes, op: LckOp) -> bytes:
    """The resource's; AnomalyError when it cannot be one."""
    if op.name_size > NAME_MAX or LCK_OP.size + op.name_size > len(message):
        raise AnomalyError(f"resource's name of {op.name_size} bytes")
    return message[LCK_OP.size : LCK_OP.size + op.name_size]


def lock_in(message: bytes, op: LckOp, nodeid: int) -> Lock:
    """What a REQUEST of that node asks for."""
    wanted = LCK_WANTED.unpack(message, LCK_OP.size + op.name_size)
    return _lock(Key(nodeid, op.serial), wanted, op.time)


def _lock(key: Key, wanted: LckWanted, since: int) -> Lock:
    if wanted.mode not in tuple(LckMode):
        raise AnomalyError(f"lock of mode {wanted.mode}")
    owner = Owner(key.nodeid, wanted.client, wanted.thread)
    opened = Key(key.nodeid, wanted.opened)
    return Lock(key, opened, owner, wanted.pid, wanted.mode, wanted.flags, since, wanted.signal)


class Entry(NamedTuple):
    """One thing that a node knows: that a resource is open, or a lock."""

    name: bytes
    opened: Key
    lock: Lock | None = None


def pack_entry(entry: Entry) -> bytes:
    """For STATE."""
    lock = entry.lock
    if lock is None:
        head = LckEntry(entry.opened.serial, 0, 0, entry.opened.nodeid, len(entry.name), _NOTHING_WANTED)
    else:
        opened, owner = lock.opened.serial, lock.owner
        wanted = LckWanted(
            opened, owner.client, owner.thread, lock.signal, lock.pid, lock.mode, lock.flags, lock.orphan
        )
        head = LckEntry(lock.key.serial, lock.since, lock.number, lock.key.nodeid, len(entry.name), wanted)
    return LCK_ENTRY.pack(head) + entry.name


def unpack_entries(packed: bytes) -> list[Entry]:
    """Of a STATE; AnomalyError when it contradicts itself."""
    try:
        return list(_entries(packed))
    except (BadMessageError, ShortBufferError) as error:
        raise AnomalyError(f"locks: {error}") from None


def _entries(message: bytes) -> Iterable[Entry]:
    at = 0
    while at < len(message):
        head = LCK_ENTRY.unpack(message, at)
        name = payload(message, at + LCK_ENTRY.size, head.name_size)
        at += LCK_ENTRY.size + len(name)
        if len(name) > NAME_MAX:
            raise BadMessageError(f"resource's name of {len(name)} bytes")
        key = Key(head.nodeid, head.serial)
        if not head.wanted.mode:
            yield Entry(name, key)
            continue
        lock = _lock(key, head.wanted, head.since)
        lock.number, lock.orphan = head.number, bool(head.wanted.orphan)
        yield Entry(name, lock.opened, lock)
