"""The daemon works with a real guard of an earlier release, which can put off its upgrade for any time."""

import pytest

from aisexec_guard.launch import launch
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.unit.host_programs import Service

pytestmark = pytest.mark.tier("all")

RELEASE_1_13_0 = "3281579a"


@pytest.mark.timeout(BUILD_TIMEOUT + 60)
def test_guard_of_1_13_0_is_asked_for_the_causes(tmp_path, monkeypatch):
    (tmp_path / "aisexec_guard").symlink_to(released(RELEASE_1_13_0) / "guard")

    def launch_older(*arguments):
        return [word.replace("[:0] = [", f"[:0] = ['{tmp_path}', ") for word in launch(*arguments)]

    monkeypatch.setattr("aisexec.host.programs.launch", launch_older)
    service = Service(tmp_path)
    service.programs.add_address(1, "a", "192.0.2.1/24", "no-such-device")
    reply = service.next()
    service.programs.close()
    assert reply.lacks_device
