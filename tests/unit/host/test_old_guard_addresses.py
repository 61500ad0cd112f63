"""Virtual IPs under a guard of release 1.4.0, which knows neither `address_probe` nor zones."""

import json

import pytest

from aisexec.services.base.programs import RELEASE_WITHOUT_HANDOVER, Addressed
from aisexec_guard.codec import encode
from tests.harness.shared.unit.host_programs import Service

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def service(tmp_path):
    service = Service(tmp_path)
    yield service
    service.programs.close()


def test_old_guard_gets_only_requests_that_it_understands(service, monkeypatch):
    programs, sent = service.programs, []
    with monkeypatch.context() as patch:
        patch.setattr(programs, "_send", lambda request: sent.append(json.loads(encode(request))))
        programs.add_address(1, "web", "192.0.2.1/24", "", probes=False)
        assert sent.pop()["probes"] is False
        patch.setattr(programs, "_release", RELEASE_WITHOUT_HANDOVER)
        programs.add_address(1, "web", "192.0.2.1/24", "", probes=False)
        assert "address_probe = no needs a newer guard" in service.lines[-1]
        programs.add_address(2, "gw", "fe80::1%eth1/64", "eth1")
        assert "needs a newer guard" in service.next().problem
        programs.remove_address(3, "gw", "fe80::1%eth1/64")
        assert service.next() == Addressed(3, "")
    assert [set(one) for one in sent] == [{"do", "number", "component", "address", "device"}]
