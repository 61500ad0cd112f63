"""Splits checkpoint reads and writes of any length into requests that fit the daemon's limits."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import (
    CKPT_READ_RESPONSE,
    CKPT_READ_RESULT,
    CKPT_VECTOR,
    CKPT_VECTORS_REQUEST,
    DATA_MAX,
    HEADS_MAX,
    SECTION_ID_MAX,
    CkptRequest,
    Vector,
    pack_vectors,
)
from aisexec_ipc.limits import WRITE_PARTS_MAX
from aisexec_ipc.split_message import SplitMessage
from libais._common.buffers import as_bytes
from libais._common.sa_types import encode
from libais.ckpt._types import ReadParts, WriteParts
from libais.errors import InvalidParamError, LibraryError, NotExistError

UNLIMITED = 2**64 - 1

PAYLOAD_SIZE_OFFSETS: dict[int, int] = dict.fromkeys(
    (CkptRequest.READ, CkptRequest.READ_PINNED),
    CKPT_READ_RESPONSE.size + CKPT_READ_RESULT.offset_of("read_size"),
)
"""The size of the first part is that of the whole payload if a request reads one section."""

_READ = int(CkptRequest.READ)
_READ_ONE = struct.Struct("<" + CKPT_VECTORS_REQUEST.format + CKPT_VECTOR.format)
_ONE_RESULT = struct.Struct("<" + CKPT_READ_RESPONSE.format + CKPT_READ_RESULT.format)


@dataclass(frozen=True, slots=True)
class Batch:
    """The I/O vectors of one request.  `first` is the index of the first one in the caller's list."""

    first: int
    vectors: list[Vector]


def section_id(name: str | bytes, what: str) -> bytes:
    """Encode a section id.  Raises NotExistError if it is too long for any section to have it."""
    encoded = encode(name)
    if len(encoded) > SECTION_ID_MAX:
        raise NotExistError(f"{what}: a section id of {len(encoded)} bytes, limit {SECTION_ID_MAX}")
    return encoded


def write_batches(parts: WriteParts, what: str) -> Iterator[Batch]:
    """Pack writes into as few ordinary requests as possible.

    A write is split only if it does not fit into a request by itself.
    """
    batch = Batch(0, [])
    heads = data = 0
    for index, (name, offset, buffer) in enumerate(parts):
        content = as_bytes(buffer, what)
        key = section_id(name, what)
        head = CKPT_VECTOR.size + len(key)
        if batch.vectors and (heads + head > HEADS_MAX or data + len(content) > DATA_MAX):
            yield batch
            batch = Batch(index, [])
            heads = data = 0
        if len(content) > DATA_MAX:
            for start in range(0, len(content), DATA_MAX):
                yield Batch(index, [_piece(key, offset, content, start)])
            batch = Batch(index + 1, [])
            continue
        batch.vectors.append(_piece(key, offset, content, 0))
        heads += head
        data += len(content)
    if batch.vectors:
        yield batch


def pack_write(checkpoint: int, batch: Batch) -> list[Buffer]:
    """Encode an ordinary WRITE request."""
    return within_ring_limit(pack_vectors(CkptRequest.WRITE, checkpoint, batch.vectors))


def within_ring_limit(parts: list[Buffer]) -> list[Buffer]:
    """Return the buffers of a request.  Join them if they are more than a ring takes in one write."""
    return parts if len(parts) <= WRITE_PARTS_MAX else [b"".join(parts)]


def whole_vectors(parts: WriteParts, what: str) -> list[Vector]:
    """Return one vector for each write, however long it is."""
    vectors = []
    for name, offset, buffer in parts:
        content = as_bytes(buffer, what)
        vectors.append(Vector(section_id(name, what), offset, len(content), len(content), content))
    return vectors


def _piece(key: bytes, offset: int, content: memoryview, start: int) -> Vector:
    data = content[start : start + DATA_MAX]
    return Vector(key, offset + start, len(data), len(content) - start, data)


