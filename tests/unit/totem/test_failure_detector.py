"""The failure detector's evidence, at the edges that simulated clocks and networks do not reach."""

from __future__ import annotations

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
