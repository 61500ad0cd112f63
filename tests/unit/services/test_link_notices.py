"""Which states of the links to a member raise a notice."""

from types import SimpleNamespace

import pytest

from aisexec.net.knet.view import LinkView
from aisexec.services.notices.latches import CLEAR_CHECKS, Latches
from aisexec.services.notices.links import DOWN_CHECKS, LinkGauge
from aisexec.services.notices.wording import describe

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
