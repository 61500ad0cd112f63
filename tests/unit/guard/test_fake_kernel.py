"""Tests that each kind of resource comes and goes on the fake kernel, however its release is asked for."""

import pytest

from aisexec_guard.protocol import (
    KILL_UNIT,
    AddAddress,
    Addressed,
    Clean,
    Lease,
    Mount,
    Mounted,
    Ran,
    Recalled,
    Run,
    Start,
    Started,
    Stop,
    Stopped,
    Upgrade,
)
from aisexec_tools.sim.guard.driver import GUARD_PROGRAM
from tests.unit.guard.virtual import VirtualGuardClient

KINDS = {
    "program": (Started, Start, ["stubborn"], {}, []),
    "daemon": (Ran, Run, ["daemon", "web"], {}, [], 5.0),
    "agent": (Ran, Run, ["agent", "db", "start"], {}, ["agent", "db", "stop", "1"], 5.0),
    "unit": (Ran, Run, ["systemctl", "start", "web.service"], {}, [*KILL_UNIT, "web.service"], 5.0),
    "address": (Addressed, AddAddress, "192.0.2.1/24", ""),
    "disk": (Mounted, Mount, "/dev/sdb", "/srv", "", "", 5.0),
    "fuse": (Mounted, Mount, "server:/", "/srv", "fuse.sshfs", "", 5.0),
}


@pytest.mark.parametrize("cause", ["request", "expiry", "crash", "exit", "upgrade and expiry"])
@pytest.mark.parametrize("kind", KINDS)
def test_resource_is_held_until_it_is_released(kind, cause):
    client = VirtualGuardClient()
    answer, request, *members = KINDS[kind]
    assert not client.call(request, "web", *members, answer=answer)[1]
    if "upgrade" in cause:
        client.send(Upgrade([GUARD_PROGRAM, "new"], "1.6.1", "new"))
        assert client.expect(Recalled).release == "1.6.1"
    client.sleep(10)
    assert list(client.kernel.holdings) == ["web"]
    if cause == "request":
        assert not client.call(Stop, "web", 3.0, answer=Stopped).problem
    elif cause == "crash":
        client.kill()
        client = VirtualGuardClient(after=client)
    elif cause == "exit":
        client.close()
    else:
        client.send(Lease(client.soon(1)))
        client.expect(Clean)
    assert not client.kernel.holdings
    assert not client.kernel.processes
