"""Which states of the links to a member raise a notice."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from aisexec.net.knet.view import KnetLinks, LinkView
from aisexec.services.notices.latches import CLEAR_CHECKS, Latches
from aisexec.services.notices.links import DOWN_CHECKS, LinkGauge
from aisexec.services.notices.wording import describe
from tests.unit.net.knet.simulated import Wires

UP, ONE_DOWN, LOST = (True, True), (True, False), (False, False)
CASES = {
    "dead": (DOWN_CHECKS * [ONE_DOWN], True),
    "coming up": ((DOWN_CHECKS - 1) * [ONE_DOWN] + [UP], False),
    "lost node": (DOWN_CHECKS * [LOST], False),
    "flapping": (DOWN_CHECKS * [ONE_DOWN] + [UP, ONE_DOWN], True),
    "repaired": (DOWN_CHECKS * [ONE_DOWN] + CLEAR_CHECKS * [UP], False),
}


def context(states):
    links = [LinkView(number, is_up, 0, "", "") for number, is_up in enumerate(states)]
    return SimpleNamespace(
        members=[2],
        links=SimpleNamespace(of=lambda nodeid: links, local_addresses=lambda: [(0, ""), (1, "")]),
        options=SimpleNamespace(names={2: "beta"}, amf=SimpleNamespace(nodes=[])),
    )


@pytest.mark.parametrize(("checks", "is_raised"), CASES.values(), ids=CASES)
def test_notice_of_a_link(checks, is_raised):
    gauge, latches = LinkGauge(), Latches()
    for states in checks:
        latches.update(gauge.readings(context(states)))
    reasons = [describe(finding, "alpha").reason for finding in latches.raised.values()]
    assert reasons == is_raised * ["A redundant link of alpha is down: link 1 to beta."]


class Watched:
    """Two knet cores with two links, and the notices of the first, which checks once a second."""

    def __init__(self):
        self.wires = Wires(links=2, crypto=None)
        self._gauge, self._latches, self._draw = LinkGauge(), Latches(), random.Random(1)
        self._context = context(UP)
        self._context.links = KnetLinks(lambda: self.wires.cores[1], lambda: self.wires.now)
        assert self.run(5, 0, 0) == []

    def run(self, seconds, *shares):
        """Make each link lose its share of the packets, and return the reasons that the status then has."""
        self.wires.drops = lambda link, *_: self._draw.random() < shares[link]
        for _ in range(seconds):
            self.wires.run(1)
            self._latches.update(self._gauge.readings(self._context))
        return [describe(finding, "alpha").reason for finding in self._latches.raised.values()]


AVOIDED = "alpha avoids a link that has been losing packets: link {} to beta."


@pytest.mark.parametrize(("link", "shares"), [(0, (0.08, 0)), (1, (0, 0.08))], ids=["active", "spare"])
def test_status_names_a_link_for_as_long_as_it_is_avoided(link, shares):
    watched = Watched()
    assert watched.run(20, *shares) == [AVOIDED.format(link)]
    assert watched.run(20, 0, 0) == [AVOIDED.format(link)]
    assert watched.run(15 + CLEAR_CHECKS, 0, 0) == []


@pytest.mark.parametrize("dead", [0, 1])
def test_link_that_is_down_or_in_use_is_not_called_avoided(dead):
    watched = Watched()
    assert watched.run(20, 0.08, 0) == [AVOIDED.format(0)]
    reasons = watched.run(2 + max(DOWN_CHECKS, CLEAR_CHECKS), dead == 0, dead == 1)
    assert reasons == [f"A redundant link of alpha is down: link {dead} to beta."]


def test_reload_to_another_link_mode_ends_the_notice():
    watched = Watched()
    assert watched.run(20, 0.08, 0) == [AVOIDED.format(0)]
    core = watched.wires.cores[1]
    core.reconfigure(replace(core.settings, mode="active"), {}, watched.wires.now)
    assert watched.run(CLEAR_CHECKS, 0.08, 0) == []


@pytest.mark.parametrize(
    "phases",
    [60 * [(1, 0.002, 0)], 10 * [(1, 1, 1), (3, 0, 0)], 3 * [(2, 1, 0), (3, 0, 0)]],
    ids=["rare loss", "outages of the node", "outages of one link"],
)
def test_good_lines_raise_no_notice(phases):
    watched = Watched()
    for phase in phases:
        assert watched.run(*phase) == []
