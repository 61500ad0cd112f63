"""What nodes tell each other about durable state, and what their disks say of views."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec.services.durable.succession import Electorate, Number, Standing, View
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec_ipc.layout import U32, U64, Buffer, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError

SERVICE: Final = 15


class Function(IntEnum):
    """Of executive messages."""

    STANDING = 0
    SAVED = 1
    LEAVE = 2


class Told(NamedTuple):
    """What a node says of itself when nodes meet, and when something of it has changed."""

    standing: Standing = Standing()
    electorate: Electorate = Electorate((), 0, 0)
    """As its configuration has it."""
    time: int = 0
    """Seconds since 1970."""
    quorate: bool = False
    wanted: bool = False
    """There is something durable, or there is to be."""
    forced: bool = False
    """An operator has said that nobody is to be waited for."""
    failing: bool = False
    """Its disk takes nothing."""
    eras: bool = False
    """It numbers views by eras (`succession.in_era`), as versions before 1.3.4 do not."""


ERAS: Final = 0
"""No node's id.  Among those that are off it stands for `Told.eras`: older versions pass over it there."""


class DurableTold(NamedTuple):
    """STANDING; the numbers of `pack_told` follow."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64


class DurableSaved(NamedTuple):
    """SAVED: the sender's disk says that there is this view, and has all changes up to `position`.

    whole: it has all other state, too.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64
    number_seq: U64
    number_time: U64
    position: U64
    whole: U32


DURABLE_TOLD = Layout(DurableTold, align=0)
DURABLE_SAVED = Layout(DurableSaved, align=0)

_SAVED_ID = exec_id(SERVICE, Function.SAVED)


def pack_saved(ring_seq: int, number: Number, position: int, whole: bool) -> bytes:
    """The message."""
    return DURABLE_SAVED.struct.pack(_SAVED_ID, DURABLE_SAVED.size, ring_seq, *number, position, whole)


def pack_told(ring_seq: int, told: Told) -> bytes:
    """The message."""
    standing = told.standing
    numbers = [
        told.time, told.quorate, told.wanted, told.forced, told.failing,
        standing.whole, standing.position, standing.unbroken,
        *_listed(sorted(standing.off | {ERAS} if told.eras else standing.off)),
        *_electorate(told.electorate),
        *(() if standing.view is None else view_numbers(standing.view)),
    ]  # fmt: skip
    body = _packed(numbers)
    header = ExecHeader(exec_id(SERVICE, Function.STANDING), DURABLE_TOLD.size + len(body))
    return DURABLE_TOLD.pack(DurableTold(header, ring_seq)) + body


def unpack_told(message: bytes) -> Told:
    """Inverse of pack_told; BadMessageError when it ends too early."""
    read = _Reader(memoryview(message)[DURABLE_TOLD.size :])
    time, quorate, wanted, forced, failing, whole, position, unbroken = read.some(8)
    off = frozenset(read.list())
    electorate = _read_electorate(read)
    view = _read_view(read) if read.more else None
    standing = Standing(view, bool(whole), position, bool(unbroken), off - {ERAS})
    flags = map(bool, (quorate, wanted, forced, failing, ERAS in off))
    return Told(standing, electorate, time, *flags)


def pack_record(view: View, position: int, *, whole: bool) -> bytes:
    """What a disk says of the newest view that the node was in."""
    return _packed([whole, position, *view_numbers(view)])


def unpack_record(record: Buffer) -> tuple[View, int, bool]:
    """Inverse of pack_record; BadMessageError when it ends too early."""
    read = _Reader(record)
    whole, position = read.some(2)
    return _read_view(read), position, bool(whole)


# Numbers, one after the other.


def _packed(numbers: Sequence[int]) -> bytes:
    return struct.pack(f"<{len(numbers)}Q", *numbers)


class _Reader:
    def __init__(self, body: Buffer) -> None:
        if len(body) % 8:
            raise BadMessageError(f"{len(body)} bytes of numbers that have 8 each")
        self._numbers: Sequence[int] = struct.unpack(f"<{len(body) // 8}Q", body)
        self._at = 0

    @property
    def more(self) -> bool:
        return self._at < len(self._numbers)

    def some(self, count: int) -> Sequence[int]:
        numbers = self._numbers[self._at : self._at + count]
        if len(numbers) < count:
            raise BadMessageError(f"{count} numbers announced, {len(numbers)} there")
        self._at += count
        return numbers

    def list(self) -> Sequence[int]:
        return self.some(self.some(1)[0])


def _listed(numbers: Sequence[int]) -> Iterator[int]:
    yield len(numbers)
    yield from numbers


def _electorate(one: Electorate) -> Iterator[int]:
    yield from (one.expected, one.needed, one.device, one.two_node)
    yield from _listed([number for pair in one.votes for number in pair])


def _read_electorate(read: _Reader) -> Electorate:
    expected, needed, device, two_node = read.some(4)
    flat = read.list()
    votes = tuple(zip(flat[::2], flat[1::2], strict=False))
    return Electorate(votes, expected, needed, device, bool(two_node))


def view_numbers(view: View) -> Iterator[int]:
    """All that it is made of."""
    yield from (*view.number, view.is_first)
    yield from _listed(sorted(view.members))
    yield from _listed(sorted(view.former))
    yield len(view.electorates)
    for one in view.electorates:
        yield from _electorate(one)


def _read_view(read: _Reader) -> View:
    ring_seq, time, is_first = read.some(3)
    members, former = frozenset(read.list()), frozenset(read.list())
    electorates = tuple(_read_electorate(read) for _ in range(min(read.some(1)[0], ELECTORATES_MAX)))
    return View(Number(ring_seq, time), members, former, electorates, bool(is_first))


ELECTORATES_MAX: Final = 64
"""Configurations that one view has to do with."""
