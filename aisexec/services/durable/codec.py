"""Encodes the messages of the durable-state service, and the journal's view record."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from typing import Annotated, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.durable.messages import SERVICE, DiskProgress, Function, Status
from aisexec.services.durable.states import NO_ORIGIN, CompleteStates, Contents, Origin, StateVersion
from aisexec.services.durable.view_change import ReplicaStatus, View, ViewNumber, VoterSet
from aisexec_ipc.layout import U32, U64, Buffer, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.structure import NamedTuple

VERSION_MARKER: Final = 0
"""A node id that no node has. The format of a STATUS requires that it is listed as off."""

WAS_WRITABLE: Final = 2
"""The value of the field `wanted` for `Status.was_writable`, which implies it."""

DAMAGED: Final = 2
"""The value of the field `complete` for `ReplicaStatus.is_damaged`."""

VOTER_SETS_MAX: Final = 64
"""Maximum number of voter sets that are decoded for one view."""


class _StatusHeader(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64


class _Saved(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64
    view_seq: U64
    view_time: U64
    position: U64
    complete: U32


class _Reply(NamedTuple):
    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64
    view_seq: U64
    view_time: U64


DURABLE_REPLY = Layout(_Reply, align=0)
DURABLE_STATUS = Layout(_StatusHeader, align=0)
DURABLE_SAVED = Layout(_Saved, align=0)
LEAVE: Final = EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, Function.LEAVE), EXEC_HEADER.size))

# Shortcuts for SAVED, which every node sends for every commit.
_SAVED_ID = exec_id(SERVICE, Function.SAVED)
_unpack_saved = DURABLE_SAVED.struct.unpack_from
_new = tuple.__new__


def pack_saved(ring_seq: int, progress: DiskProgress) -> bytes:
    """Encode a SAVED message."""
    number, position, complete = progress
    return DURABLE_SAVED.struct.pack(_SAVED_ID, DURABLE_SAVED.size, ring_seq, *number, position, complete)


def unpack_saved(message: bytes) -> tuple[int, DiskProgress]:
    """Return the ring sequence number and the content of a SAVED message."""
    _, _, ring_seq, view_seq, view_time, position, complete = _unpack_saved(message)
    return ring_seq, _new(DiskProgress, (_new(ViewNumber, (view_seq, view_time)), position, complete != 0))


def pack_reply(function: Function, ring_seq: int, number: ViewNumber) -> bytes:
    """Encode a READY, RESIGN or COPIED message."""
    header = ExecHeader(exec_id(SERVICE, function), DURABLE_REPLY.size)
    return DURABLE_REPLY.pack(_Reply(header, ring_seq, *number))


def unpack_reply(message: bytes) -> tuple[int, ViewNumber]:
    """Return the ring sequence number and the view number of a READY, RESIGN or COPIED message."""
    reply = DURABLE_REPLY.unpack(message)
    return reply.ring_seq, ViewNumber(reply.view_seq, reply.view_time)


def pack_status(ring_seq: int, status: Status) -> bytes:
    """Encode a STATUS message: a header followed by 64-bit numbers."""
    replica = status.replica
    wanted = WAS_WRITABLE if status.was_writable else status.wanted
    complete = DAMAGED if replica.is_damaged else replica.complete
    numbers = [
        status.time, status.quorate, wanted, status.forced, status.failing,
        complete, replica.position, replica.kept_quorum,
        *_listed(sorted(replica.off | {VERSION_MARKER})),
        *_voter_numbers(status.voters),
        *(() if replica.view is None else _view_numbers(replica.view)),
    ]  # fmt: skip
    has_state = status.states != CompleteStates() or status.contents != Contents()
    has_origin = status.origin != NO_ORIGIN or status.is_empty
    if replica.view is not None and (has_state or has_origin):
        for state in status.states:
            numbers += [*state.view, state.position]
        numbers += status.contents
        if has_origin:
            numbers += [*status.origin, status.is_empty]
    body = _packed(numbers)
    header = ExecHeader(exec_id(SERVICE, Function.STATUS), DURABLE_STATUS.size + len(body))
    return DURABLE_STATUS.pack(_StatusHeader(header, ring_seq)) + body


def unpack_status(message: bytes) -> tuple[int, Status]:
    """Return the ring sequence number and the content of a STATUS message. Raises BadMessageError."""
    ring_seq = DURABLE_STATUS.unpack(message).ring_seq
    read = _Reader(memoryview(message)[DURABLE_STATUS.size :])
    time, quorate, wanted, forced, failing, complete, position, kept_quorum = read.some(8)
    off = frozenset(read.list()) - {VERSION_MARKER}
    voters = _read_voters(read)
    view = _read_view(read) if read.more else None
    replica = ReplicaStatus(view, complete == 1, position, bool(kept_quorum), off, complete == DAMAGED)
    flags = bool(quorate), bool(wanted), bool(forced), bool(failing), wanted == WAS_WRITABLE
    if not read.more:
        return ring_seq, Status(replica, voters, time, *flags)
    states = CompleteStates(_read_version(read), _read_version(read))
    contents = Contents(*read.some(3))
    origin = _read_origin(read)
    is_empty = read.more and bool(read.some(1)[0])
    return ring_seq, Status(replica, voters, time, *flags, states, contents, origin, is_empty)


def pack_record(view: View, position: int, *, complete: bool, origin: Origin = NO_ORIGIN) -> bytes:
    """Encode the journal's record of the newest view that this node was in."""
    return _packed([complete, position, *_view_numbers(view), *(() if origin == NO_ORIGIN else origin)])


