"""Holds the simulator's fake kernel against the real one: each script runs unchanged on both.

A script names every report that it expects, and everything that the machine has at that point. If it passes
only on the real kernel, the fake is wrong.
"""

import signal
import sys
from contextlib import ExitStack

import pytest

from aisexec_guard.kernel.loop import PAUSE_MIN
from aisexec_guard.protocol import (
    KILL_UNIT,
    UNKNOWN_STATUS,
    AddAddress,
    Addressed,
    AllHeld,
    AllowPause,
    Busy,
    Ended,
    Held,
    Keep,
    Lease,
    Mount,
    Mounted,
    NameUnits,
    Ran,
    RemoveAddress,
    Run,
    Start,
    Started,
    Stop,
    StopFailed,
    Stopped,
    StopPlan,
    Unmount,
    Watched,
    WatchUnit,
)
from aisexec_tools.lab import Network
from tests.conftest import variant
from tests.drop_in import debian
from tests.harness import abilities
from tests.harness.cluster import prefix
from tests.harness.shared.unit.guard import EACH_RELEASE, SHORT, release
from tests.harness.shared.unit.guard import hardware as hardware
from tests.unit.guard.kernels import NEVER, InContainer, InSandbox, OnFakeKernel

MISSING = "missing cannot be started: No such file or directory"

WITH_AND_WITHOUT_CGROUPS = pytest.mark.parametrize(
    "machine", ["fake", variant("real"), variant("real with cgroups", tier="ci")], indirect=True
)
SYSTEMD = pytest.param("systemd", marks=[pytest.mark.tier("all"), pytest.mark.timeout(1800)])
"""The timeout includes creating the Debian tree."""
WITH_SYSTEMD = pytest.mark.parametrize("machine", ["fake", SYSTEMD], indirect=True)
BOTH_FAMILIES = pytest.mark.parametrize("address", ["10.77.0.100/24", variant("fd00:77::100/64")])


@pytest.fixture(params=["fake", variant("real", tier="ci")])
def machine(request, tmp_path):
    has_cgroups = "cgroups" in request.param
    if has_cgroups:
        abilities.require("cgroups")
    with ExitStack() as cleanup:
        if request.param == "fake":
            machine = OnFakeKernel()
        elif request.param == "systemd":
            if reason := debian.missing():
                pytest.skip(reason)
            if sys.version_info[:2] != InContainer.PYTHON:
                pytest.skip("needs the version of Python that the container has, for the compiled module")
            machine = InContainer(tmp_path, cleanup.enter_context(Network(prefix())).add_host(1), cleanup)
        else:
            hardware = request.getfixturevalue("hardware")
            machine = InSandbox(tmp_path, *hardware, cleanup, has_cgroups=has_cgroups)
        machine.gets()  # the kernel frees the previous sandbox's mounts with a delay
        yield machine
        machine.assert_silent()


def run(machine, *argv, component="web", ending=(), timeout=NEVER, keeps=True):
    return machine.guard.call(Run, component, [*argv], {}, [*ending], timeout, keeps, answer=Ran)[1:4]


def start(machine, *argv, component="web"):
    started = machine.guard.call(Start, component, [*argv], {}, [], answer=Started)
    assert started.problem == ""
    return started.number


def stop(machine, component="web", timeout=NEVER):
    return machine.guard.call(Stop, component, timeout, answer=Stopped).problem


# Processes.


@WITH_AND_WITHOUT_CGROUPS
def test_exit_status_and_output_are_reported(machine):
    assert run(machine, "finish", "3", "no such port") == (3, False, "no such port")
    number = start(machine, "finish", "1", "no such file")
    assert machine.guard.expect(Ended) == Ended(number, 1, "no such file")
    machine.has()


@WITH_AND_WITHOUT_CGROUPS
def test_missing_program_is_reported_once(machine):
    assert run(machine, "missing") == (127, False, MISSING)
    assert machine.guard.call(Start, "web", ["missing"], {}, [], answer=Started).problem == MISSING
    assert stop(machine) == ""
    machine.has()


