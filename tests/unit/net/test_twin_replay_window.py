"""Compares the compiled replay window with its plain Python twin."""

from __future__ import annotations

import random

import pytest

from aisexec.net._replay_window import ReplayWindow
from aisexec.net.limits import LATENESS_MAX, REPLAY_WINDOW, SILENCE_MAX
from tests.twins.replay_window import ReplayWindow as Twin

pytestmark = pytest.mark.tier("test")


@pytest.mark.parametrize("seed", range(30))
def test_replay_window_matches_twin(seed: int) -> None:
    draw = random.Random(seed)
    floor = draw.choice((0, 1, 4095, 1 << 40))
    now = 100.0
    ours, theirs = ReplayWindow(floor, now), Twin(floor, now)
    steps = (1, 2, 63, 64, 65, REPLAY_WINDOW - 1, REPLAY_WINDOW, REPLAY_WINDOW + 1, 3 * REPLAY_WINDOW)
    for _ in range(3000):
        if draw.random() < 0.05:
            now += draw.choice((0.0, LATENESS_MAX / 3, LATENESS_MAX, SILENCE_MAX, SILENCE_MAX + 1))
        if draw.random() < 0.3:
            counter = theirs.highest + draw.choice(steps)
        else:
            counter = max(0, theirs.highest - draw.randrange(REPLAY_WINDOW + 10) // draw.choice((1, 1, 50)))
        assert ours.is_silent(now) is theirs.is_silent(now)
        assert ours.is_new(counter, now) is theirs.is_new(counter, now), counter
        if theirs.is_new(counter, now):
            ours.mark(counter, now)
            theirs.mark(counter, now)
        assert (ours.highest, ours.heard_at) == (theirs.highest, theirs.heard_at)


def test_highest_counters_are_accepted_once() -> None:
    last = (1 << 64) - 1
    window = ReplayWindow(last - 2, 0.0)
    for counter in (last, last - 1):
        assert window.is_new(counter, 0.0)
        window.mark(counter, 0.0)
        assert not window.is_new(counter, 0.0)
