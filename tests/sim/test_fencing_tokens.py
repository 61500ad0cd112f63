"""A fencing token does not go back when one node of a pair takes over from the other."""

from __future__ import annotations

import pytest

from aisexec.services.data.lck.numbers import TokenClock
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.lck.grants import grants

HEAD = """
seed 1
nodes 1 2
network latency=0.001 spread=0
timeouts token=0.4 consensus=0.48 token_retransmit=0.095 hold=0.066 lease=2
quorum provider=1 device=1 qnetd=1
heal 30
"""
START = "0 start 1\n0 start 2\n"
CUT = "4 partition 1/2 20\n"
TAKEOVER = """
9 use 1 11 lck
9 lck.open 1 11 a
9 lck.lock 1 11 exclusive 5
9.5 lck.unlock 1 11
10 lck.lock 1 11 exclusive 5
10.5 lck.unlock 1 11
11 lck.lock 1 11 exclusive 5
12 unplug 1
13 use 2 21 lck
13 lck.open 2 21 a
13 lck.lock 2 21 exclusive 16
"""
"""Node 1 grants a lock three times and loses power. Then node 2 grants it."""


def tokens(steps):
    result = run(parse(HEAD + steps))
    assert not result.failed, result.what
    granted = [grant for program in programs(result.history, "lck") for grant in grants(program)]
    numbers = [grant.number for grant in sorted(granted, key=lambda grant: grant.since)]
    assert len(numbers) == 4
    return numbers


@pytest.mark.parametrize("restarted", [1, 2])
@pytest.mark.parametrize("cut", [CUT, CUT + "4 pause 2 2\n"], ids=["cut off", "paused"])
def test_token_increases_after_a_restart(restarted, cut):
    numbers = tokens(f"{START}2 restart {restarted} 0.1\n{cut}{TAKEOVER}")
    assert numbers == sorted(set(numbers))


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("previous", [1, 2])
@pytest.mark.parametrize("end", ["12 lck.unlock 1 11", "12 unplug 1"])
def test_members_agree_on_the_tokens_beside_the_previous_release(previous, end):
    """The checkers compare the members' tables."""
    steps = TAKEOVER.replace("12 unplug 1", end)
    numbers = tokens(f"0 release {previous} previous\n{START}2 restart 2 0.1\n{steps}")
    assert numbers == sorted(set(numbers))


def test_clock_runs_at_half_speed_until_the_wall_clock_has_caught_up():
    clock = TokenClock()
    clock.advance(700, 100_000)
    assert [clock.read(time * 1000) for time in (100, 102, 1300, 1400)] == [700, 701, 1300, 1400]
