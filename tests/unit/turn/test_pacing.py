"""Tests which token visits wait for clients, and for how long."""

from __future__ import annotations

import random

import pytest

from aisexec.turn._token_hold import TokenHold
from aisexec.turn.pacing import (
    HOLD_MAX,
    HOLD_MIN,
    MISSES_MAX,
    PAUSE_MAX,
    PAUSES_OF_A_ROTATION_MAX,
    REPLY_MAX,
    REPLY_MIN,
    STREAM_MIN,
    STREAM_RATE,
    pause,
)
from tests.twins.token_hold import TokenHold as PlainTokenHold


def test_single_messages_never_wait() -> None:
    for taken in range(STREAM_MIN):
        assert pause(taken, 1e-5, 0, 17, 3) == 0.0


def test_a_trickle_does_not_wait_however_slow_the_ring() -> None:
    for since in (0.001, 0.01, 0.1):
        assert pause(int(0.9 * STREAM_RATE * since), since, 0, 17, 3) == 0.0
        assert pause(int(1.1 * STREAM_RATE * since), since, 0, 17, 3) == PAUSE_MAX


def test_a_stream_waits_until_it_fills_the_visit() -> None:
    assert pause(STREAM_MIN, 1e-5, 5, 17, 3) == PAUSE_MAX
    assert pause(1000, 1e-5, 16, 17, 2) == PAUSE_MAX
    assert pause(1000, 1e-5, 17, 17, 3) == 0.0


def test_a_rotation_does_not_become_slow_with_many_members() -> None:
    for members in (1, 2, 3, 4, 16, 64):
        assert pause(50, 1e-5, 3, 17, members) * members <= PAUSES_OF_A_ROTATION_MAX + 1e-12


def holds(hold: TokenHold, visits: int, *, replied: bool) -> int:
    count = 0
    for _ in range(visits):
        if hold.begin(1.0, 0.0002, 1):
            hold.ended(replied)
            count += 1
    return count


def test_token_is_held_less_often_for_a_client_that_never_replies() -> None:
    hold = TokenHold()
    assert holds(hold, 2 ** (MISSES_MAX + 1), replied=False) <= MISSES_MAX + 1
    assert 1 <= holds(hold, 10 * 2**MISSES_MAX, replied=False) <= 10
    assert hold.replies == 0


def test_one_reply_restores_holding_at_every_visit() -> None:
    hold = TokenHold()
    holds(hold, 5000, replied=False)
    assert holds(hold, 5000, replied=True) > 5000 - 2**MISSES_MAX
    assert holds(hold, 100, replied=True) == 100


def test_hold_time_stays_within_its_limits() -> None:
    hold = TokenHold()
    for away in (0.0, 0.0002, 0.01, 5.0):
        assert hold.begin(1.0, away, 1)
        assert hold.may_continue(1.0 + HOLD_MIN / 2)
        assert not hold.may_continue(1.0 + HOLD_MAX)
        assert REPLY_MIN <= hold.reply_time <= REPLY_MAX


@pytest.mark.parametrize("seed", range(20))
def test_compiled_hold_matches_its_python_twin(seed: int) -> None:
    draw = random.Random(seed)
    hold, twin = TokenHold(), PlainTokenHold()
    now = 0.0
    for _ in range(5000):
        now += draw.random() * 0.001
        away, visit, replied = draw.random() * 0.002, draw.randrange(200), draw.random() < 0.3
        said = draw.randrange(5)
        begun = twin.begin(now, away, said)
        assert hold.begin(now, away, said) == begun
        assert (hold.reply_time, hold.replies) == (twin.reply_time, twin.replies)
        assert hold.may_continue(now + away) == twin.may_continue(now + away)
        assert hold.reserve(visit) == twin.reserve(visit)
        if begun:
            hold.ended(replied)
            twin.ended(replied)
