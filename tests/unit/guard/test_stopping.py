"""What the guard does about stop commands that are slow or fail when the lease expires."""

import os

import pytest

from aisexec_guard.core.commands import StopCommand
from aisexec_guard.protocol import DECLARED_TIMEOUT, Clean, Lease, Ran, Run, StopFailed
from tests.unit.guard.client import TIMEOUT, GuardClient, soon

pytestmark = pytest.mark.tier("test")


@pytest.mark.parametrize(("declared", "seconds"), [("90000", 90), ("0", 0), ("soon", 0)])
def test_cleanup_gets_the_timeout_that_its_agent_was_told(declared, seconds):
    assert StopCommand(env={DECLARED_TIMEOUT: declared}).declared_timeout == seconds


@pytest.mark.tier("all")
def test_guard_reports_clean_only_after_a_successful_stop(tmp_path):
    guard, stuck = GuardClient(f"stopping-{os.getpid()}", tmp_path / "record"), tmp_path / "stuck"
    stuck.touch()
    stop = ["sh", "-c", f"test ! -e {stuck}"]
    try:
        assert guard.call(Run, "vm", ["true"], {}, stop, TIMEOUT, answer=Ran).status == 0
        guard.send(Lease(soon(0)))
        assert guard.expect(StopFailed).problem.startswith("vm cannot be stopped: sh -c test")
        unleased = "fence=beta", ["rm", str(stuck)], {}, [], TIMEOUT, False, False
        assert guard.call(Run, *unleased, answer=Ran).status == 0
        assert guard.expect(Clean) == Clean("the lease expired")
    finally:
        guard.close()
