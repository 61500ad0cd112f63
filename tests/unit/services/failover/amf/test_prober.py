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
