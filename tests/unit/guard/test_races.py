"""Tests orders of events in which the guard's core has once gone wrong, on the fake kernel."""

from aisexec_guard.protocol import (
    KILL_UNIT,
    AddAddress,
    Addressed,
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
    StopPlan,
    Unmount,
)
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
