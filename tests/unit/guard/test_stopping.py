"""What the guard does about stop commands that are slow or fail when the lease expires."""

import os

import pytest

from aisexec_guard.protocol import DECLARED_TIMEOUT, Clean, Lease, Ran, Run, StopFailed
from aisexec_guard.record import CLEANUP_TIMEOUT, Record
from tests.unit.guard.client import TIMEOUT, GuardClient, soon

pytestmark = pytest.mark.tier("test")


def test_cleanup_gets_the_timeout_that_its_agent_was_told(tmp_path):
    record = Record(tmp_path / "record")
    for declared, seconds in (("90000", 90), ("0", CLEANUP_TIMEOUT), ("soon", CLEANUP_TIMEOUT)):
        record.cleanups["vm"] = ["stop"], {DECLARED_TIMEOUT: declared}
        assert record.cleanup_timeout("vm") == seconds


@pytest.mark.tier("all")
def test_guard_reports_clean_only_after_a_successful_stop(tmp_path):
    guard, stuck = GuardClient(f"stopping-{os.getpid()}", tmp_path / "record"), tmp_path / "stuck"
    stuck.touch()
    stop = ["sh", "-c", f"test ! -e {stuck}"]
    try:
        assert guard.call(Run, "vm", ["true"], {}, stop, TIMEOUT, answer=Ran).status == 0
        guard.send(Lease(soon(0)))
        assert guard.expect(StopFailed) == StopFailed("vm cannot be stopped")
        unleased = "fence=beta", ["rm", str(stuck)], {}, [], TIMEOUT, False, False
        assert guard.call(Run, *unleased, answer=Ran).status == 0
        assert guard.expect(Clean) == Clean("the lease expired")
    finally:
        guard.close()
