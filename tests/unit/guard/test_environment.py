"""Agents inherit the daemon's proxy variables, and their output does not show the proxies."""

import uuid
from contextlib import closing

import pytest

from aisexec_guard.protocol import NOT_SHOWN, Ran, Run
from aisexec_tools.sim.cluster.fence_devices import FENCE_COMPONENTS
from tests.unit.guard.client import TIMEOUT, GuardClient

pytestmark = pytest.mark.tier("ci")

SCRIPT = "echo $https_proxy ${https_proxy#http://} $NO_PROXY"


def test_only_agents_get_the_proxy(tmp_path, monkeypatch):
    monkeypatch.setenv("https_proxy", "http://me:Canary@proxy.invalid")
    monkeypatch.setenv("NO_PROXY", "localhost")
    with closing(GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json")) as guard:

        def output(component, **env):
            return guard.call(Run, component, ["/bin/sh", "-c", SCRIPT], env, [], TIMEOUT, answer=Ran).output

        expected = f"{NOT_SHOWN} {NOT_SHOWN}@proxy.invalid localhost"
        for prefix in FENCE_COMPONENTS:
            assert output(f"{prefix}alpha") == expected
        assert output("ip", OCF_RESOURCE_INSTANCE="ip") == expected
        assert output("web") == ""