@WITH_AND_WITHOUT_CGROUPS
def test_command_that_times_out_is_killed_with_its_child(machine):
    assert run(machine, "family", "parent", "child", timeout=1.0) == (-signal.SIGKILL, True, "")
    machine.gets()


@WITH_AND_WITHOUT_CGROUPS
@EACH_RELEASE
@pytest.mark.parametrize("how", ["double-fork", variant("background"), variant("new-session")])
def test_daemon_belongs_to_the_component_that_has_started_it(machine, how, cause):
    assert run(machine, how, "daemon", "0") == (0, False, "")
    assert run(machine, how, "other", "0", component="other") == (0, False, "")
    machine.gets(processes=["daemon", "other"])
    release(machine, cause, lambda: stop(machine))
    machine.has(processes=["other"] if cause == "request" else [])


@WITH_AND_WITHOUT_CGROUPS
@pytest.mark.parametrize(("status", "keeps"), [(0, False), (1, True)], ids=["check", "failed start"])
def test_only_a_successful_start_may_leave_a_process(machine, status, keeps):
    assert run(machine, "double-fork", "daemon", "0") == (0, False, "")
    assert run(machine, "double-fork", "left", str(status), keeps=keeps) == (status, False, "")
    machine.gets(processes=["daemon"])


@WITH_AND_WITHOUT_CGROUPS
@EACH_RELEASE
def test_program_that_ignores_sigterm_is_killed(machine, cause):
    start(machine, "stubborn", "server")
    machine.gets(processes=["server"])
    release(machine, cause, lambda: stop(machine, timeout=SHORT))
    machine.has()


@WITH_AND_WITHOUT_CGROUPS
def test_program_that_ignores_sigterm_keeps_its_stop_waiting(machine):
    start(machine, "stubborn", "server")
    machine.gets(processes=["server"])
    number = machine.guard.request(Stop, "web", NEVER)
    machine.sleep(SHORT)
    machine.assert_silent()
    machine.kill("server")
    assert machine.guard.expect(Stopped) == Stopped(number, "")


@WITH_AND_WITHOUT_CGROUPS
def test_suspended_program_ends_on_sigterm(machine):
    start(machine, "serve", "server")
    machine.gets(processes=["server"])
    machine.suspend("server")
    machine.gets(processes=["server"], frozen=["server"])
    assert stop(machine) == ""
    machine.has()


@WITH_AND_WITHOUT_CGROUPS
def test_child_of_a_killed_program_stays_until_the_stop(machine):
    number = start(machine, "family", "parent", "child")
    machine.gets(processes=["parent", "child"])
    machine.kill("parent")
    assert machine.guard.expect(Ended) == Ended(number, -signal.SIGKILL, "")
    machine.has(processes=["child"])
    assert stop(machine) == ""
    machine.has()


@WITH_AND_WITHOUT_CGROUPS
def test_only_kept_components_outlive_the_executive(machine):
    number = start(machine, "serve", "kept")
    start(machine, "serve", "other", component="other")
    machine.guard.send(Keep("web", "key"))
    machine.guard.send(Lease(machine.soon(NEVER), outlives=True))
    machine.assert_silent()
    machine.gets(processes=["kept", "other"])
    machine.guard.reconnect()
    held = set()
    while isinstance(report := machine.guard.expect(Held | AllHeld), Held):
        held.add(report)
    assert {one for one in held if one.key} == {Held("web", "key", number)}
    machine.gets(processes=["kept"])
    assert stop(machine) == ""


@WITH_AND_WITHOUT_CGROUPS
def test_pause_beyond_the_lease_freezes_until_the_renewal(machine):
    start(machine, "family", "parent", "child")
    assert add(machine, "10.77.0.100/24") == ""
    machine.guard.send(AllowPause(NEVER))
    machine.assert_silent()
    machine.gets(processes=["parent", "child"], addresses=["10.77.0.100"])
    with machine.guard.paused():
        machine.expire()
        machine.sleep(PAUSE_MIN + SHORT)
    machine.gets(processes=["parent", "child"], frozen=["parent", "child"])
    machine.guard.send(Lease(machine.soon(NEVER)))
    machine.gets(processes=["parent", "child"], addresses=["10.77.0.100"])


