"""Compares writing a batch of events at once with writing them one by one."""

from __future__ import annotations

import random
import shutil
import tempfile
from collections.abc import Callable, Sequence
from functools import cache
from typing import TYPE_CHECKING, Final

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import Ring, RingError
from aisexec_ipc.ringset import create_ring
from tests.fuzz.hostile import Leaf
from tests.fuzz.records import Step, join, mutation_of, steps

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 3.0

ADD, WRITE, READ, NEW = range(4)
"""The values of Step.what.  Step.where selects the receivers, the first event to write, or the count to read.
"""

MESSAGE_MAX: Final = 2000
"""The ring is small, so that it fills up quickly."""
RECEIVERS: Final = ((1,), (1, 2), (1, 2, 3))

WriteMethod = Callable[[Ring, EventBatch, int, int], int]
"""A function that writes a batch's events first..last-1 to a ring."""


class Side:
    """A ring that is written by one of the two methods."""

    def __init__(self, base: str) -> None:
        self.ring = create_ring(base, MESSAGE_MAX)

    def write(self, how: WriteMethod, batch: EventBatch, first: int, last: int) -> int | str:
        """Return the number of events written, or the name of the exception."""
        try:
            return how(self.ring, batch, first, last)
        except (IndexError, RingError) as error:
            return type(error).__name__


def at_once(ring: Ring, batch: EventBatch, first: int, last: int) -> int:
    """Write the events with one call, as the daemon does."""
    return ring.write_batch(batch, first, last)


def one_by_one(ring: Ring, batch: EventBatch, first: int, last: int) -> int:
    """Write the events individually.  This is the reference for Ring.write_batch."""
    if last > len(batch):
        raise IndexError(last)
    for index in range(first, last):
        if not ring.write(batch.event(index)):
            return index - first
    return max(0, last - first)


def fuzz(data: bytes) -> None:
    """Check that both rings always hold the same chunks."""
    directory = tempfile.mkdtemp(prefix="aisexec-fuzz-batch-", dir="/dev/shm")
    sides = Side(f"{directory}/qb-batch"), Side(f"{directory}/qb-one")
    try:
        batch = EventBatch()
        added: list[tuple[tuple[int, ...], bytes]] = []
        for step in steps(data):
            match step.what % 4:
                case 0:
                    receivers = RECEIVERS[step.where % len(RECEIVERS)]
                    event = step.data * (1 + step.where // 16)
                    batch.add(receivers, event)
                    added.append((receivers, event))
                case 1:
                    first, last = step.where, step.where + len(step.data)
                    assert sides[0].write(at_once, batch, first, last) == sides[1].write(
                        one_by_one, batch, first, last
                    )
                case 2:
                    found = [side.ring.read_many(step.where) for side in sides]
                    assert found[0] == found[1]
                case _:
                    check(batch, added)
                    batch, added = EventBatch(), []
        check(batch, added)
        assert sides[0].ring.read_many(1 << 20) == sides[1].ring.read_many(1 << 20)
    finally:
        for side in sides:
            side.ring.close(unlink=True)
        shutil.rmtree(directory, ignore_errors=True)


def check(batch: EventBatch, added: Sequence[tuple[tuple[int, ...], bytes]]) -> None:
    """Check that the batch holds the added events, and that each run has the same receivers throughout."""
    assert len(batch) == len(added)
    assert [batch.event(index) for index in range(len(batch))] == [event for _, event in added]
    at = 0
    for receivers, first, last in batch.runs():
        assert first == at < last
        assert all(added[index][0] == receivers for index in range(first, last))
        at = last
    assert at == len(batch)


def _fields(step: Step) -> Sequence[Leaf]:
    return ()


@cache
def seeds() -> Sequence[bytes]:
    """Return sessions with small, large and oversized events, full rings, and invalid ranges."""
    some = [Step(ADD, n % 3, b"event" * n) for n in range(1, 20)]
    large = [Step(ADD, 16 * n, bytes(300)) for n in range(7)]
    write, read = Step(WRITE, 0, bytes(15)), Step(READ, 9, b"")
    found = [[*some, write, read], [*some, Step(WRITE, 4, bytes(40)), Step(WRITE, 19, b"x"), read]]
    found.append([*large, Step(WRITE, 0, bytes(7)), read, Step(WRITE, 2, bytes(3)), read, Step(NEW, 0, b"")])
    found.append([*some, *(write, write, write, read) * 6])
    found.append([Step(ADD, 255, bytes(2000)), Step(ADD, 0, b"behind"), Step(WRITE, 0, b"12"), read])
    found.append([Step(ADD, 0, b""), Step(WRITE, 0, b"1"), read])
    return [join(parts) for parts in found]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Mutate a number or the order of the steps."""
    return mutation_of(_fields, seeds())(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate arbitrary events and ranges."""
    from hypothesis import strategies as st

    from tests.fuzz.strategies import damaged, mixed, step, step_lists

    sizes = st.integers(0, 40) | st.integers(0, 2100)
    one = step(st.integers(0, 3), sizes.map(bytes), st.integers(0, 20) | st.integers(0, 255))
    return mixed(step_lists(one, 24), damaged(seeds(), mutate))