def unpack_record(record: Buffer) -> tuple[View, int, bool]:
    """Return the view, position and completeness in a view record. Raises BadMessageError."""
    read = _Reader(record)
    complete, position = read.some(2)
    return _read_view(read), position, bool(complete)


def unpack_origin(record: Buffer) -> Origin:
    """Return the origin in a view record. Raises BadMessageError."""
    read = _Reader(record)
    read.some(2)
    _read_view(read)
    return _read_origin(read)


# Sequences of 64-bit numbers. A list is preceded by its length.


def _packed(numbers: Sequence[int]) -> bytes:
    return struct.pack(f"<{len(numbers)}Q", *numbers)


class _Reader:
    def __init__(self, body: Buffer) -> None:
        if len(body) % 8:
            raise BadMessageError(f"a body of {len(body)} bytes is not a sequence of 8-byte numbers")
        self._numbers: Sequence[int] = struct.unpack(f"<{len(body) // 8}Q", body)
        self._at = 0

    @property
    def more(self) -> bool:
        return self._at < len(self._numbers)

    def some(self, count: int) -> Sequence[int]:
        numbers = self._numbers[self._at : self._at + count]
        if len(numbers) < count:
            raise BadMessageError(f"{count} numbers announced, but only {len(numbers)} present")
        self._at += count
        return numbers

    def list(self) -> Sequence[int]:
        return self.some(self.some(1)[0])


def _listed(numbers: Sequence[int]) -> Iterator[int]:
    yield len(numbers)
    yield from numbers


def _read_version(read: _Reader) -> StateVersion:
    ring_seq, time, position = read.some(3)
    return StateVersion(ViewNumber(ring_seq, time), position)


def _read_origin(read: _Reader) -> Origin:
    if not read.more:
        return NO_ORIGIN
    backup, time, has_served = read.some(3)
    return Origin(backup, time, bool(has_served))


def _voter_numbers(voter_set: VoterSet) -> Iterator[int]:
    yield from (voter_set.expected, voter_set.needed, voter_set.device, voter_set.two_node)
    yield from _listed([number for pair in voter_set.votes for number in pair])


def _read_voters(read: _Reader) -> VoterSet:
    expected, needed, device, two_node = read.some(4)
    flat = read.list()
    votes = tuple(zip(flat[::2], flat[1::2], strict=False))
    return VoterSet(votes, expected, needed, device, bool(two_node))


def _view_numbers(view: View) -> Iterator[int]:
    yield from (*view.number, view.is_first)
    yield from _listed(sorted(view.members))
    yield from _listed(sorted(view.previous))
    yield len(view.voter_sets)
    for voter_set in view.voter_sets:
        yield from _voter_numbers(voter_set)


def _read_view(read: _Reader) -> View:
    ring_seq, time, is_first = read.some(3)
    members = frozenset(read.list())
    previous = frozenset(read.list())
    count = min(read.some(1)[0], VOTER_SETS_MAX)
    voter_sets = tuple(_read_voters(read) for _ in range(count))
    return View(ViewNumber(ring_seq, time), members, previous, voter_sets, bool(is_first))
