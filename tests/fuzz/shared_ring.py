"""The layout of libqb's ring files, and a hostile peer that writes arbitrary data into them."""

from __future__ import annotations

import os
import struct
from contextlib import suppress
from typing import Annotated, Final, NamedTuple

from aisexec_ipc.layout import I32, U32, Chars, Layout
from tests.fuzz.hostile import leaves


class RingHeader(NamedTuple):
    """The struct qb_ringbuffer_shared_s of libqb 2.0.6 on x86-64, with glibc's semaphore."""

    write_pt: U32
    read_pt: U32
    word_size: U32
    hdr_path: Annotated[bytes, Chars(4096)]
    data_path: Annotated[bytes, Chars(4096)]
    ref_count: I32
    sem_value: U32
    sem_waiters: U32
    sem_private: U32
    sem_rest: Annotated[bytes, Chars(20)]
    user_data: I32


RING_HEADER = Layout(RingHeader, align=0)
HEADER_LEAVES: Final = tuple(leaf for leaf in leaves(RING_HEADER) if leaf.code != "s")
MARKS: Final = (0xA1A1A1A1, 0xA110CED0, 0xD0D0D0D0, 5, 0x56737953)
"""The magic numbers: committed, allocated and dead chunk, the mirror mark, and the System V mark."""

assert RING_HEADER.size == 8244


class Scribbler:
    """Overwrites parts of a ring's two files.  Writes beyond the end of a truncated file are dropped."""

    def __init__(self, base: str, data_path: str | None = None) -> None:
        self._header = os.open(base + "-header", os.O_RDWR | os.O_CLOEXEC)
        self._data = os.open(data_path or base + "-data", os.O_RDWR | os.O_CLOEXEC)
        self.data_bytes = os.fstat(self._data).st_size

    def header_field(self, index: int, value: int) -> None:
        """Overwrite an integer field of the header."""
        leaf = HEADER_LEAVES[index % len(HEADER_LEAVES)]
        value &= (1 << 8 * leaf.size) - 1
        self._write(self._header, leaf.offset, value.to_bytes(leaf.size, "little"))

    def header_bytes(self, offset: int, data: bytes) -> None:
        """Overwrite arbitrary bytes of the header file."""
        self._write(self._header, offset % RING_HEADER.size, data)

    def data_bytes_at(self, offset: int, data: bytes) -> None:
        """Overwrite arbitrary bytes of the data file."""
        self._write(self._data, offset % max(1, self.data_bytes), data)

    def chunk(self, word: int, length: int, mark: int) -> None:
        """Overwrite the length and the magic number of a chunk."""
        at = word * 4 % max(4, self.data_bytes - 8)
        self._write(self._data, at, struct.pack("<II", length & 0xFFFFFFFF, MARKS[mark % len(MARKS)]))

    def read_point(self) -> int:
        """Return the read pointer in the header."""
        return int.from_bytes(os.pread(self._header, 4, 4).ljust(4, b"\0"), "little")

    def post(self, count: int) -> None:
        """Set the semaphore's value."""
        at = RING_HEADER.offset_of("sem_value")
        self._write(self._header, at, struct.pack("<I", count & 0xFFFFFFFF))

    def truncate(self, header: bool, size: int) -> None:
        """Truncate one of the files, without ever extending it."""
        fd = self._header if header else self._data
        with suppress(OSError):
            os.ftruncate(fd, min(size, os.fstat(fd).st_size))

    def close(self) -> None:
        os.close(self._header)
        os.close(self._data)

    @staticmethod
    def _write(fd: int, offset: int, data: bytes) -> None:
        with suppress(OSError):  # never extend the file
            room = max(0, os.fstat(fd).st_size - offset)
            os.pwrite(fd, data[:room], offset)
