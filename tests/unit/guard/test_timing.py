"""Tests when and in which order the guard's core acts, on the fake kernel and a virtual clock."""

import pytest

from aisexec_guard.core.processes import STUCK_TIMEOUT
from aisexec_guard.core.stops import DEFAULT_TIMEOUT, RETRY_DELAY
from aisexec_guard.protocol import (
    DECLARED_TIMEOUT,
    KILL_UNIT,
    AllHeld,
    AllowPause,
    Clean,
    Heard,
    Held,
    Keep,
    Lease,
    Ran,
    Run,
    Start,
    Started,
    Stop,
    StopFailed,
    Stopped,
    StopPlan,
)
from aisexec_tools.sim.guard.processes import Process
from tests.unit.guard.virtual import VirtualGuardClient

EXPIRED = Clean("the lease expired")
LONG = 100.0
"""A timeout that does not expire."""


@pytest.fixture
def guard():
    return VirtualGuardClient()


def after(guard, seconds):
    """Return the time `seconds` from now, for a comparison with `guard.now`."""
    return pytest.approx(guard.soon(seconds), abs=1e-6)


def start(guard, *argv, ending=()):
    assert guard.call(Start, "web", [*argv], {}, [*ending], answer=Started).problem == ""
    (process,) = guard.processes_with(argv[0])
    return process


def start_agent(guard, name, stop=(), env=None):
    """Start the workload `name`. `stop` is its stop command, by default one that succeeds at once."""
    ending = [*stop] or ["agent", name, "stop"]
    assert guard.call(Run, name, ["agent", name, "start"], env or {}, ending, LONG, answer=Ran).status == 0


def stop_after(guard, name, other):
    """Return a stop command for the workload `name` that fails for as long as the workload `other` exists."""

    def stop(process):
        if other not in guard.kernel.workloads:
            guard.kernel.stop_workload(name)
        process.exit(int(name in guard.kernel.workloads))

    guard.kernel.programs[f"stop-{name}"] = stop
    return [f"stop-{name}"]


def expire(guard):
    guard.send(Lease(guard.soon(0)))


# Commands and programs.


def test_command_is_killed_when_its_timeout_ends(guard):
    due = after(guard, 2.0)
    assert guard.call(Run, "web", ["sleep", "2.1"], {}, [], 2.0, answer=Ran).timed_out
    assert guard.now == due
    assert not guard.kernel.processes
    assert not guard.call(Run, "web", ["sleep", "1.9"], {}, [], 2.0, answer=Ran).timed_out


@pytest.mark.parametrize("is_asked", [False, True])
def test_program_gets_one_sigterm_unless_it_was_asked_and_sigkill_after_the_timeout(guard, is_asked):
    process, due = start(guard, "stubborn"), after(guard, 3.0)
    assert guard.call(Stop, "web", 3.0, is_asked, answer=Stopped).problem == ""
    assert guard.now == due
    assert (process.terminations, process.is_killed) == (0 if is_asked else 1, True)


def test_stop_ends_as_soon_as_the_program_has_exited(guard):
    process, due = start(guard, "stubborn"), after(guard, 1.5)
    process.stop_time = 1.5
    assert guard.call(Stop, "web", LONG, answer=Stopped).problem == ""
    assert guard.now == due
    assert not process.is_killed


def test_process_that_survives_sigkill_fails_the_stop(guard):
    start(guard, "stubborn")
    guard.kernel.inject("stuck", "web", LONG)
    due = after(guard, 3.0 + STUCK_TIMEOUT)
    assert "stuck in the kernel" in guard.call(Stop, "web", 3.0, answer=Stopped).problem
    assert guard.now == due


def test_stop_does_not_wait_for_a_process_that_the_stop_command_has_killed(guard):
    process = start(guard, "stubborn", ending=["killer"])
    guard.kernel.programs["killer"] = lambda killer: (process.kill(), killer.finish(0.2))
    due = after(guard, 0.2)
    assert guard.call(Stop, "web", LONG, answer=Stopped).problem == ""
    assert guard.now == due


def test_start_that_is_still_running_is_killed_before_the_stop_command(guard):
    guard.kernel.programs["look"] = lambda process: process.exit(len(guard.processes_with("sleep")))
    guard.request(Run, "fs", ["sleep", "600"], {}, ["look"], 1000.0)
    guard.sleep(1.0)
    assert guard.processes_with("sleep")
    due = after(guard, 0)
    assert guard.call(Stop, "fs", LONG, answer=Stopped).problem == ""
    assert guard.now == due


