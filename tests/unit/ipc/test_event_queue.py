"""Compares the compiled event queue with a plain list."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import Ring
from aisexec_ipc.ringset import create_ring
from aisexec_ipc.server._event_queue import EventQueue

RING_SIZE = 65536


@pytest.fixture
def ring(tmp_path: Path) -> Iterator[Ring]:
    made = create_ring(str(tmp_path / "ring"), RING_SIZE)
    yield made
    made.close(unlink=True)


def batch_of(events: list[bytes]) -> EventBatch:
    batch = EventBatch()
    for event in events:
        batch.add((1,), event)
    return batch


@pytest.mark.parametrize("seed", range(20))
def test_events_are_written_unchanged_and_in_order(ring: Ring, seed: int) -> None:
    draw = random.Random(seed)
    queue, waiting, read = EventQueue(), [], []
    sent = []
    for _ in range(300):
        events = [draw.randbytes(draw.choice((0, 1, 40, 1400, 60_000))) for _ in range(draw.randrange(6))]
        first = draw.randint(0, len(events))
        if draw.random() < 0.3:
            for event in events[first:]:
                queue.append(event)
        else:
            queue.extend(batch_of(events), first, len(events))
        waiting += events[first:]
        count, size = queue.write(ring)
        assert size == sum(map(len, waiting[:count]))
        sent += waiting[:count]
        del waiting[:count]
        assert len(queue) == len(waiting)
        read += ring.read_many(draw.randrange(8))
    while len(read) < len(sent) or queue:
        sent += waiting[: queue.write(ring)[0]]
        del waiting[: len(waiting) - len(queue)]
        read += ring.read_many(100)
    assert read == sent


def test_event_larger_than_a_block_is_queued(ring: Ring) -> None:
    queue = EventQueue()
    large = bytes(RING_SIZE)
    queue.append(b"before")
    queue.append(large)
    queue.append(b"behind")
    assert queue.write(ring) == (3, len(large) + 12)
    assert ring.read_many(3) == [b"before", large, b"behind"]


def test_queue_is_reusable_after_clear(ring: Ring) -> None:
    queue = EventQueue()
    queue.extend(batch_of([bytes(1000)] * 500), 0, 500)
    queue.clear()
    assert (len(queue), queue.write(ring)) == (0, (0, 0))
    queue.append(b"new")
    assert queue.write(ring) == (1, 3)


def test_range_outside_the_batch_raises_index_error() -> None:
    with pytest.raises(IndexError):
        EventQueue().extend(batch_of([b"one"]), 0, 2)
    with pytest.raises(IndexError):
        batch_of([b"one"]).size_of(1, 2)
    assert [batch_of([b"one", b"two", b"3"]).size_of(first, 3) for first in range(4)] == [7, 4, 1, 0]
