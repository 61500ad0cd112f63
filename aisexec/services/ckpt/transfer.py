"""Sending a checkpoint's content to nodes that lack it, while programs go on changing it.

A node that lacks it asks for the list of its sections, then for the data of some sections after the other.
The place of the question in the total order is the moment whose state is sent: who lacks the checkpoint keeps
the operations that follow until the answer is complete, and carries them out then.  An answer goes out in
parts of CKPT_PART_BYTES; when one has been delivered the sender rests as long as that took, then comes the
next.  So the token is never held up, and programs keep half of what the ring and the nodes can do at least.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from aisexec.services.base import Context
from aisexec.services.ckpt.heads import checked
from aisexec.services.ckpt.limits import CKPT_PART_BYTES
from aisexec.services.ckpt.messages import (
    CKPT_ANSWER,
    CKPT_FETCH,
    SERVICE,
    CheckpointId,
    CkptAnswer,
    CkptFetch,
    Function,
)
from aisexec.services.ckpt.state import Checkpoint, Section, Version
from aisexec.services.exchange import parts
from aisexec.services.messages import ExecHeader, exec_id
from aisexec.services.part_sender import PartSender
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.calls import BadMessageError, payload

Tag = tuple[int, int]
"""The node that asks, and the serial number of its question."""


def pack_fetch(
    function: Function, ident: CheckpointId, epoch: int, serial: int = 0, keys: Sequence[bytes] = ()
) -> bytes:
    """FETCH_INDEX, FETCH with the ids of sections, and COMPLETE."""
    sizes = struct.pack(f"<{len(keys)}H", *map(len, keys)) if keys else b""
    tail = (struct.pack("<I", len(keys)) + sizes + b"".join(keys)) if keys else b""
    header = ExecHeader(exec_id(SERVICE, function), CKPT_FETCH.size + len(tail))
    return CKPT_FETCH.pack(CkptFetch(header, ident.nodeid, epoch, ident.serial, serial)) + tail


def fetched_keys(message: bytes) -> list[bytes]:
    """The section ids in a FETCH; BadMessageError when counts do not fit."""
    at = CKPT_FETCH.size + 4
    (count,) = struct.unpack("<I", payload(message, CKPT_FETCH.size, 4))
    sizes = struct.unpack(f"<{count}H", payload(message, at, 2 * count))
    at += 2 * count
    keys = []
    for size in sizes:
        keys.append(payload(message, at, size))
        at += size
    return keys


class Entry(NamedTuple):
    """A section in the list, without its data."""

    key: bytes
    size: int
    expiration: int
    last_update: int
    revision: int


class Summary(NamedTuple):
    """Ends the list: what else is to be known at that moment."""

    next_section: int
    last_update: int
    version: Version


class Piece(NamedTuple):
    """Bytes of a section that was asked for: its place in the question, its whole size, where they belong."""

    ordinal: int
    total: int
    offset: int
    data: bytes


_ENTRY = struct.Struct("<QqqQH")
_SUMMARY = struct.Struct("<QqI")
_COUNT = struct.Struct("<IQ")
_PIECE = struct.Struct("<IQQI")


def read_entries(body: Buffer) -> Iterator[Entry]:
    """The sections in a part of the list; BadMessageError when it ends in the middle of one."""
    at = 0
    while at < len(body):
        size, expiration, last_update, revision, key_size = _ENTRY.unpack(payload(body, at, _ENTRY.size))
        key = payload(body, at + _ENTRY.size, key_size)
        yield Entry(key, size, expiration, last_update, revision)
        at += _ENTRY.size + key_size


def read_summary(body: Buffer) -> Summary:
    """Its last part; BadMessageError when the counts do not fit."""
    next_section, last_update, count = _SUMMARY.unpack(payload(body, 0, _SUMMARY.size))
    entries = payload(body, _SUMMARY.size, count * _COUNT.size)
    return Summary(next_section, last_update, checked(dict(_COUNT.iter_unpack(entries))))


def read_pieces(body: Buffer) -> Iterator[Piece]:
    """The pieces in a part of the data; BadMessageError when it ends in the middle of one."""
    at = 0
    while at < len(body):
        ordinal, total, offset, size = _PIECE.unpack(payload(body, at, _PIECE.size))
        yield Piece(ordinal, total, offset, payload(body, at + _PIECE.size, size))
        at += _PIECE.size + size


def index_bodies(checkpoint: Checkpoint) -> Iterator[bytes]:
    """The list of its sections as they are now, in parts; the last one is the summary."""
    version = checkpoint.version.items()
    summary = _SUMMARY.pack(checkpoint.next_section, checkpoint.last_update, len(version))
    checkpoint.told += 1
    sections = list(checkpoint.sections.items())
    return _index_bodies(checkpoint, sections, summary + b"".join(_COUNT.pack(*entry) for entry in version))


def _index_bodies(
    checkpoint: Checkpoint, sections: Sequence[tuple[bytes, Section]], summary: bytes
) -> Iterator[bytes]:
    entries = (
        _ENTRY.pack(one.size, one.expiration, one.last_update, one.revision, len(key)) + key
        for key, one in sections
    )
    try:
        yield from parts(entries, CKPT_PART_BYTES)
    finally:
        checkpoint.told -= 1
    yield summary


def data_bodies(checkpoint: Checkpoint, keys: Sequence[bytes]) -> Iterator[bytes]:
    """The data of those sections as it is now, in parts; the last one is empty."""
    snapshot: list[tuple[int, Buffer]] = []
    for ordinal, key in enumerate(keys):
        section = checkpoint.sections.get(key)
        if section is not None and section.data is not None:
            if isinstance(section.data, bytearray):
                # The next write to it will make a copy.
                section.data = memoryview(section.data).toreadonly()
            snapshot.append((ordinal, section.data))
    return _data_bodies(snapshot)


def _data_bodies(snapshot: Sequence[tuple[int, Buffer]]) -> Iterator[bytes]:
    parts: list[Buffer] = []
    room = CKPT_PART_BYTES
    for ordinal, data in snapshot:
        total, at = len(data), 0
        while at < total:
            some = memoryview(data)[at : at + room]
            parts += (_PIECE.pack(ordinal, total, at, len(some)), some)
            at += len(some)
            room -= len(some) + _PIECE.size
            if room <= 0:
                yield b"".join(parts)
                parts, room = [], CKPT_PART_BYTES
    if parts:
        yield b"".join(parts)
    yield b""


PENDING_ANSWERS_MAX: Final = 1024

LONGEST_REST: Final = 0.1
"""Seconds."""


class StateSender(PartSender):
    """Answers of this node on their way."""

    def __init__(self, context: Context) -> None:
        super().__init__(context, LONGEST_REST)

    def answer(self, function: Function, ident: CheckpointId, tag: Tag, bodies: Iterator[bytes]) -> None:
        """Begin an answer, behind those that are under way."""
        if self.unfinished >= PENDING_ANSWERS_MAX:
            raise BadMessageError(f"more than {PENDING_ANSWERS_MAX} questions at a time")
        self.tell(_messages(function, ident, tag, bodies))


def _messages(
    function: Function, ident: CheckpointId, tag: Tag, bodies: Iterator[bytes]
) -> Iterator[Sequence[bytes]]:
    body = next(bodies)
    while body is not None:
        following = next(bodies, None)
        header = ExecHeader(exec_id(SERVICE, function), CKPT_ANSWER.size + len(body))
        head = CkptAnswer(header, ident.nodeid, tag[0], ident.serial, tag[1], following is None)
        yield [CKPT_ANSWER.pack(head), body]
        if following is None:
            return
        body = following