# Stop commands.


def start_workload(machine):
    assert run(machine, "start-workload", "vm", ending=["stop-workload", "vm"]) == (0, False, "")
    machine.has(workloads=["vm"])


@EACH_RELEASE
def test_stop_command_releases_its_workload(machine, cause):
    start_workload(machine)
    release(machine, cause, lambda: stop(machine))
    machine.has()


def test_failed_stop_command_is_reported_and_can_be_repeated(machine):
    start_workload(machine)
    machine.set_broken(is_broken=True)
    problem = "stop-workload vm failed with status 5: cannot"
    assert stop(machine) == problem
    machine.expire()
    assert machine.guard.expect(StopFailed) == StopFailed(f"web cannot be stopped: {problem}", ["web"])
    machine.has(workloads=["vm"])
    machine.set_broken(is_broken=False)
    machine.guard.reconnect()  # a new executive does not wait for the next retry
    machine.expect_clean("the daemon has exited")
    machine.has()


def test_stop_command_that_hangs_is_killed(machine):
    assert run(machine, "finish", "0", "", ending=["serve", "stopper"])[0] == 0
    assert stop(machine, timeout=1.0) == "serve stopper timed out: "
    machine.gets()
    assert run(machine, "finish", "0", "", ending=["finish", "0", ""])[0] == 0
    assert stop(machine) == ""


def test_missing_stop_command_is_a_failed_stop(machine):
    assert run(machine, "finish", "0", "", ending=["missing"])[0] == 0
    assert stop(machine) == f"missing failed with status 127: {MISSING}"


# Virtual IPs.


def add(machine, address, *, probes=True):
    return machine.guard.call(AddAddress, "ip", address, "", probes, answer=Addressed).problem


def remove(machine, address):
    return machine.guard.call(RemoveAddress, "ip", address, answer=Addressed).problem


def bare(address):
    return address.partition("/")[0]


@BOTH_FAMILIES
@EACH_RELEASE
def test_address_is_held_until_it_is_released(machine, address, cause):
    assert add(machine, address) == add(machine, address) == ""
    machine.has(addresses=[bare(address)])
    release(machine, cause, lambda: remove(machine, address))
    machine.has()


@BOTH_FAMILIES
def test_address_of_another_host_is_taken_only_without_probes(machine, address):
    machine.add_neighbours_address(address)
    assert add(machine, address).startswith(f"{address} is in use: ")
    machine.has()
    assert add(machine, address, probes=False) == ""
    machine.has(addresses=[bare(address)])


@BOTH_FAMILIES
def test_own_address_of_the_node_is_neither_taken_nor_removed(machine, address):
    machine.add_own_address(address)
    problem = f"{address}: this node already has it on eth0, outside cluster control; remove it"
    assert add(machine, address) == add(machine, address, probes=False) == problem
    assert remove(machine, address) == ""
    machine.has(addresses=[bare(address)])


@BOTH_FAMILIES
def test_deleted_address_returns_without_a_renewal(machine, address):
    assert add(machine, address) == ""
    machine.delete_address(address)
    machine.gets(addresses=[bare(address)])


def test_address_of_a_killed_guard_ends_with_its_lifetime(machine):
    assert add(machine, "10.77.0.100/24") == ""
    machine.guard.send(Lease(machine.soon(2.0)))
    machine.assert_silent()
    machine.crash()
    machine.has(addresses=["10.77.0.100"])
    machine.gets()
    machine.restart()


# Mounts.


def mount(machine, kind="disk"):
    device, file_system, options = {
        "disk": (machine.disk, "", ""), "tmpfs": ("tmpfs", "tmpfs", ""), "bind": (machine.other, "", "bind"),
    }[kind]  # fmt: skip
    machine.guard.send(StopPlan("files", "web", 0, [], NEVER))
    request = "files", device, machine.place, file_system, options, NEVER
    return machine.guard.call(Mount, *request, answer=Mounted).problem


def begin_unmount(machine, timeout=NEVER):
    machine.guard.request(Unmount, "files", machine.place, timeout)


