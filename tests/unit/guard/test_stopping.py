"""What the guard does about stop commands that are slow or fail when the lease expires."""

import os

import pytest

from aisexec_guard.core.commands import StopCommand
from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Emptied, Tick
from aisexec_guard.core.guard import Guard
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


def test_plans_that_wait_for_each_other_do_not_block_the_stop():
    """A reload that reverses `after` sends its plans one by one."""
    guard, names = Guard(""), ("a", "b")
    stops = [{"kind": "command", "component": name, "argv": ["stop", name]} for name in names]
    plans = [[name, name, 0, [other], 1.0] for name, other in zip(names, names[::-1], strict=True)]
    adopted = guard.start({"resources": stops, "plans": plans}, 0.0)[0]
    effects = guard.handle(Emptied(adopted.resource), 0.0) + guard.handle(Tick(), 0.0)
    assert sorted(one.component for one in effects if isinstance(one, Spawn)) == ["a", "b"]
