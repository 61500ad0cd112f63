"""Fixtures and requests for testing the guard on both the fake and the real kernel."""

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
from aisexec_tools.lab import Network
from tests.conftest import variant
from tests.harness import abilities
from tests.harness.cluster import prefix
from tests.harness.disk import made_disk
from tests.unit.guard.disks import FakeDisks, RealDisks
from tests.unit.guard.kernels import NEVER

SHORT = 0.2
"""A timeout that a script wants to expire, in seconds."""

EACH_RELEASE = pytest.mark.parametrize("cause", ["request", "lease", "crash"])


@pytest.fixture(scope="module")
def hardware(tmp_path_factory):
    abilities.require("namespaces", "loop devices")
    with made_disk(tmp_path_factory.mktemp("disk")) as disk, Network(prefix()) as network:
        for number in (1, 2):
            network.add_host(number).ip("address", "add", f"fd00:77::{number}/64", "dev", "eth0", "nodad")
        yield disk, network


def release(machine, cause, request):
    """Let the guard release a component. `request` asks for that, and returns the problem."""
    if cause == "request":
        assert request() == ""
    elif cause == "lease":
        machine.expire()
        machine.expect_clean()
    else:
        machine.crash()
        machine.restart()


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