def unmounted(machine):
    while isinstance(report := machine.guard.expect(Busy | Mounted), Busy):
        pass
    return report.problem


def unmount(machine, timeout=NEVER):
    begin_unmount(machine, timeout)
    return unmounted(machine)


EACH_KIND = pytest.mark.parametrize("kind", ["disk", "tmpfs", "bind"])


@EACH_KIND
@EACH_RELEASE
def test_file_system_is_mounted_until_it_is_released(machine, kind, cause):
    assert mount(machine, kind) == mount(machine, kind) == ""
    machine.has(mounts=["."], is_disk_busy=kind == "disk")
    release(machine, cause, lambda: unmount(machine))
    machine.has()


@EACH_KIND
def test_busy_file_system_waits_for_its_user(machine, kind):
    assert mount(machine, kind) == ""
    user = machine.use(machine.place, "user")
    begin_unmount(machine)
    assert machine.guard.expect(Busy).reason == f"{machine.place} is used by {user}"
    machine.has(processes=["user"], mounts=["."], is_disk_busy=kind == "disk")
    machine.kill("user")
    assert unmounted(machine) == ""
    machine.has()


@EACH_KIND
@EACH_RELEASE
def test_only_the_users_of_a_disk_are_killed_in_the_end(machine, kind, cause):
    assert mount(machine, kind) == ""
    machine.use(machine.place, "user")
    machine.use(machine.other, "other")
    release(machine, cause, lambda: unmount(machine, SHORT))
    machine.has(processes=["other"] if kind == "disk" else ["other", "user"])


def test_bind_mount_names_only_its_own_users(machine):
    assert mount(machine, "bind") == ""
    machine.use(machine.other, "other")
    user = machine.use(machine.place, "user")
    begin_unmount(machine)
    assert machine.guard.expect(Busy).reason == f"{machine.place} is used by {user}"
    machine.kill("user")
    assert unmounted(machine) == ""
    machine.has(processes=["other"])


@EACH_KIND
def test_covering_mount_is_reported_and_left_alone(machine, kind):
    assert mount(machine, kind) == ""
    machine.mount("tmpfs", machine.place)
    reason = f"{machine.place} is covered by a mount of tmpfs on {machine.place}: unmount that"
    assert machine.guard.expect(Ended)[1:] == (UNKNOWN_STATUS, reason)
    begin_unmount(machine, 0)
    assert machine.guard.expect(Busy).reason == reason
    machine.has(mounts=[".", "."], is_disk_busy=kind == "disk")
    machine.unmount(machine.place)
    assert unmounted(machine) == ""
    machine.has()


@pytest.mark.parametrize("kind", ["tmpfs", "bind"])
def test_nested_mount_is_named_and_left_alone_unless_it_is_in_a_disk(machine, kind):
    assert mount(machine, kind) == ""
    machine.mount("tmpfs", f"{machine.place}/inner")
    begin_unmount(machine, 0)
    assert machine.guard.expect(Busy).reason == f"{machine.place}/inner is mounted in {machine.place}"
    machine.has(mounts=[".", "inner"])
    machine.unmount(f"{machine.place}/inner")
    assert unmounted(machine) == ""
    machine.has()


def test_disk_is_not_released_while_another_namespace_has_a_copy(machine):
    assert mount(machine) == ""
    container = machine.copy_namespace("container")
    begin_unmount(machine)
    reason = f"{machine.place} is used by the mount namespace of {container}"
    assert machine.guard.expect(Busy).reason == reason
    machine.has(processes=["container"], is_disk_busy=True)
    machine.kill("container")
    assert unmounted(machine) == ""
    machine.has()


@pytest.mark.parametrize("kind", ["tmpfs", "bind"])
def test_copy_in_another_namespace_does_not_hold_up_other_file_systems(machine, kind):
    assert mount(machine, kind) == ""
    machine.copy_namespace("container")
    assert unmount(machine) == ""
    machine.has(processes=["container"])


