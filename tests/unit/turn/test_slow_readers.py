"""Tests that the token waits for slow readers, but only for a limited time."""

from __future__ import annotations

from aisexec.turn.slow_readers import (
    BEHIND,
    FAR_BEHIND,
    LONGEST,
    PAUSE_MAX,
    READING_WINDOW,
    TOO_FAR,
    Reader,
    SlowReaders,
)
from aisexec_ipc.limits import EVENT_QUEUE_BYTES_MAX


def test_no_wait_for_a_reader_that_keeps_up() -> None:
    readers = SlowReaders()
    assert [readers.pause(n) for n in (0, 1000, BEHIND, 0)] == [0.0] * 4
    assert readers.pauses == 0


def test_wait_grows_with_the_backlog() -> None:
    readers = SlowReaders()
    middle = (BEHIND + FAR_BEHIND) // 2
    assert 0.0 < readers.pause(BEHIND + 1) < PAUSE_MAX / 1000
    assert readers.pause(middle) == PAUSE_MAX / 2
    assert readers.pause(FAR_BEHIND) == PAUSE_MAX
    assert 4 * PAUSE_MAX < readers.pause(EVENT_QUEUE_BYTES_MAX) < LONGEST
    assert readers.pause(10 * FAR_BEHIND) == LONGEST
    assert readers.pauses == 5


def test_no_wait_while_the_backlog_is_constant() -> None:
    readers = SlowReaders()
    assert readers.pause(2 * BEHIND) > 0.0
    assert [readers.pause(2 * BEHIND) for _ in range(5)] == [0.0] * 5


def test_no_wait_while_the_backlog_shrinks() -> None:
    readers = SlowReaders()
    assert readers.pause(3 * BEHIND) > 0.0
    assert readers.pause(2 * BEHIND) == 0.0
    assert readers.pause(3 * BEHIND) > 0.0


def test_wait_grows_with_the_load() -> None:
    assert SlowReaders().pause(FAR_BEHIND, load=0.5) == PAUSE_MAX
    assert SlowReaders().pause(FAR_BEHIND, load=6.0) == 6 * PAUSE_MAX


def test_reading_client_is_awaited_while_it_is_far_behind() -> None:
    readers, longest = SlowReaders(), 4 * LONGEST
    middle = (FAR_BEHIND + TOO_FAR) // 2
    assert [readers.pause(middle, longest=longest) for _ in range(3)] == [longest / 2] * 3
    assert readers.pause(TOO_FAR, longest=longest) == longest
    assert readers.pause(TOO_FAR, load=0.0, longest=longest) == 0.0, "nobody sends"


def test_client_counts_as_reading_only_after_recent_progress() -> None:
    reader = Reader()
    assert not reader.reads(7, 100, 0.0)
    assert reader.reads(7, 101, 0.1)
    assert reader.reads(7, 101, 0.1 + READING_WINDOW / 2)
    assert not reader.reads(7, 101, 0.1 + READING_WINDOW)
    assert not reader.reads(8, 200, 5.0)
