"""What tests/unit/guard/test_disk_release.py shares with other tests."""

from contextlib import ExitStack

import pytest

from aisexec_guard.protocol import (
    Busy,
    Mount,
    Mounted,
    Stop,
    Stopped,
    StopPlan,
)
from tests.conftest import variant
from tests.harness.shared.unit.guard_both_kernels import SHORT
from tests.harness.shared.unit.guard_both_kernels import hardware as hardware
from tests.unit.guard.disks import FakeDisks, RealDisks
from tests.unit.guard.kernels import NEVER

STEP = "disk=files"

ONLY_REAL = pytest.mark.parametrize("machine", [variant("real", tier="ci")], indirect=True)


@pytest.fixture(params=["fake", variant("real", tier="all")])
def machine(request, tmp_path):
    with ExitStack() as cleanup:
        if request.param == "fake":
            machine = FakeDisks()
        else:
            machine = RealDisks(tmp_path, *request.getfixturevalue("hardware"), cleanup)
        machine.gets()
        yield machine
        machine.assert_silent()


def mount(machine, source, directory, kind="", options="", step=STEP):
    machine.guard.send(StopPlan(step, "files", int(step != STEP), [], 20.0))
    return machine.guard.call(Mount, step, source, directory, kind, options, NEVER, answer=Mounted).problem


def stopped(machine):
    while isinstance(report := machine.guard.expect(Busy | Stopped), Busy):
        pass
    return report.problem


def stop(machine, timeout=SHORT, step=STEP):
    machine.guard.request(Stop, step, timeout)
    return stopped(machine)
