"""Makes the fragments of a frame's retransmissions add up (docs/protocol/knet.md, 3.1)."""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from aisexec.net.knet.limits import KEPT_AGE_MAX, KEPT_BYTES_MAX, REPEATS_FIRST, REPEATS_MAX
from aisexec.net.knet.wire import SEQ_MAX
from aisexec.totem.wire import MCAST, FrameType

if TYPE_CHECKING:
    from aisexec.net.knet._outgoing import Batch

_MCAST_KEY: Final = struct.Struct("<3xB9xII4x12s")
"""The type, the originator, the sequence number and the ring id of an mcast frame."""
assert [MCAST.offset_of(name) for name in ("system_from", "seq", "ring_id")] == [13, 17, 25]

_MCAST: Final = int(FrameType.MCAST)
_KEY_SIZE: Final = _MCAST_KEY.size
_read_key: Final = _MCAST_KEY.unpack_from

GOLDEN_RATIO: Final = 0.618034
"""Steps of this share of a frame spread the starting points evenly, for any number of steps."""


class RetransmissionDetector:
    """Tells Totem's retransmissions from its new frames. A wrong answer only costs time."""

    __slots__ = ("_nodeid", "_ring", "_seq")

    def __init__(self, nodeid: int) -> None:
        self._nodeid = nodeid
        self._ring = b""
        self._seq = 0
        """Totem's sequence number of the newest frame that this node has originated on `_ring`."""

    def find(self, frames: list[bytes]) -> list[bytes]:
        """Return the retransmissions among the frames. Every broadcast must pass here once."""
        found = []
        for frame in frames:
            if len(frame) < _KEY_SIZE:
                continue
            kind, originator, seq, ring = _read_key(frame)
            if kind != _MCAST:
                continue
            if originator == self._nodeid and (ring != self._ring or (self._seq - seq) & 0x80000000):
                self._ring, self._seq = ring, seq
            else:
                found.append(frame)
        return found


@dataclass(slots=True)
class _Kept:
    """The datagrams of one frame."""

    batches: list[Batch]
    seq: int
    """The sender's knet sequence number just before the datagrams were built."""
    size: int
    """The bytes of the frame and its datagrams."""
    sent: int
    """How often the frame has been retransmitted, under any sequence number."""
    renumber_at: int
    """The value of `sent` at which the frame gets a new sequence number.

    A receiver always ignores a number once it has evicted the fragments, or has completed the frame at a
    moment when Totem could not use it.
    """


class KeptDatagrams:
    """The datagrams of recently retransmitted long frames.

    The owner calls clear() when the key changes, and at least once in each cycle of the sequence numbers.
    Otherwise a receiver could join the fragments of two frames that have the same number.
    """

    def __init__(self, build: Callable[[bytes, int], list[Batch]]) -> None:
        """`build` numbers, fragments and seals a frame, given the payload size of a datagram."""
        self._build = build
        self._frames: dict[bytes, _Kept] = {}
        """The least recently sent frame comes first."""
        self._payload = 0
        self.size = 0
        """The bytes of all kept frames and datagrams, which are at most KEPT_BYTES_MAX."""

    def clear(self) -> None:
        self._frames.clear()
        self.size = 0

    def batches(self, frame: bytes, payload: int, seq: int) -> list[Batch]:
        """Return the datagrams for a retransmission. `seq` is the sender's latest knet sequence number."""
        if payload != self._payload:
            self.clear()
            self._payload = payload
        if len(frame) <= payload:
            return self._build(frame, payload)
        kept = self._remove(frame)
        if kept is None:
            kept = self._number(frame, seq, sent=0)
        elif kept.sent >= kept.renumber_at or (seq - kept.seq) % SEQ_MAX > KEPT_AGE_MAX:
            kept = self._number(frame, seq, kept.sent)
        self._add(frame, kept)
        # A short queue always drops the end of a burst, so each retransmission begins elsewhere.
        start = kept.sent * GOLDEN_RATIO % 1
        kept.sent += 1
        return _rotated(kept.batches, start)

    def _number(self, frame: bytes, seq: int, sent: int) -> _Kept:
        batches = self._build(frame, self._payload)
        size = len(frame) + sum(len(data) for data, _ in batches)
        repeats = min(REPEATS_FIRST + sent, REPEATS_MAX)
        return _Kept(batches, seq, size, sent, sent + repeats)

    def _add(self, frame: bytes, kept: _Kept) -> None:
        self._frames[frame] = kept
        self.size += kept.size
        while self.size > KEPT_BYTES_MAX:
            self._remove(next(iter(self._frames)))

    def _remove(self, frame: bytes) -> _Kept | None:
        kept = self._frames.pop(frame, None)
        if kept is not None:
            self.size -= kept.size
        return kept


def count_datagrams(batches: list[Batch]) -> int:
    return sum(-(-len(data) // size) for data, size in batches)


def _rotated(batches: list[Batch], share: float) -> list[Batch]:
    """Return the same datagrams, with the first `share` of them moved to the end."""
    moved = int(share * count_datagrams(batches))
    front: list[Batch] = []
    back: list[Batch] = []
    for data, size in batches:
        cut = max(0, moved) * size
        back.append((data[:cut], size))
        front.append((data[cut:], size))
        moved -= count_datagrams([(data, size)])
    return [(data, min(size, len(data))) for data, size in front + back if data]
