"""Tests of states that the scripts for the fake and the real kernel do not reach."""

from aisexec_guard.core import upgrade
from aisexec_guard.core.effects import KillCgroup, Observe, Reexecute, Spawn
from aisexec_guard.core.events import Emptied, Executed, Exited, ReexecuteFailed, Shutdown, Tick
from aisexec_guard.core.guard import Guard
from aisexec_guard.kernel import cgroups
from aisexec_guard.protocol import KILL_UNIT, Clean, Lease, Ran, Run, Upgrade, Watch
from tests.unit.guard.virtual import VirtualGuardClient


def test_plans_that_wait_for_each_other_do_not_block_the_stop():
    """A reload that reverses `after` sends its plans one by one."""
    guard, names = Guard(""), ("a", "b")
    stops = [{"kind": "command", "component": name, "argv": ["stop", name]} for name in names]
    plans = [[name, name, 0, [other], 1.0] for name, other in zip(names, names[::-1], strict=True)]
    adopted = guard.start({"resources": stops, "plans": plans}, 0.0)[0]
    effects = guard.handle(Emptied(adopted.resource), 0.0) + guard.handle(Tick(), 0.0)
    assert sorted(one.component for one in effects if isinstance(one, Spawn)) == ["a", "b"]


def test_stop_at_the_end_of_a_shutdown_does_not_wait_for_systemd():
    guard = VirtualGuardClient()
    start, stop = ["systemctl", "start", "db.service"], [*KILL_UNIT, "db.service"]
    assert guard.call(Run, "db", start, {}, stop, 60.0, True, False, answer=Ran).status == 0
    guard.sleep(2)
    guard.kernel.systemd.stall(3600)
    begun = guard.now
    guard.driver.post(Shutdown("SIGTERM", has_systemd_exited=True))
    guard.expect(Clean)
    assert guard.now - begun < 1
    assert not guard.kernel.systemd.unit("db").group.processes


def test_cgroup_that_cannot_be_read_does_not_count_as_empty(tmp_path):
    assert not cgroups.is_populated(str(tmp_path))
    (tmp_path / "cgroup.events").mkdir()
    assert cgroups.is_populated(str(tmp_path))


def test_upgrade_is_tried_again_if_the_kernel_layer_was_busy():
    guard = Guard("1")

    def tick(event, now):
        return [*guard.handle(event, now), *guard.handle(Tick(), now)]

    guard.handle(Upgrade(["new"], "2", ""), 0.0)
    for now in (0.0, upgrade.RETRY_DELAY):
        check = next(one.resource for one in tick(Lease(now + 9), now) if isinstance(one, Spawn))
        effects = [tick(event, now) for event in (Executed(check), Exited(check, 0), Emptied(check))]
        assert [type(one) for one in effects[-1]] == [Reexecute]
        assert tick(ReexecuteFailed(""), now) == []


def test_slow_check_of_an_upgrade_is_repeated_without_another_event():
    guard = Guard("1")
    guard.handle(Lease(3600.0), 0.0)
    guard.handle(Upgrade(["new"], "2", ""), 0.0)
    check = next(one.resource for one in guard.handle(Tick(), 0.0) if isinstance(one, Spawn))
    late = 2 * upgrade.START_TIME_MAX
    for event in (Executed(check), Exited(check, 0), Emptied(check), Tick()):
        assert Reexecute not in map(type, guard.handle(event, late))
    assert guard.wake_at == late + upgrade.RETRY_DELAY
    assert Spawn in map(type, guard.handle(Tick(), guard.wake_at))


def test_upgrade_that_yields_to_a_request_begins_without_another_event():
    guard = Guard("1")
    for event in (Lease(3600.0), Upgrade(["new"], "2", ""), Watch(1, "other", 4711, 0)):
        guard.handle(event, 0.0)
    assert [type(one) for one in guard.handle(Tick(), 0.0)] == [Observe]
    assert guard.wake_at == 0.0
    assert Spawn in map(type, guard.handle(Tick(), 0.0))


def test_upgraded_guard_learns_what_a_timer_of_release_1_6_triggers():
    timer = {"kind": "unit", "id": 1, "component": "job", "name": "job.timer", "has_processes": False}
    snapshot = {
        "format": 1, "release": "2", "resources": [{**timer, "is_examined": True}], "plans": [], "last_id": 1,
        "reports_busy": True, "lease": [9.0, True], "pause": [0.0], "keys": {}, "numbers": {}, "ended": {},
        "watches": [],
    }  # fmt: skip
    guard, rest = Guard(""), "ActiveState=active\n\nId=-.slice"
    effects = guard.resume(snapshot, 0.0)
    for output in (f"Id=job.timer\n{rest}", "Triggers=a.service", f"Id=a.service\nControlGroup=/a\n{rest}"):
        (query,) = (effect.resource for effect in effects if isinstance(effect, Spawn))
        effects = guard.handle(Exited(query, 0, output), 0.0)
        guard.handle(Emptied(query), 0.0)
    assert KillCgroup(1, ("/a",)) in guard.handle(Tick(), 9.0)
