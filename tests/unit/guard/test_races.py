"""Tests orders of events in which the guard's core has once gone wrong, on the fake kernel."""

import pytest

from aisexec_guard.protocol import (
    KILL_UNIT,
    AddAddress,
    Addressed,
    Alive,
    AllHeld,
    Clean,
    Ended,
    Held,
    Keep,
    Lease,
    Mount,
    Mounted,
    Ran,
    Run,
    Start,
    Started,
    StopFailed,
    StopPlan,
    Unmount,
    Upgrade,
)
from aisexec_tools.sim.guard.driver import GUARD_PROGRAM
from tests.unit.guard.virtual import VirtualGuardClient

ADDRESS = "192.0.2.1/24"


def test_two_queries_of_a_unit_do_not_cause_each_other_forever():
    client = VirtualGuardClient()
    client.kernel.times["exec"] = 0.01
    client.kernel.systemd.unit("web").start_time = 1.0
    for _ in range(2):
        client.request(Run, "web", ["systemctl", "start", "web"], {}, [*KILL_UNIT, "web"], 5.0)
    assert [client.expect(Ran).status for _ in range(2)] == [0, 0]
    assert client.wait(lambda: not client.kernel.processes, 1)


def test_new_mount_with_the_identity_of_a_lost_one_is_left_alone():
    client = VirtualGuardClient()
    mounts = client.kernel.mounts
    client.call(Mount, "files", "/dev/sdb", "/srv", "", "", 5.0, answer=Mounted)
    own = mounts.at("/srv")
    mounts.unmount(own)
    client.expect(Ended)
    assert mounts.mount("/dev/sdb", "/mnt").identity == own.identity
    assert "also mounted on /mnt" in client.call(Unmount, "files", "/srv", 1.0, answer=Mounted).problem
    assert mounts.is_mounted("/mnt")


def test_each_of_two_requests_for_an_address_is_answered():
    client = VirtualGuardClient()
    client.kernel.times["probe"] = 0.1
    first, second = (client.request(AddAddress, "ip", ADDRESS, "") for _ in range(2))
    assert {client.expect(Addressed).number for _ in range(2)} == {first, second}


def test_new_executive_gets_no_answer_to_a_request_of_the_old_one():
    client = VirtualGuardClient()
    client.kernel.times["probe"] = 0.1
    client.request(AddAddress, "ip", ADDRESS, "")
    client.reconnect()
    client.expect(Clean)


def test_steps_that_are_not_kept_stop_in_order_when_the_executive_exits():
    client = VirtualGuardClient()
    client.send(Lease(client.soon(60), True))
    client.call(Start, "kept", ["sleep", "99"], {}, [], answer=Started)
    client.send(Keep("kept", "key"))
    for position, component in enumerate(("disk", "program")):
        client.send(StopPlan(component, "db", position, [], 3.0))
    client.call(Mount, "disk", "/dev/sdb", "/srv", "", "", 5.0, answer=Mounted)
    client.call(Start, "program", ["stubborn"], {}, [], answer=Started)
    client.reconnect()
    assert [client.expect(Held).component for _ in range(3)] == ["disk", "kept", "program"]
    client.expect(AllHeld)
    assert client.wait(lambda: not client.kernel.mounts.is_mounted("/srv"), 4)
    assert list(client.kernel.holdings) == ["kept"]


@pytest.mark.parametrize("source", ["/dev/sdb", "nas:/srv"])
@pytest.mark.parametrize("is_same", [True, False])
def test_repeated_request_adopts_a_redone_mount_only_of_the_same_source(source, is_same):
    client = VirtualGuardClient()
    mounts = client.kernel.mounts
    client.call(Mount, "files", source, "/srv", "", "", 5.0, answer=Mounted)
    mounts.unmount(mounts.at("/srv"))
    client.expect(Ended)
    mounts.mount(source if is_same else f"{source}2", "/srv", "files" if is_same else "")
    assert (
        bool(client.call(Mount, "files", source, "/srv", "", "", 5.0, answer=Mounted).problem) is not is_same
    )
    assert not client.call(Unmount, "files", "/srv", 1.0, answer=Mounted).problem
    assert mounts.is_mounted("/srv") is not is_same


def test_restarted_executive_hears_alive_only_when_the_inherited_lease_expires():
    """The executive learns in no other way that its services are being stopped."""
    client = VirtualGuardClient()
    until = client.soon(5)
    client.send(Lease(until, True))
    client.call(Run, "db", ["agent", "db", "start"], {}, ["agent", "db", "stop", "8"], 1.0, answer=Ran)
    client.send(Keep("db", "key"))
    client.reconnect()
    client.send(Upgrade([GUARD_PROGRAM, "new"], "1.6.1", "new"))
    assert client.wait(lambda: Alive in map(type, client.reports))
    assert (client.now, client.driver.upgrades) == (pytest.approx(until), 1)


def test_mount_that_succeeds_long_after_its_guard_has_crashed_is_unmounted():
    client = VirtualGuardClient()
    client.kernel.inject("hang mount", "", 30)
    client.request(Mount, "files", "/dev/sdb", "/srv", "", "", 60.0)
    assert client.wait(lambda: client.kernel.processes)
    client.kill()
    client = VirtualGuardClient(after=client, waits=False)
    assert client.wait(lambda: Clean in map(type, client.reports))
    assert StopFailed in map(type, client.reports)
    assert not client.kernel.mounts.is_mounted("/srv")


def test_component_whose_start_is_unanswered_is_not_kept():
    client = VirtualGuardClient()
    client.send(Lease(client.soon(60), True))
    client.kernel.inject("slow exec", "", 1)
    client.request(Start, "web", ["sleep", "99"], {}, [])
    client.send(Keep("web", "key"))
    client.reconnect()
    client.expect(Clean)


@pytest.mark.parametrize("is_shared", [False, True])
def test_unmount_is_not_forced_on_a_later_mount_of_the_same_file_system(is_shared, monkeypatch):
    client, aborted = VirtualGuardClient(), []
    mounts = client.kernel.mounts
    monkeypatch.setattr(mounts, "_abort", aborted.append)
    client.call(Mount, "files", "server:/", "/srv", "nfs", "", 5.0, answer=Mounted)
    if is_shared:
        mounts.mount("/srv", "/mnt", is_bind=True)
    assert client.call(Unmount, "files", "/srv", 0.0, answer=Mounted).problem == ""
    assert bool(aborted) != is_shared
