"""Operations on a checkpoint's content, as every node carries them out in the total order.

Each function gets the whole executive message (the program's request begins at AT) and says what came of
it; an error changes nothing.  What it decides on has to be the same on all nodes: the checkpoint and the
message, nothing else.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from types import MappingProxyType
from typing import Final

from aisexec.services.ckpt.limits import CKPT_SECTION_BYTES_MAX
from aisexec.services.ckpt.messages import CKPT_OP, Function
from aisexec.services.ckpt.state import Checkpoint, Section, next_revision
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.ckpt import (
    CKPT_OVERWRITE_REQUEST,
    CKPT_SECTION_CREATE_REQUEST,
    CKPT_SECTION_REQUEST,
    CKPT_VECTORS_REQUEST,
    ONE_VECTOR,
    SECTION_ID_MAX,
    CkptRequest,
    CkptVector,
    unpack_vectors,
)

AT: Final = CKPT_OP.size
"""Where the request begins."""

COPIED_MAX: Final = 2048
"""Data up to so many bytes is copied out of the message, longer data kept together with it."""

Result = tuple[CsError, int | bytes]
"""The error, and what else the response says: an index, or a section id."""

Operation = Callable[[Checkpoint, bytes, int, int, int], Result]
"""Checkpoint, message, node, serial number, and time of the operation."""

DONE: Final[Result] = (CsError.OK, 0)
NOT_EXIST: Final[Result] = (CsError.NOT_EXIST, 0)

_overwrite_head = CKPT_OVERWRITE_REQUEST.struct.unpack_from
_one_vector = ONE_VECTOR.unpack_from
_ONE_END = AT + ONE_VECTOR.size


def _kept(message: bytes, start: int, size: int) -> Buffer:
    if start + size > len(message):
        raise BadMessageError(f"{size} bytes of data at {start} in a message of {len(message)}")
    if size <= COPIED_MAX:
        return message[start : start + size]
    return memoryview(message)[start : start + size]


def _room(checkpoint: Checkpoint, old: int, new: int, growth: int = 0) -> CsError:
    """May a section of `old` bytes have `new`, while the same request adds `growth` to others?"""
    attributes = checkpoint.attributes
    if new > attributes.max_section_size:
        return CsError.INVALID_PARAM
    if new > old:
        if new > CKPT_SECTION_BYTES_MAX:
            return CsError.NO_RESOURCES
        if checkpoint.used + growth + new - old > attributes.checkpoint_size:
            return CsError.NO_SPACE
    return CsError.OK


def _replace(checkpoint: Checkpoint, section: Section, data: Buffer, revision: int, time: int) -> None:
    size = len(data)
    checkpoint.used += size - section.size
    section.data = data
    section.size = size
    section.log = None
    section.revision = revision
    section.last_update = time


def overwrite(checkpoint: Checkpoint, message: bytes, nodeid: int, serial: int, time: int) -> Result:
    """A section gets other data."""
    _, _, total, _, id_size, data_size = _overwrite_head(message, AT)
    start = AT + CKPT_OVERWRITE_REQUEST.size + id_size
    key = message[start - id_size : start]
    section = checkpoint.sections.get(key)
    if section is None:
        return NOT_EXIST
    if error := _refusal(_room(checkpoint, section.size, max(total, data_size))):
        return error
    data = _kept(message, start, data_size)
    if checkpoint.told:
        section = checkpoint.replaced(key)
    _replace(checkpoint, section, data, next_revision(0, nodeid, serial), time)
    checkpoint.changed(nodeid, serial, time)
    return DONE


def _refusal(error: CsError, detail: int = 0) -> Result | None:
    return None if error is CsError.OK else (error, detail)


def write(checkpoint: Checkpoint, message: bytes, nodeid: int, serial: int, time: int) -> Result:
    """Parts of sections get other data, all of them or none."""
    if len(message) >= _ONE_END:
        _, _, _, count, offset, data_size, total, id_size = _one_vector(message, AT)
        if count == 1:
            key = message[_ONE_END : _ONE_END + id_size]
            section = checkpoint.sections.get(key)
            if section is None:
                return NOT_EXIST
            end = offset + max(total, data_size)
            if end > section.size and (error := _refusal(_room(checkpoint, section.size, end))):
                return error
            data = _kept(message, _ONE_END + id_size, data_size)
            if checkpoint.told:
                section = checkpoint.replaced(key)
            _write_one(checkpoint, section, offset, data, (nodeid, serial, time))
            checkpoint.changed(nodeid, serial, time)
            return DONE
    count = CKPT_VECTORS_REQUEST.unpack(message, AT).vector_count
    vectors, at = unpack_vectors(message, AT + CKPT_VECTORS_REQUEST.size, count)
    if sum(vector.data_size for vector, _ in vectors) > len(message) - at:
        raise BadMessageError(f"write of {len(message)} bytes announces more data than that")
    if error := _unwritable(checkpoint, vectors):
        return error
    for vector, key in vectors:
        # A view would keep the other vectors' data in memory with it.
        data = bytes(_kept(message, at, vector.data_size))
        section = checkpoint.replaced(key) if checkpoint.told else checkpoint.sections[key]
        _write_one(checkpoint, section, vector.data_offset, data, (nodeid, serial, time))
        at += vector.data_size
    checkpoint.changed(nodeid, serial, time)
    return DONE


def _unwritable(checkpoint: Checkpoint, vectors: list[tuple[CkptVector, bytes]]) -> Result | None:
    """The first vector that is in the way, with its index."""
    sizes: dict[bytes, int] = {}
    growth = 0
    for index, (vector, key) in enumerate(vectors):
        section = checkpoint.sections.get(key)
        if section is None:
            return CsError.NOT_EXIST, index
        old = sizes.get(key, section.size)
        new = max(old, vector.data_offset + max(vector.total_size, vector.data_size))
        if error := _refusal(_room(checkpoint, old, new, growth), index):
            return error
        sizes[key] = new
        growth += new - old
    return None


def _write_one(
    checkpoint: Checkpoint, section: Section, offset: int, data: Buffer, by: tuple[int, int, int]
) -> None:
    nodeid, serial, time = by
    size = len(data)
    if offset == 0 and size >= section.size:
        _replace(checkpoint, section, data, next_revision(0, nodeid, serial), time)
        return
    if section.data is not None:
        section.data = patched(section.data, offset, data)
    elif section.log is not None:
        section.log.append((offset, data))
    if offset + size > section.size:
        checkpoint.used += offset + size - section.size
        section.size = offset + size
    section.revision = next_revision(section.revision, nodeid, serial)
    section.last_update = time


def patched(old: Buffer, offset: int, data: Buffer) -> bytearray:
    """The section's data with other bytes at `offset`; a gap is filled with zeros."""
    new = old if isinstance(old, bytearray) else bytearray(old)
    if offset > len(new):
        new.extend(bytes(offset - len(new)))
    new[offset : offset + len(data)] = data
    return new


