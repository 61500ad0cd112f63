"""The failure detector's evidence, at the edges that simulated clocks and networks do not reach."""

from __future__ import annotations

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aisexec.totem import wire
from aisexec.totem.failure_detector import FailureDetector
from aisexec.totem.ticks import drop_time
from aisexec.totem.types import RingId

RING, MEMBERS, TOKEN = RingId(1, 9), (1, 2, 3), 10.0

TIMES = st.floats(0, 1e6)
AGES = st.tuples(*[st.integers(0, wire.AGE_MAX)] * len(MEMBERS))


def detector() -> FailureDetector:
    return FailureDetector(1, RING, MEMBERS, TOKEN, 0.0)


@given(token_at=TIMES, frame_at=TIMES, now=TIMES, ages=AGES)
def test_alive_can_be_sent_whatever_the_order_of_the_times(token_at, frame_at, now, ages):
    """A busy daemon reads frames after it has taken the time for its timers."""
    one = detector()
    assert one.on_alive(wire.Alive(2, RING, False, ages), frame_at)
    one.on_timer(0.0, token_at, now)
    alive = one.make_alive(now)
    assert wire.read_alive(alive.pack()) == alive
    assert all(now - max(token_at, frame_at if n == 2 else 0.0) > TOKEN for n in one.silent(now))


def test_time_in_which_this_node_did_not_run_is_not_silence():
    one = detector()
    one.on_timer(1.0, 0.0, 4.0)
    assert one.silent(drop_time(TOKEN) + 2.9) == set()
    assert one.silent(drop_time(TOKEN) + 3.1) == {2, 3}


def test_witness_confirms_only_with_a_fresh_report_of_a_whole_token_timeout():
    one, at = detector(), drop_time(TOKEN)
    one.on_alive(wire.Alive(2, RING, False, (0, 0, 900)), at)
    assert not one.confirms(2, {3}, at + 0.5)
    one.on_alive(wire.Alive(2, RING, False, (0, 0, 1050)), at)
    assert one.confirms(2, {3}, at)
    assert not one.confirms(2, {3}, at + 1.0)


def sees_broken_link(token: float, pauses: dict[int, range], cut: tuple[int, int] | None = None) -> bool:
    """Let all members exchange ALIVE for a token timeout. The pauses are in hundredths of a second."""
    detectors = {nodeid: FailureDetector(nodeid, RING, MEMBERS, token, 0.0) for nodeid in MEMBERS}
    unread = {nodeid: [] for nodeid in MEMBERS}
    for step, (nodeid, one) in product(range(round(token * 100)), detectors.items()):
        if step in pauses.get(nodeid, ()):
            continue
        now = step / 100
        while unread[nodeid]:
            one.on_alive(unread[nodeid].pop(0), now)
        if now >= one.alive_due_at:
            frame = one.make_alive(now)
            if frame.sees_broken_link:
                return True
            for receiver in MEMBERS:
                if receiver != nodeid and (nodeid, receiver) != cut:
                    unread[receiver].append(frame)
    return False


@pytest.mark.parametrize("token", [0.5, 0.7, 1.0, 3.0])
def test_broken_link_is_seen_within_the_token_timeout(token):
    assert sees_broken_link(token, {}, cut=(2, 3))


@pytest.mark.parametrize("token", [0.5, 0.7])
def test_pauses_do_not_look_like_a_broken_link(token):
    """A paused node reads frames late, so their sender seems to have run for longer than it did."""
    pauses = [range(begin, begin + length) for begin in range(5, 45, 7) for length in (12, 19, 26, 100)]
    for first, second in product(pauses, repeat=2):
        assert not sees_broken_link(token, {1: first, 3: second}), (first, second)
