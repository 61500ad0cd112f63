"""A simulated disk: what was not synced is there until the power goes, and then any part of it may be."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Protocol

from aisexec.journal.records import SECTOR
from aisexec.journal.steps import Commit, DropSegments, NewSegment, Step, Stored

SYNC_TIME = 0.002
"""Seconds, at most, that a disk takes when nothing is wrong with it."""

ROT_BYTES = 64
"""That are spoilt in a row."""

FULL = "No space left on device (28)"


class Clock(Protocol):
    """Of the network."""

    @property
    def now(self) -> float: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...


class Disk:
    """Of one node; it outlives the node's lives."""

    def __init__(self, clock: Clock, seed: str) -> None:
        self.ring_seq = 0
        self._clock = clock
        self._random = random.Random(seed)
        self._synced: dict[int, bytearray] = {}
        """Segments by number, as they are on the disk, without the zeros at their ends."""
        self._cached: dict[int, list[tuple[int, bytes]]] = {}
        """What was written into them since, with its place."""
        self._slow_until = self._full_until = float("-inf")
        self._lives = 0
        """Of the machine: it ends with the power."""
        self._executives = 0
        """That have read it."""
        self._files: dict[str, bytes] = {}
        self._synced_files: dict[str, bytes] = {}

    # Faults.

    def stall(self, seconds: float) -> None:
        """Nothing is synced for so long."""
        self._slow_until = self._clock.now + seconds

    def fill(self, seconds: float) -> None:
        """There is no room for new files for so long."""
        self._full_until = self._clock.now + seconds

    def rot(self) -> None:
        """Some of what was synced, and is in use, changes."""
        if self._synced:
            data = self._synced[self._random.choice(sorted(self._synced))]
            at = self._random.randrange(len(data))
            data[at : at + ROT_BYTES] = bytes(byte ^ 0xFF for byte in data[at : at + ROT_BYTES])

    def heal(self) -> None:
        """What is spoilt stays so."""
        self._slow_until = self._full_until = float("-inf")

    def lose_power(self) -> None:
        """Each sector that was not synced is there or not."""
        self._lives += 1  # what is being synced never is
        self._files = dict(self._synced_files)
        cached, self._cached = self._cached, {}
        for number, writes in cached.items():
            for offset, data in writes:
                for at in range(0, len(data), SECTOR):
                    if self._random.random() < 0.5:
                        self._write(number, offset + at, data[at : at + SECTOR])

    # Use.

    def load(self, name: str) -> bytes:
        """A small file; empty without it."""
        return self._files.get(name, b"")

    def store(self, name: str, content: bytes) -> None:
        """It outlives the power some moments later."""
        self._files[name] = content
        life = self._lives

        def sync() -> None:
            if self._lives == life:
                self._synced_files[name] = content

        self._clock.later(max(0.0, self._slow_until - self._clock.now) + SYNC_TIME, sync)

    def read(self) -> Stored:
        """For a node that starts; all of it is synced by that."""
        self._executives += 1
        for number in list(self._cached):
            self._sync(number)
        segments = {number: bytes(data) for number, data in self._synced.items()}
        return Stored(segments, self._random.getrandbits(64))

    def carry_out(self, step: Step, done: Callable[[str | None], None]) -> None:
        """done: called when it is on the disk, unless the power has gone or the node has started anew."""
        delay = max(0.0, self._slow_until - self._clock.now) + self._random.uniform(0.0, SYNC_TIME)
        executive, life = self._executives, self._lives
        if isinstance(step, Commit):
            self._cached.setdefault(step.segment, []).append((step.offset, step.data))

        def finish() -> None:
            if (self._executives, self._lives) == (executive, life):
                done(self._finish(step))

        self._clock.later(delay, finish)

    def _finish(self, step: Step) -> str | None:
        match step:
            case NewSegment(number, header):
                if self._clock.now < self._full_until:
                    return FULL
                self._synced[number] = bytearray(header)
            case Commit(segment, offset, data, confirmation):
                self._sync(segment)
                if confirmation:
                    self._cached.setdefault(segment, []).append((offset + len(data), confirmation))
            case DropSegments(numbers):
                for number in numbers:
                    self._synced.pop(number, None)
                    self._cached.pop(number, None)
        return None

    def _sync(self, number: int) -> None:
        for offset, data in self._cached.pop(number, ()):
            self._write(number, offset, data)

    def _write(self, number: int, offset: int, data: bytes) -> None:
        segment = self._synced[number]
        segment.extend(bytes(max(0, offset - len(segment))))
        segment[offset : offset + len(data)] = data