def section_create(checkpoint: Checkpoint, message: bytes, nodeid: int, serial: int, time: int) -> Result:
    """A new section; without an id it gets the first free number from a counter on, in decimal."""
    head = CKPT_SECTION_CREATE_REQUEST.unpack(message, AT)
    start = AT + CKPT_SECTION_CREATE_REQUEST.size
    key = payload(message, start, head.section_id_size)
    data = _kept(message, start + head.section_id_size, head.data_size)
    attributes, sections = checkpoint.attributes, checkpoint.sections
    if attributes.max_sections == 1 or key in sections:
        return CsError.EXIST, 0
    number = checkpoint.next_section
    while not key or key in sections:
        key = b"%d" % number
        number += 1
    if len(key) > attributes.max_section_id_size:
        return CsError.INVALID_PARAM, 0
    if len(key) > SECTION_ID_MAX:
        return CsError.NO_RESOURCES, 0
    if len(sections) >= attributes.max_sections:
        return CsError.NO_SPACE, 0
    if error := _refusal(_room(checkpoint, 0, max(head.total_size, head.data_size))):
        return error
    checkpoint.next_section = number
    section = Section(b"", 0, head.expiration_time)
    _replace(checkpoint, section, data, next_revision(0, nodeid, serial), time)
    sections[key] = section
    checkpoint.changed(nodeid, serial, time)
    return CsError.OK, key


