"""Repeated events are collapsed into one line and do not displace other events."""

from __future__ import annotations

import time
from collections import deque

import pytest

from aisexec_tools.monitoring.top.kinds import Kind
from aisexec_tools.monitoring.top.timeline import Event, collapse_repeats, trim_events

pytestmark = pytest.mark.tier("test")

FAILS = "web on alpha: program was killed by signal 9; tried again after {} s"
LOST = Event(50.0, "quorum LOST: activity is blocked", Kind.QUORUM_LOST)


def failures(number: int, begin: float = 0.0) -> list[Event]:
    return [Event(begin + 100.0 * n, FAILS.format(n), Kind.SERVICE) for n in range(number)]


def test_repeated_failure_is_collapsed_with_a_count() -> None:
    since = time.strftime("%H:%M", time.localtime(0))
    collapsed = collapse_repeats(sorted([LOST, *failures(12)], key=lambda each: each.clock), now=2000.0)
    assert [each.text for each in collapsed] == [LOST.text, f"{FAILS.format(11)}, 12 times since {since}"]


def test_two_repeats_or_a_later_series_are_not_merged() -> None:
    assert len(collapse_repeats(failures(2), now=0.0)) == 2
    assert len(collapse_repeats([*failures(3), *failures(3, 10_000.0)], now=0.0)) == 2


def test_service_events_do_not_displace_a_quorum_loss() -> None:
    kept = deque([LOST, *failures(500)])
    trim_events(kept, 100)
    assert len(kept) == 100
    assert kept[0] is LOST
