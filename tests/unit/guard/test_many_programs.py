"""Tests that the tested number of programs ends before another node takes them over."""

import os
import signal

import pytest

from aisexec.config.limits import SERVICES_TESTED
from aisexec_guard.protocol import Lease, Start, Started
from tests.harness.wait import wait_until
from tests.unit.guard.client import GuardClient, alive, processes_with, soon

pytestmark = [pytest.mark.tier("all"), pytest.mark.alone]

FAULTS = {
    "expired lease": lambda guard: guard.send(Lease(soon(0))),
    "crash of the guard": lambda guard: os.kill(guard.pid, signal.SIGKILL),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_all_programs_end_quickly(tmp_path, fault):
    guard, duration = GuardClient(f"aisexec-many-{os.getpid()}", tmp_path / "record"), f"300.{os.getpid()}"
    try:
        for number in range(SERVICES_TESTED):
            guard.call(Start, f"s{number}", ["sleep", duration], {}, [], answer=Started)
        pids = processes_with(duration)
        assert len(pids) == SERVICES_TESTED
        FAULTS[fault](guard)
        began = soon(0)
        wait_until(lambda: not any(map(alive, pids)), 60, "all programs have ended")
        assert soon(0) - began < 3
    finally:
        guard.close()