def section_delete(checkpoint: Checkpoint, message: bytes, nodeid: int, serial: int, time: int) -> Result:
    """The default section stays."""
    head = CKPT_SECTION_REQUEST.unpack(message, AT)
    key = payload(message, AT + CKPT_SECTION_REQUEST.size, head.section_id_size)
    if checkpoint.attributes.max_sections == 1:
        return CsError.INVALID_PARAM, 0
    section = checkpoint.sections.pop(key, None)
    if section is None:
        return NOT_EXIST
    checkpoint.used -= section.size
    checkpoint.changed(nodeid, serial, time)
    return DONE


def expiration_time_set(
    checkpoint: Checkpoint, message: bytes, nodeid: int, serial: int, time: int
) -> Result:
    """The default section never expires."""
    head = CKPT_SECTION_REQUEST.unpack(message, AT)
    key = payload(message, AT + CKPT_SECTION_REQUEST.size, head.section_id_size)
    if checkpoint.attributes.max_sections == 1:
        return CsError.INVALID_PARAM, 0
    if key not in checkpoint.sections:
        return NOT_EXIST
    section = checkpoint.replaced(key) if checkpoint.told else checkpoint.sections[key]
    section.expiration = head.expiration_time
    checkpoint.changed(nodeid, serial, time)
    return DONE


def synchronize(checkpoint: Checkpoint, message: bytes, nodeid: int, serial: int, time: int) -> Result:
    """That it is delivered is all: everything before it has been, too."""
    return DONE


_ENTRY = struct.Struct("<qI")


def pack_expired(expired: Iterable[tuple[int, bytes]]) -> bytes:
    """What follows the head of EXPIRE_SECTIONS: expiration times and ids."""
    return b"".join(_ENTRY.pack(expiration, len(key)) + key for expiration, key in expired)


def expired(message: bytes) -> Iterator[tuple[int, bytes]]:
    at = AT
    while at < len(message):
        expiration, size = _ENTRY.unpack(payload(message, at, _ENTRY.size))
        yield expiration, payload(message, at + _ENTRY.size, size)
        at += _ENTRY.size + size


def expire_sections(checkpoint: Checkpoint, message: bytes, nodeid: int, serial: int, time: int) -> Result:
    """Delete those that still have the expiration time that has passed."""
    for expiration, key in list(expired(message)):
        section = checkpoint.sections.get(key)
        if section is not None and section.expiration == expiration:
            del checkpoint.sections[key]
            checkpoint.used -= section.size
    checkpoint.version[nodeid] = serial
    return DONE


_expiration_time = struct.Struct("<q").unpack_from
_EXPIRATION_AT = AT + CKPT_SECTION_REQUEST.offset_of("expiration_time")
assert CKPT_SECTION_REQUEST.offset_of("expiration_time") == CKPT_SECTION_CREATE_REQUEST.offset_of(
    "expiration_time"
)


def new_expiration(message: bytes, detail: int | bytes) -> tuple[bytes, int]:
    """Which section has got which expiration time by SECTION_CREATE, or EXPIRATION_TIME_SET.

    detail: what came of the operation.
    """
    key = detail if isinstance(detail, bytes) else message[AT + CKPT_SECTION_REQUEST.size :]
    return key, _expiration_time(message, _EXPIRATION_AT)[0]


OPERATIONS: MappingProxyType[int, Operation] = MappingProxyType(
    {
        CkptRequest.OVERWRITE: overwrite,
        CkptRequest.WRITE: write,
        CkptRequest.SECTION_CREATE: section_create,
        CkptRequest.SECTION_DELETE: section_delete,
        CkptRequest.EXPIRATION_TIME_SET: expiration_time_set,
        CkptRequest.SYNCHRONIZE: synchronize,
        CkptRequest.SYNCHRONIZE_ASYNC: synchronize,
        Function.EXPIRE_SECTIONS: expire_sections,
    }
)
