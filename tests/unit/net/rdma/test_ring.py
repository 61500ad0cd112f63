"""Three daemons' drivers form a ring over the RDMA transport, on the fake network."""

from __future__ import annotations

import pytest

from aisexec.net.rdma import transport
from aisexec.totem.settings import Settings
from aisexec_ipc.server.server import Server
from tests.harness.shared.unit.loopback_ring import MEMBERS, SECURITY, Ring
from tests.unit.net.rdma.fake import PORT, Fabric


def test_ring_splits_and_merges_when_a_link_goes_down_and_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Server, "start", lambda self: None)
    monkeypatch.setattr(transport, "TICK", 0.1)
    fabric = Fabric(monkeypatch)
    fabric.ports = dict.fromkeys(MEMBERS.values(), PORT._replace(mtu=256))  # longer frames are fragmented
    ring = Ring(Settings(token=0.5, token_retransmit=0.1, consensus=0.6, downcheck=0.05), SECURITY, "iba")
    third = ring.drivers[3]._executive

    def wait_for(*rings: tuple[int, ...]) -> None:
        ring.wait(lambda: all(ring.totem(nodeid).members == each for each in rings for nodeid in each))

    try:
        for driver in ring.drivers.values():
            driver.start()
        wait_for((1, 2, 3))
        with monkeypatch.context() as fault:
            fault.setitem(fabric.ports, MEMBERS[3], PORT._replace(is_active=False))
            wait_for((1, 2), (3,))
            ring.wait(lambda: not third.link_up)
        wait_for((1, 2, 3))
        assert third.link_up
    finally:
        for driver in ring.drivers.values():
            driver.shut_down("test over", leave=False)
        ring.wait(lambda: all(driver.finished.is_set() for driver in ring.drivers.values()))
    assert [driver.exit_code for driver in ring.drivers.values()] == [0, 0, 0]
    assert fabric.endpoints == {}
