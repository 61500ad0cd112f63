"""A shutdown keeps a container engine or libvirt only for the steps whose stop may need it."""

import pytest

from aisexec_guard.core.host_needs import NEEDS_ENGINE, NEEDS_LIBVIRT
from aisexec_guard.protocol import KILL_UNIT, Ran, Recalled, Run, Start, Started, Upgrade
from aisexec_tools.sim.guard.driver import GUARD_PROGRAM
from tests.unit.guard.virtual import TIMEOUT, VirtualGuardClient

BOTH = {NEEDS_ENGINE, NEEDS_LIBVIRT}


def agent(provider, name):
    return {"OCF_RESOURCE_PROVIDER": provider, "OCF_RESOURCE_TYPE": name}


def start_agent(guard, env):
    guard.call(Run, "step", ["agent", "a", "start"], env, ["agent", "a", "stop"], TIMEOUT, answer=Ran)


def start_unit(guard, stop_command):
    guard.kernel.systemd.unit("web").stop_command = stop_command
    guard.call(Run, "web", ["systemctl", "start", "web"], {}, [*KILL_UNIT, "web"], TIMEOUT, answer=Ran)


@pytest.mark.parametrize(
    ("env", "needs"),
    [
        (agent("heartbeat", "Filesystem") | {"OCF_RESKEY_directory": "/var/lib/docker"}, set()),
        (agent("heartbeat", "LVM-activate"), set()),
        (agent("aisexec", "dlm"), set()),
        (agent("linbit", "drbd"), set()),
        (agent("heartbeat", "docker"), {NEEDS_ENGINE}),
        (agent("heartbeat", "docker-compose"), {NEEDS_ENGINE}),
        (agent("heartbeat", "podman"), {NEEDS_ENGINE}),
        (agent("heartbeat", "VirtualDomain"), {NEEDS_LIBVIRT}),
        (agent("local", "shop"), BOTH),
        ({}, BOTH),  # a stop command
    ],
)
def test_needs_of_a_command(env, needs):
    guard = VirtualGuardClient()
    start_agent(guard, env)
    assert guard.kernel.systemd.needs == needs


def test_plain_program_and_plain_unit_need_nothing():
    guard = VirtualGuardClient()
    guard.call(Start, "program", ["sleep", "1000"], {}, [], answer=Started)
    start_unit(guard, "/usr/sbin/nginx -s quit")
    assert not guard.kernel.systemd.needs


def test_need_of_a_unit_is_known_before_its_start():
    guard = VirtualGuardClient()
    systemd, seen = guard.kernel.systemd, []
    systemd.on_starting = lambda unit: seen.append(set(systemd.needs))
    start_unit(guard, "/usr/bin/docker stop web")
    assert seen == [{NEEDS_ENGINE}]


@pytest.fixture
def forgetful():
    """A guard with a guest and a container that has ordered nothing, like one of release 2.1.0."""
    guard = VirtualGuardClient()
    start_agent(guard, agent("heartbeat", "VirtualDomain"))
    start_unit(guard, "/usr/bin/docker stop web")
    guard.sleep(5)
    guard.kernel.systemd.needs.clear()
    return guard


def test_upgraded_guard_finds_the_needs_of_running_steps(forgetful):
    forgetful.send(Upgrade([GUARD_PROGRAM, "new"], "9.0", "new"))
    forgetful.expect(Recalled)
    assert forgetful.wait(lambda: forgetful.kernel.systemd.needs == BOTH)


def test_successor_of_a_crashed_guard_keeps_what_its_stops_need(forgetful):
    forgetful.kill()
    assert VirtualGuardClient(after=forgetful).kernel.systemd.needs == BOTH
