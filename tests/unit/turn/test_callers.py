"""The token waits for several programs that call again and again and get no processor, and no others."""

from types import SimpleNamespace

import pytest

from aisexec.turn.callers import PAUSE, PAUSES_OF_A_ROTATION_MAX, Callers
from aisexec.turn.starvation import LOOK_EVERY


def crowded(answered, share=0.5):
    """answered: programs, for each look; share: of the time in which each waits for a processor."""
    now = 0.0
    callers = Callers(lambda pid: now * share)
    programs = {pid: SimpleNamespace(pid=pid, is_answered=True) for some in answered for pid in some}
    for some in answered:
        now += LOOK_EVERY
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
def test_who_is_waited_for(answered, share, expected):
    assert crowded(answered, share)[0] is expected


@pytest.mark.parametrize("members", [2, 3, 32])
def test_a_rotation_has_its_limit_though_they_never_call_again(members):
    _, callers, _ = crowded([(1, 2, 3)] * 3)
    waited = 0.0
    while pause := callers.pause(waited, members):
        waited += pause
    assert waited * members == pytest.approx(PAUSES_OF_A_ROTATION_MAX)


def test_the_token_goes_on_when_they_have_called():
    _, callers, programs = crowded([(1, 2, 3)] * 3)
    programs[1].is_answered = programs[2].is_answered = False
    assert callers.pause(0.0, 3) == PAUSE
    assert callers.pause(PAUSE, 3) == 0.0
