"""Tests that the token waits only for busy clients that have several calls under way and lack CPU time."""

import pytest

from aisexec.services.base.service import Client, Pipeline
from aisexec.services.data.kv.pipelines import Pipelines
from aisexec.turn.callers import PAUSE, PAUSES_OF_A_ROTATION_MAX, Callers
from aisexec.turn.starvation import CHECK_INTERVAL


def callers_starved(answered, share=0.5, depth=1):
    """Run one check for each list of pids in `answered`. Each waits for a CPU for `share` of the time."""
    now = 0.0
    callers = Callers(lambda pid: now * share)
    programs = {pid: Pipeline(pid, depth) for some in answered for pid in some}
    for some in answered:
        now += CHECK_INTERVAL
        found = callers.look({pid: programs[pid] for pid in some}, now)
    return found, callers, programs


@pytest.mark.parametrize(
    ("answered", "share", "expected"),
    [
        pytest.param([(1, 2, 3)] * 3, 0.5, True, id="several that get no processor"),
        pytest.param([(1, 2, 3), (3, 2, 1), (2, 3, 1), (3, 1)], 0.5, True, id="in any order"),
        pytest.param([(1, 2, 3)] * 3, 0.05, False, id="processors enough"),
        pytest.param([(1,)] * 3, 0.9, False, id="a single one"),
        pytest.param([(1, 2), (3, 4), (5, 6)], 0.9, False, id="each calls once"),
        pytest.param([(1, 2, 3)] * 3 + [(1,)], 0.5, False, id="the others have stopped"),
    ],
)
def test_only_several_busy_starved_clients_are_awaited(answered, share, expected):
    assert callers_starved(answered, share)[0] is expected


@pytest.mark.parametrize("members", [2, 3, 32])
def test_total_wait_in_a_rotation_is_limited(members):
    _, callers, _ = callers_starved([(1, 2, 3)] * 3)
    waited = 0.0
    while pause := callers.pause(waited, members):
        waited += pause
    assert waited * members == pytest.approx(PAUSES_OF_A_ROTATION_MAX)


def test_wait_ends_when_the_clients_have_called():
    _, callers, programs = callers_starved([(1, 2, 3)] * 3)
    programs[1].unanswered = programs[2].unanswered = 1
    assert callers.pause(0.0, 3) == PAUSE
    assert callers.pause(PAUSE, 3) == 0.0


def test_one_client_with_many_calls_is_awaited_only_beside_another():
    assert not callers_starved([(1,)] * 3, depth=5)[0]
    starved, callers, programs = callers_starved([(1, 2)] * 3, depth=5)
    assert starved
    programs[2].unanswered = 5
    programs[1].unanswered = 3
    assert callers.pause(PAUSE, 3) == PAUSE
    programs[1].unanswered = 4
    assert callers.pause(PAUSE, 3) == 0.0


def test_depth_of_a_pipeline_follows_its_recent_calls():
    pipelines = Pipelines()
    pipelines.add(Client(1, 77, 0, 0))
    for step in (pipelines.on_call,) * 3 + (pipelines.on_ended,) * 3 + (pipelines.on_call,):
        step(1)
    assert pipelines.take_recent() == {1: Pipeline(77, depth=3, unanswered=1)}
    assert pipelines.take_recent() == {}
    pipelines.on_ended(1)
    pipelines.on_call(1)
    assert pipelines.take_recent() == {1: Pipeline(77, depth=1, unanswered=1)}