def pack_section_read(checkpoint: int, key: bytes) -> bytes:
    """Encode the first request of a `Reading` of one whole section."""
    size = _READ_ONE.size + len(key)
    return _READ_ONE.pack(_READ, size, checkpoint, 1, 0, UNLIMITED, UNLIMITED, len(key)) + key


def whole_section(response: bytes) -> bytes | None:
    """Return the data in the response to `pack_section_read`, or None unless it is the whole section."""
    if len(response) < _ONE_RESULT.size:
        return None
    data = response[_ONE_RESULT.size :]
    if isinstance(response, SplitMessage):
        data += response.payload
    vector_count, read_size, section_size = _ONE_RESULT.unpack_from(response)[-3:]
    return data if vector_count == 1 and read_size == section_size == len(data) else None


class Reading:
    """The progress of a read that may take several requests."""

    def __init__(self, parts: ReadParts, what: str) -> None:
        self._what = what
        self._wanted = [(section_id(name, what), offset, size) for name, offset, size in parts]
        if any(offset < 0 or (size is not None and size < 0) for _, offset, size in self._wanted):
            raise InvalidParamError(f"{what}: negative offset or size")
        self._pieces: list[list[bytes]] = [[] for _ in parts]
        self._at = 0
        """The index of the first incomplete part."""
        self._done = 0
        """The number of bytes already received of that part."""

    @property
    def is_complete(self) -> bool:
        return self._at == len(self._wanted)

    def next_batch(self) -> Batch | None:
        """Return the vectors of the next request, or None if the read is complete."""
        batch = Batch(self._at, [])
        heads, done = 0, self._done
        for key, offset, size in self._wanted[self._at :]:
            heads += CKPT_VECTOR.size + len(key)
            if batch.vectors and heads > HEADS_MAX:
                break
            left = (UNLIMITED if size is None else size) - done
            batch.vectors.append(Vector(key, offset + done, left, left))
            done = 0
        return batch if batch.vectors else None

    def take(self, batch: Batch, response: bytes) -> None:
        """Store the data in the response to `batch`.  Raises LibraryError if the response is malformed."""
        head = CKPT_READ_RESPONSE.unpack(response)
        at = CKPT_READ_RESPONSE.size + len(batch.vectors) * CKPT_READ_RESULT.size
        if head.vector_count != len(batch.vectors) or at > len(response):
            raise LibraryError(f"{self._what}: the daemon's response does not match the requested sections")
        data = response
        if isinstance(response, SplitMessage):
            # With one section, neither this sum nor the slice below makes a copy.
            data = response[at:] + response.payload
            at = 0
        before = (self._at, self._done)
        for index, vector in enumerate(batch.vectors):
            result = CKPT_READ_RESULT.unpack(
                response, CKPT_READ_RESPONSE.size + index * CKPT_READ_RESULT.size
            )
            self._pieces[self._at].append(data[at : at + result.read_size])
            at += result.read_size
            there = max(0, result.section_size - vector.data_offset)
            if result.read_size < min(vector.data_size, there):
                self._done += result.read_size
                break
            self.end_part()
        if before == (self._at, self._done) or at > len(data):
            raise LibraryError(f"{self._what}: the daemon's response is too short")

    def finish(self, ask: Callable[[list[Vector]], bytes]) -> list[bytes]:
        """Read the rest and return the data of each part.  `ask` sends a request and returns its response."""
        while batch := self.next_batch():
            try:
                response = ask(batch.vectors)
            except InvalidParamError:
                # A section that is not pinned may have shrunk since the previous request.
                if not self.end_part():
                    raise
            else:
                self.take(batch, response)
        return self.results()

    def end_part(self) -> bool:
        """Mark the current part as complete, and return whether any of its data had been received."""
        begun = self._done > 0
        self._at += 1
        self._done = 0
        return begun

    def results(self) -> list[bytes]:
        """Return the data of each part."""
        return [pieces[0] if len(pieces) == 1 else b"".join(pieces) for pieces in self._pieces]
