"""`aisctl node fence-test` times each device, and gives its agent the variables that the guard does."""

from types import SimpleNamespace

import pytest

from aisexec.services.fencing.fence_topology import Device, Target
from aisexec_tools.common.amf.fence_commands import TEST_HEAD, device_table
from aisexec_tools.common.amf.fence_test import check_devices

pytestmark = pytest.mark.tier("test")


def mock_device(name, script):
    return Device(name, "alpha", ("/bin/sh", "-c", script), {}, 30, has_status=True)


def results(*level):
    return check_devices(SimpleNamespace(levels=lambda target: [level]), [Target(1, "alpha")])


def test_time_of_each_answer_is_shown():
    custom = mock_device("custom", "true")._replace(options=None)
    silent = mock_device("silent", "sleep 30")._replace(timeout=0.1)
    tests = results(mock_device("slow", "sleep 0.2"), silent, custom)
    slow, timed_out, untested = (test.as_json()["seconds"] for test in tests)
    assert 0.2 <= slow < 30
    assert 0.1 <= timed_out < 30
    assert untested is None
    shown = [row[TEST_HEAD.index("TIME")] for row in device_table(tests)]
    assert shown == [f"{slow:.1f}s", f"{timed_out:.1f}s", ""]


def test_agent_gets_the_proxy_and_the_result_hides_it(monkeypatch):
    monkeypatch.setenv("https_proxy", "http://me:Canary@proxy.invalid")
    (test,) = results(mock_device("cloud", "echo cannot reach $https_proxy as me:Canary; exit 1"))
    assert test.detail.endswith("cannot reach *** as ***")
