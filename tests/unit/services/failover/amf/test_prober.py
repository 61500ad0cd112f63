"""The probe of a systemd unit that has triggers."""

from unittest.mock import MagicMock, Mock

import pytest

from aisexec.services.base.programs import Ran
from aisexec.services.failover.amf.runner.prober import Finding, Prober


@pytest.mark.parametrize(("state", "expected"), [("active", Finding.RUNNING), ("inactive", Finding.STOPPED)])
def test_state_of_the_unit_counts_if_the_query_about_its_members_fails(state, expected):
    host, findings = MagicMock(), []
    Prober(host, Mock()).probe_units([Mock(systemd_unit="db.service")], findings.extend)
    for status, output in (0, f"ActiveState={state}\nTriggeredBy=db.socket\n"), (1, ""):
        assert not findings
        host.dispatcher.register.call_args.args[0](Ran(1, status, False, output))
    assert findings == [expected]


@pytest.mark.parametrize(
    ("output", "queries", "expected"),
    [
        (
            "ActiveState=active\n\nActiveState=inactive\nTriggeredBy=b.socket\n\nActiveState=inactive\n",
            1,
            [Finding.RUNNING, Finding.UNANSWERED, Finding.STOPPED],
        ),
        ("ActiveState=active\n", 3, [Finding.UNANSWERED] * 3),
    ],
    ids=["complete", "truncated"],
)
def test_each_unit_of_a_query_gets_its_own_finding(output, queries, expected):
    host, findings = MagicMock(), []
    steps = [Mock(systemd_unit=f"{name}.service") for name in "abc"]
    Prober(host, Mock()).probe_units(steps, findings.extend)
    for answer in Ran(1, 0, False, output), *[Ran(1, 1, True, "")] * queries:
        assert not findings
        host.dispatcher.register.call_args.args[0](answer)
    assert findings == expected