def test_disk_is_not_released_while_a_bind_mount_of_it_exists(machine):
    assert mount(machine) == ""
    machine.mount(machine.place, machine.other, is_bind=True)
    machine.mount("tmpfs", machine.other)  # the guard cannot reach a covered mount
    begin_unmount(machine, 0)
    assert machine.guard.expect(Busy).reason == f"{machine.disk} is also mounted on {machine.other}"
    machine.has(is_disk_busy=True)
    machine.unmount(machine.other)
    assert unmounted(machine) == ""
    machine.has()


def test_disk_that_was_detached_by_hand_is_not_released_while_it_has_a_user(machine):
    assert mount(machine) == ""
    user = machine.use(machine.place, "user")
    machine.unmount(machine.place, is_lazy=True)
    assert machine.guard.expect(Ended).output == f"{machine.place} was unmounted outside cluster control"
    begin_unmount(machine, 0)
    assert machine.guard.expect(Busy).reason == f"{machine.place} is used by {user}"
    machine.has(processes=["user"], is_disk_busy=True)
    machine.kill("user")
    assert unmounted(machine) == ""
    machine.has()


@EACH_KIND
def test_mount_that_replaces_ours_is_left_alone(machine, kind):
    assert mount(machine, kind) == ""
    machine.unmount(machine.place)
    assert machine.guard.expect(Ended).output == f"{machine.place} was unmounted outside cluster control"
    machine.mount("tmpfs", machine.place)
    assert unmount(machine) == ""
    machine.has(mounts=["."])


@pytest.mark.parametrize("kind", ["tmpfs", "bind"])
def test_next_guard_leaves_a_mount_alone_that_has_got_the_id_of_ours(machine, kind):
    """Linux gives a new mount the lowest free id, and a file system without a disk the lowest free number."""
    assert mount(machine, kind) == ""
    machine.crash()
    machine.unmount(machine.place)
    source = machine.other if kind == "bind" else "tmpfs"
    machine.mount(source, f"{machine.place}/inner", is_bind=kind == "bind")
    machine.restart()
    machine.has(mounts=["inner"])


def test_foreign_mounts_are_neither_covered_nor_repeated(machine):
    machine.mount("tmpfs", machine.place)
    assert mount(machine).startswith(f"{machine.place} is already mounted from tmpfs: unmount it")
    assert unmount(machine) == ""
    machine.has(mounts=["."])
    machine.unmount(machine.place)
    machine.mount(machine.disk, machine.other)
    assert mount(machine).startswith(f"{machine.disk} is already mounted on {machine.other}: unmount it")
    container = machine.copy_namespace("container")
    machine.unmount(machine.other)
    assert mount(machine) == f"{machine.disk} is in use: the mount namespace of {container}"
    machine.has(processes=["container"], is_disk_busy=True)


@WITH_AND_WITHOUT_CGROUPS
def test_next_guard_releases_everything_on_record(machine):
    assert mount(machine) == add(machine, "10.77.0.100/24") == ""
    assert run(machine, "start-workload", "vm", component="vm", ending=["stop-workload", "vm"])[0] == 0
    start(machine, "stubborn", "server")
    left = {"workloads": ["vm"], "addresses": ["10.77.0.100"], "mounts": ["."], "is_disk_busy": True}
    machine.gets(processes=["server"], **left)
    machine.crash()
    machine.gets(**left)
    machine.restart()
    machine.has()


# systemd units.

UNIT = "web.service"


def systemctl(machine, *words, unit=UNIT, component="web"):
    keeps, ending = words[0] == "start", [*KILL_UNIT, unit]
    return run(machine, "systemctl", *words, unit, component=component, ending=ending, keeps=keeps)[0]


def start_unit(machine, kind):
    machine.install_unit(UNIT, kind)
    assert systemctl(machine, "start") == 0
    machine.gets(**{"workloads" if kind == "without processes" else "processes": [UNIT]})


@WITH_SYSTEMD
@EACH_RELEASE
@pytest.mark.parametrize("kind", ["stubborn", "without processes"])
def test_unit_is_active_until_it_is_released(machine, kind, cause):
    start_unit(machine, kind)
    release(machine, cause, lambda: stop(machine))
    machine.has()
    assert systemctl(machine, "is-active", "--quiet") == 3


