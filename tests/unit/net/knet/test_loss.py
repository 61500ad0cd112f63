"""Passive mode avoids a link that keeps losing packets, on a virtual clock."""

from __future__ import annotations

import random

import pytest

from aisexec.net.knet.loss import HOLD_DOWN_MIN, Loss
from tests.unit.net.knet.simulated import Wires

pytestmark = pytest.mark.tier("ci")


def started(links=2, mode="passive"):
    wires = Wires(links=links, crypto=None, mode=mode)
    wires.run(5)
    wires.log[1].clear()
    return wires


def lose(wires, *shares):
    """Make each link lose its share of the packets from node 1."""
    draw = random.Random(1)
    wires.drops = lambda link, sender, *_: sender == 1 and draw.random() < shares[link]


def active(wires):
    return [link.number for link in wires.cores[1].topology.active_links(2)]


def logged(wires, text):
    return sum(text in line for line in wires.log[1])


def test_lossy_link_is_avoided_until_it_is_well():
    wires = started()
    lose(wires, 0.1, 0)
    wires.run(20)
    assert active(wires) == [1]
    wires.run(2 * HOLD_DOWN_MIN)
    assert logged(wires, "best link") == logged(wires, "link: 0 keeps losing packets") == 1
    lose(wires, 0, 0)
    wires.run(40)
    assert active(wires) == [0]
    assert logged(wires, "link: 0 no longer loses") == 1


@pytest.mark.parametrize(("other", "seconds"), [(1.0, 1), (0.4, 60)], ids=["down", "worse"])
def test_lossy_link_is_used_if_it_is_the_best(other, seconds):
    wires = started()
    lose(wires, 0.1, 0)
    wires.run(20)
    assert active(wires) == [1]
    lose(wires, 0.05, other)
    wires.run(seconds)
    assert active(wires) == [0]


@pytest.mark.tier("all")
@pytest.mark.parametrize(("shares", "switches"), [((0.002, 0), 0), ((0, 0.1), 0), ((0.1, 0.1), 1)])
def test_links_do_not_flap(shares, switches):
    wires = started()
    lose(wires, *shares)
    wires.run(300)
    assert logged(wires, "best link") <= switches


@pytest.mark.tier("all")
def test_loss_that_only_traffic_causes_is_tried_ever_more_rarely():
    wires, draw = started(), random.Random(1)
    wires.drops = lambda link, *_: link == 0 and active(wires) == [0] and draw.random() < 0.1
    wires.run(30 * HOLD_DOWN_MIN)
    assert 2 <= logged(wires, "best link: 0") <= 4


@pytest.mark.parametrize("shares", [(1, 0), (1, 1)], ids=["link", "node"])
def test_outage_is_not_taken_for_loss(shares):
    wires = started()
    for seconds in (0.2, 0.4, 5):
        lose(wires, *shares)
        wires.run(seconds)
        lose(wires, 0, 0)
        wires.run(2)
    assert active(wires) == [0]
    assert not logged(wires, "keeps losing")


def test_late_and_duplicate_answers_of_a_paused_peer_are_no_loss():
    loss = Loss()
    for now in range(100):
        loss.on_ping(now)
    for sent_at in range(100):
        loss.on_pong(sent_at)
        loss.on_pong(sent_at)
    assert loss.answers
    assert not loss.losses


@pytest.mark.parametrize(("links", "mode"), [(1, "passive"), (2, "active")])
def test_nothing_is_avoided_without_a_choice(links, mode):
    wires = started(links, mode)
    lose(wires, 0.2, 0)
    wires.run(20)
    assert 0 in active(wires)
    assert not logged(wires, "keeps losing")