def test_restarted_executive_probes_only_after_the_running_action_has_finished(guard):
    guard.send(Lease(guard.soon(3600), outlives=True))
    guard.send(Keep("db", "key"))
    promotion, due = guard.request(Run, "db", ["agent", "db", "start", "5"], {}, [], LONG), after(guard, 5.0)
    guard.reconnect()
    while isinstance(guard.expect(Held | AllHeld), Held):
        pass
    probe = guard.request(Run, "db", ["agent", "db", "monitor"], {}, [], LONG, False)
    guard.call(Run, "other", ["sleep", "1"], {}, [], LONG, answer=Ran)  # other components do not wait
    assert guard.expect(Ran) == Ran(probe, 0, False, ""), f"only the old executive knows request {promotion}"
    assert guard.now == due


# The lease.


def test_programs_are_killed_at_the_end_of_the_last_renewal(guard):
    process = start(guard, "stubborn")
    for _ in range(10):
        due = after(guard, 2.0)
        guard.send(Lease(guard.soon(2.0)))
        guard.sleep(1.99)
        assert process.is_alive
    assert guard.expect(Clean) == EXPIRED
    assert guard.now == due
    assert (process.is_alive, process.terminations) == (False, 0)


def test_nothing_starts_without_a_lease_or_before_clean_is_acknowledged(guard):
    expire(guard)
    guard.request(Start, "web", ["stubborn"], {}, [])
    assert guard.expect(Clean) == EXPIRED
    guard.send(Lease(guard.soon(60)))
    guard.request(Start, "web", ["stubborn"], {}, [])
    guard.send(Heard())
    assert guard.call(Run, "web", ["true"], {}, [], LONG, answer=Ran).status == 0
    assert not guard.kernel.processes


def test_lease_expiry_is_not_reported_when_nothing_runs(guard):
    expire(guard)
    guard.sleep(LONG)
    assert guard.call(Stop, "web", LONG, answer=Stopped).problem == ""


def test_unleased_command_outlasts_the_lease_and_runs_without_one(guard):
    """A fence agent is an example of a command that needs no lease."""
    start(guard, "stubborn")
    fence = guard.request(Run, "fence=beta", ["sleep", "5"], {}, [], LONG, False, False)
    guard.send(Lease(guard.soon(1)))
    assert guard.expect(Clean) == EXPIRED
    guard.send(Heard())
    assert guard.expect(Ran) == Ran(fence, 0, False, "")
    assert guard.call(Run, "fence=beta", ["true"], {}, [], LONG, False, False, answer=Ran).status == 0


# Stop commands after the lease.


@pytest.mark.parametrize(
    ("declared", "seconds"), [("90000", 90), ("0", DEFAULT_TIMEOUT), ("soon", DEFAULT_TIMEOUT)]
)
def test_stop_command_gets_the_timeout_that_its_agent_was_told(guard, declared, seconds):
    start_agent(guard, "vm", ["agent", "vm", "stop", "1000"], {DECLARED_TIMEOUT: declared})
    due = after(guard, seconds)
    expire(guard)
    assert "timed out" in guard.expect(StopFailed).problem
    assert guard.now == due


def test_clean_follows_only_a_successful_retry(guard):
    guard.kernel.start_workload("obstacle", "")
    start_agent(guard, "vm", stop_after(guard, "vm", "obstacle"))
    expire(guard)
    for _ in range(3):
        assert guard.expect(Held).component == "vm"
        assert guard.expect(StopFailed).problem.startswith("vm cannot be stopped")
    due = after(guard, RETRY_DELAY)
    assert guard.call(Run, "fence=beta", ["true"], {}, [], LONG, False, False, answer=Ran).status == 0
    guard.kernel.stop_workload("obstacle")
    assert guard.expect(Clean) == EXPIRED
    assert guard.now == due


@pytest.mark.parametrize("cause", ["lease", "executive"])
def test_failed_stop_is_repeated_after_another_without_waiting_for_a_slow_service(guard, cause):
    """The volume can stop only after the file system, and nothing tells the guard so."""
    start_agent(guard, "volume", stop_after(guard, "volume", "files"))
    start_agent(guard, "files", ["agent", "files", "stop", "0.5"])
    start_agent(guard, "slow", ["agent", "slow", "stop", "8"])
    due = after(guard, 0.5)
    expire(guard) if cause == "lease" else guard.disconnect()
    assert guard.wait(lambda: "volume" not in guard.kernel.workloads)
    assert guard.now == due
    guard.close()
    assert not guard.kernel.workloads


