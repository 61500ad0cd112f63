"""The plain-Python twin of Incoming in aisexec/net/knet/_incoming.pyx, whose .pyi documents the interface."""

from __future__ import annotations

from typing import Final

from aisexec.net.knet.limits import FRAME_BYTES_MAX, JOINS_MAX, WINDOW
from aisexec.net.knet.wire import SEQ_MAX

_HALF: Final = SEQ_MAX // 2


class _Pieces:
    """The fragments of one frame that have arrived so far."""

    __slots__ = ("cycle", "missing", "parts", "size")

    def __init__(self, cycle: int, count: int) -> None:
        self.cycle = cycle
        self.parts: list[bytes | None] = [None] * count
        self.missing = count
        self.size = 0


class Incoming:
    """Drops duplicate frames and reassembles fragments in any order."""

    def __init__(self) -> None:
        self._newest: int | None = None
        """The newest frame's sequence number, extended so that it does not wrap."""
        self._closed = bytearray(WINDOW)
        """For each position in the window, whether the frame was delivered or abandoned."""
        self._joining: dict[int, _Pieces] = {}
        """The frames in reassembly by position, least recently updated first."""
        self.heard = False
        self._followed: int | None = None
        self._begins = False

    def reset(self) -> None:
        self._newest = None
        self._joining.clear()

    def begin(self) -> None:
        self._begins = True

    def follow(self, seq: int) -> None:
        if seq == self._followed:
            return
        if not self.heard:
            self._start_at(seq)
        self._followed = seq
        self.heard = False

    def take(self, seq: int, pieces: int, piece: int, payload: bytes, cycle: int = 0) -> bytes | None:
        self.heard = True
        place = self._place(seq)
        if self._closed[place % WINDOW]:
            return None
        if pieces == 1:
            self._closed[place % WINDOW] = 1
            return payload
        return self._join(place, cycle, pieces, piece, payload)

    def _place(self, seq: int) -> int:
        newest = self._newest
        if newest is None:
            return self._start_at(seq)
        ahead = (seq - 1 - newest) % SEQ_MAX
        if ahead > _HALF:
            ahead -= SEQ_MAX
        if abs(ahead) >= WINDOW or (self._begins and not 0 < ahead <= JOINS_MAX):
            return self._start_at(seq)
        self._begins = False
        place = newest + ahead
        if ahead > 0:
            for passed in range(newest + 1, place + 1):
                self._closed[passed % WINDOW] = 0
            self._newest = place
            self._drop_before(place - WINDOW + 1)
        return place

    def _start_at(self, seq: int) -> int:
        # Start one cycle ahead, so that the positions of earlier frames are not negative.
        self._newest = place = SEQ_MAX + seq - 1
        self._begins = False
        self._followed = None
        self._closed = bytearray(WINDOW)
        self._joining.clear()
        return place

    def _drop_before(self, oldest: int) -> None:
        if self._joining and min(self._joining) < oldest:
            self._joining = {place: each for place, each in self._joining.items() if place >= oldest}

    def _join(self, place: int, cycle: int, pieces: int, piece: int, payload: bytes) -> bytes | None:
        joining = self._joining
        found = joining.pop(place, None)
        if found is None or found.cycle != cycle or len(found.parts) != pieces:
            found = _Pieces(cycle, pieces)
            if len(joining) >= JOINS_MAX:
                stalest = next(iter(joining))
                del joining[stalest]
                self._closed[stalest % WINDOW] = 1
        joining[place] = found
        if found.parts[piece - 1] is not None or found.size + len(payload) > FRAME_BYTES_MAX:
            return None
        found.parts[piece - 1] = payload
        found.size += len(payload)
        found.missing -= 1
        if found.missing:
            return None
        del joining[place]
        self._closed[place % WINDOW] = 1
        return b"".join(part for part in found.parts if part is not None)
