"""The member before a sender delivers a safe message at its first visit, but only if all members have it."""

from __future__ import annotations

import random
from dataclasses import replace
from math import inf
from statistics import mode

import pytest

from aisexec.totem import wire
from tests.harness.simulated import FAST, formed

NODES = (1, 2, 3, 4)
PARKING = replace(FAST, parks_token=True)


def exchanging_replies(seed=0):
    net = formed(NODES, seed, settings=PARKING)
    for node in net.nodes.values():
        node.executive.message_expected_at = inf
    return net


@pytest.mark.parametrize("has_replies", [True, False])
def test_member_before_the_sender_delivers_first_if_it_exchanges_replies(has_replies):
    net = exchanging_replies() if has_replies else formed(NODES, settings=PARKING)
    first = []
    for _ in range(20):  # the token may overtake a message, and then proves nothing
        net.pass_time(0.1)
        net.delivered.clear()
        net.say(2, b"safe", safe=True)
        assert net.wait(lambda: any(net.delivered.values()), 1.0)
        first += [nodeid for nodeid in NODES if net.delivered[nodeid]]
    assert mode(first) == (1 if has_replies else 2)


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", range(3))
def test_no_message_counts_as_safe_while_a_member_lacks_it(seed):
    net, draw = exchanging_replies(seed), random.Random(seed)
    cores = [net.totem(nodeid).core for nodeid in NODES]
    net.drop = lambda source, target, frame: frame[3] == wire.FrameType.MCAST and draw.random() < 0.1

    def is_wrong():
        return max(core.safe_aru for core in cores) > min(core.my_aru for core in cores)

    for number in range(200):
        net.say(draw.choice(NODES), b"%d" % number, safe=True)
        assert not net.wait(is_wrong, draw.choice((0.0003, 0.002, 0.01)))
    assert net.wait(lambda: all(len(net.delivered[nodeid]) == 200 for nodeid in NODES), 5.0)