@WITH_SYSTEMD
def test_systemctl_starts_shows_and_stops_a_unit(machine):
    start_unit(machine, "plain")
    assert systemctl(machine, "is-active", "--quiet") == 0
    assert systemctl(machine, "stop") == 0
    machine.has()
    assert systemctl(machine, "is-active", "--quiet") == 3
    assert stop(machine) == ""


@WITH_SYSTEMD
def test_missing_unit_does_not_start_and_needs_no_stop(machine):
    machine.remove_unit(UNIT)
    assert systemctl(machine, "start") != 0
    assert stop(machine) == ""


@WITH_SYSTEMD
def test_failed_unit_is_reported_and_systemd_does_not_restart_it(machine):
    start_unit(machine, "stubborn")
    number, problem = machine.guard.call(WatchUnit, "web", UNIT, answer=Watched)
    assert problem == ""
    machine.kill(UNIT)
    assert machine.guard.expect(Ended) == Ended(number, UNKNOWN_STATUS, "has ended: signal")
    machine.sleep(1.0)  # RestartSec= is 0.1 s
    machine.has()


@WITH_SYSTEMD
def test_unit_that_ran_before_is_taken_over_and_another_is_left_alone(machine):
    for name in (UNIT, "other.service"):
        machine.install_unit(name, "stubborn")
        machine.start_unit(name)
    machine.gets(processes=[UNIT, "other.service"])
    assert systemctl(machine, "start") == 0
    machine.expire()
    machine.expect_clean()
    machine.has(processes=["other.service"])


@WITH_SYSTEMD
def test_unit_ends_with_the_lease_while_systemd_does_not_answer(machine):
    start_unit(machine, "stubborn")
    with machine.stalled_systemd():
        machine.expire()
        machine.gets()
    machine.expect_clean()
    machine.has()


# Triggers.

SOCKET = "web.socket"


def is_active(machine, unit):
    return run(machine, "systemctl", "is-active", "--quiet", unit, component="probe", keeps=False)[0] == 0


@WITH_SYSTEMD
@pytest.mark.parametrize(("named", "service"), [(UNIT, UNIT), (SOCKET, UNIT), (SOCKET, "web@.service")])
def test_socket_and_its_service_are_released_together(machine, named, service):
    machine.install_unit(service, "plain")
    machine.install_socket(SOCKET, service)
    for cause in ("systemctl stop", "request", "lease", "crash"):
        machine.start_unit(SOCKET)
        assert systemctl(machine, "start", unit=named) == 0
        machine.connect(SOCKET)
        machine.wait(lambda: machine.state().processes, "the service runs")
        if cause == "systemctl stop":
            assert systemctl(machine, "stop", unit=named) == 0
        elif cause == "lease":
            with machine.stalled_systemd():
                machine.expire()
                machine.gets()
                machine.connect(SOCKET)
            machine.expect_clean()
        else:
            release(machine, cause, lambda: stop(machine))
        assert not is_active(machine, SOCKET)
        machine.connect(SOCKET)
        machine.has()


@WITH_SYSTEMD
def test_second_hop_and_unit_of_another_service_are_left_alone(machine):
    machine.install_unit(UNIT, "plain")
    for name in (SOCKET, "second.socket"):
        machine.install_socket(name, UNIT)
    machine.start_unit("second.socket")
    assert systemctl(machine, "start", unit=SOCKET) == 0
    assert stop(machine) == ""
    assert is_active(machine, "second.socket")

    assert systemctl(machine, "start", unit=SOCKET) == 0
    machine.guard.send(NameUnits({UNIT: 1}, is_last=False))
    machine.guard.send(NameUnits({SOCKET: 2}, is_first=False))
    assert run(machine, "systemctl", "start", UNIT, component="other")[0] == 0
    machine.gets(processes=[UNIT])
    assert systemctl(machine, "stop", unit=SOCKET) == 0
    assert stop(machine) == ""
    assert not is_active(machine, SOCKET)
    machine.has(processes=[UNIT])