def test_steps_stop_in_the_reverse_order_of_their_service_and_of_after(guard):
    plans = [
        StopPlan("volume", "storage", 0, [], LONG),
        StopPlan("files", "storage", 1, [], LONG),
        StopPlan("db", "db", 0, ["storage"], LONG),
        StopPlan("alone", "alone", 0, [], LONG),
    ]
    for plan in plans:
        guard.send(plan)
        start_agent(guard, plan.component, ["agent", plan.component, "stop", "1"])
    began, stopped = guard.now, {}
    guard.kernel.on_change = lambda thing, by_itself: stopped.setdefault(thing.name, guard.now - began)
    expire(guard)
    assert guard.expect(Clean) == EXPIRED
    assert stopped == {"alone": 1, "db": 1, "files": 2, "volume": 3}


def test_second_stop_of_everything_takes_the_place_of_a_pending_retry(guard):
    """The retry would send Clean again after new work has started."""
    guard.kernel.start_workload("obstacle", "")
    start_agent(guard, "db", stop_after(guard, "db", "obstacle"))
    expire(guard)
    guard.expect(StopFailed)
    guard.kernel.stop_workload("obstacle")
    due = after(guard, 0)
    guard.reconnect()
    guard.expect(Clean)
    assert guard.now == due
    guard.send(Heard())
    guard.send(Lease(guard.soon(3600)))
    assert guard.call(Run, "web", ["sleep", str(2 * RETRY_DELAY)], {}, [], LONG, answer=Ran).status == 0


def test_unit_without_processes_gets_its_stop_although_the_lease_ends_just_after_its_start(guard):
    """SIGKILL would end its ExecStop, which alone can stop it."""
    kernel, commands = guard.kernel, []
    kernel.systemd.unit("nfs").has_processes, kernel.times["exec"] = False, 0.01
    kernel.find_program = lambda one: commands.append([*one.argv]) or kernel.installed_program(one)
    guard.call(Run, "nfs", ["systemctl", "start", "nfs"], {}, [*KILL_UNIT, "nfs"], LONG, answer=Ran)
    expire(guard)
    assert guard.expect(Clean) == EXPIRED
    assert [one for one in commands if "show" not in one][1:] == [["systemctl", "stop", "nfs"]]


def test_processes_of_a_unit_that_needs_its_stop_are_killed_at_the_stop_timeout(guard):
    unit = guard.kernel.systemd.unit("nfs")
    unit.has_processes = False
    guard.send(StopPlan("nfs", "nfs", 0, [], 5.0))
    guard.call(Run, "nfs", ["systemctl", "start", "nfs"], {}, [*KILL_UNIT, "nfs"], LONG, answer=Ran)
    helper = Process(guard.kernel, "helper", "nfs", unit.group)
    helper.stop_time = LONG
    guard.sleep(2.0)
    expire(guard)
    guard.sleep(4.8)
    assert helper.is_alive
    guard.sleep(0.4)
    assert not helper.is_alive
    assert guard.expect(Clean) == EXPIRED


# Pauses.


def pause_beyond_the_lease(guard):
    guard.send(Lease(guard.soon(1.0)))
    guard.sleep(0)
    with guard.paused():
        guard.sleep(2.0)


def test_renewal_thaws_and_refusal_kills(guard):
    process = start(guard, "stubborn", ending=["true"])
    guard.send(AllowPause(LONG, is_fenced=True))
    pause_beyond_the_lease(guard)
    assert process.is_stopped
    guard.send(Lease(guard.soon(3600)))
    guard.sleep(0)
    assert not process.is_stopped
    pause_beyond_the_lease(guard)
    assert process.is_stopped
    due = after(guard, 0)
    guard.send(AllowPause(0.0))
    assert guard.expect(Clean) == EXPIRED
    assert (guard.now, process.is_alive) == (due, False)


@pytest.mark.parametrize(("ending", "seconds"), [(["true"], 0), ([], 3.0)], ids=["unfenced", "no renewal"])
def test_stop_command_without_a_fence_or_a_missing_renewal_stops_everything(guard, ending, seconds):
    process = start(guard, "stubborn", ending=ending)
    guard.send(AllowPause(3.0))
    pause_beyond_the_lease(guard)
    due = after(guard, seconds)
    assert guard.expect(Clean) == EXPIRED
    assert (guard.now, process.is_alive) == (due, False)
