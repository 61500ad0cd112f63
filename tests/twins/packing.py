"""The plain-Python twin of aisexec/totem/_packing.pyx, whose .pyi documents the interface."""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence

from aisexec.totem.packing import LENGTH_SIZE, PACKET_HEAD

Enqueue = Callable[[bytes, int], None]


class Packer:
    """A sender's staging buffer. `enqueue(packet, guarantee)` receives the finished packets."""

    def __init__(self, net_mtu: int, enqueue: Enqueue, *, stock: bool = False) -> None:
        """With `stock`, the tail of a fragmented message gets a packet of its own, as in corosync."""
        self._stock = stock
        self._packet_size = net_mtu - PACKET_HEAD.size
        self._enqueue = enqueue
        self._staged: list[bytes | memoryview] = []
        self._staged_size = 0
        self._lengths: list[int] = []
        self._pending_continuation = 0
        self._next_fragment = 1
        self._guarantee = 0

    @property
    def staged(self) -> bool:
        return bool(self._lengths)

    def add(self, parts: Sequence[bytes], guarantee: int) -> None:
        if guarantee != self._guarantee:
            self.flush()
            self._guarantee = guarantee
        parts = [part for part in parts if part]
        limit = self._packet_size - LENGTH_SIZE * (len(self._lengths) + 1)
        piece = 0
        for index, part in enumerate(parts):
            base, size = 0, len(part)
            while base < size or size == 0:
                if size - (0 if self._stock else base) + self._staged_size < limit - LENGTH_SIZE:
                    rest = memoryview(part)[base:] if base else part
                    self._stage(rest)
                    piece += len(rest)
                    self._next_fragment = 1
                    break
                taken = min(size - base, limit - self._staged_size)
                self._stage(memoryview(part)[base : base + taken])
                base += taken
                more = base < size or index < len(parts) - 1
                self._close(piece + taken, more)
                piece = 0
                limit = self._packet_size - LENGTH_SIZE
        if piece:
            self._lengths.append(piece)

    def cancel(self, message: bytes) -> bool:
        is_rest = len(self._lengths) == 1 and self._pending_continuation != 0
        staged = b"".join(self._staged)
        if not message or is_rest or self._lengths[-1:] != [len(message)] or not staged.endswith(message):
            return False
        self._lengths.pop()
        self._staged_size -= len(message)
        self._staged = [staged[: self._staged_size]]
        return True

    def flush(self) -> None:
        if self._lengths:
            continuation, self._pending_continuation = self._pending_continuation, 0
            self._emit(0, continuation)

    def _stage(self, data: bytes | memoryview) -> None:
        self._staged.append(data)
        self._staged_size += len(data)

    def _close(self, piece: int, more: bool) -> None:
        """Finish and enqueue a full packet."""
        self._lengths.append(piece)
        continuation = self._pending_continuation
        fragmented = 0
        if more:
            fragmented = self._next_fragment or 1
            self._next_fragment = (fragmented + 1) & 0xFF
        self._pending_continuation = fragmented
        self._emit(fragmented, continuation)

    def _emit(self, fragmented: int, continuation: int) -> None:
        count = len(self._lengths)
        head = PACKET_HEAD.struct.pack(0, 0, fragmented, continuation, count)
        lengths = struct.pack(f"<{count}H", *self._lengths)
        packet = b"".join((head, lengths, *self._staged))
        self._staged, self._staged_size, self._lengths = [], 0, []
        self._enqueue(packet, self._guarantee)
