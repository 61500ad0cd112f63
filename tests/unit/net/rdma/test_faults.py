"""Tests of the RDMA transport's reactions to faults, on the fake network and with ticks under test control.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace

import gevent
import pytest

from aisexec.net import single_link
from aisexec.net.base import LinkChange, NetError
from aisexec.net.interfaces import Interface
from aisexec.net.limits import RECEIVE_SIZE_MAX
from aisexec.net.rdma import abi, port, transport, wire
from aisexec.net.rdma.limits import HELD_FRAMES_MAX, LOOKUP_TICKS, PINGS_MISSED, PINGS_MISSED_WARNED
from aisexec.net.rdma.port import RdmaError
from aisexec.net.settings import NetworkSettings, Security
from tests.unit.net.rdma.fake import PORT, Fabric, FakeEndpoint, three_nodes
from tests.unit.net.support import Node, frame

TOKEN, MCAST = 0, 1
ONE, TWO, THREE = "127.0.0.11", "127.0.0.12", "127.0.0.13"
DOWN = PORT._replace(is_active=False)


class Ring:
    """Three transports on a fake network."""

    def __init__(self, fabric: Fabric) -> None:
        self.fabric = fabric
        self.nodes: dict[int, Node] = {}

    def __getitem__(self, nodeid: int) -> Node:
        return self.nodes[nodeid]

    def start(self, *, multicast: bool = False, **changes: object) -> None:
        for settings in three_nodes(multicast=multicast).values():
            self.add(replace(settings, **changes))
        self.tick()

    def add(self, settings: NetworkSettings) -> None:
        if settings.nodeid in self.nodes:
            self[settings.nodeid].transport.close()
        self.nodes[settings.nodeid] = Node(settings).start()

    def endpoint(self, nodeid: int) -> FakeEndpoint:
        return self.fabric.endpoints[self[nodeid].settings.local_address]

    def settle(self) -> None:
        """Run the event loop until no descriptor is readable."""
        gevent.idle(gevent.get_hub().loop.MINPRI)

    def tick(self, count: int = 1) -> None:
        for _ in range(count):
            self.settle()
            for node in self.nodes.values():
                node.transport.on_tick()
        self.settle()

    def reaches(self, source: int, target: int, size: int = 10) -> bool:
        self[target].received.clear()
        self[source].transport.unicast(target, [frame(TOKEN, bytes(size))])
        self.settle()
        return self[target].frames == [frame(TOKEN, bytes(size))]

    def logged(self, nodeid: int, text: str) -> int:
        return sum(text in line for _, line in self[nodeid].log)


@pytest.fixture
def ring(monkeypatch: pytest.MonkeyPatch) -> Iterator[Ring]:
    monkeypatch.setattr(transport, "TICK", 3600.0)
    monkeypatch.setattr(single_link, "BIND_PAUSE", 0.0001)
    made = Ring(Fabric(monkeypatch))
    yield made
    for node in made.nodes.values():
        node.transport.close()
    assert made.fabric.endpoints == {}


def test_healthy_nodes_need_no_further_lookups_and_log_no_warning(ring: Ring) -> None:
    ring.start(multicast=True)
    before = ring.fabric.lookups
    ring.tick(2 * PINGS_MISSED_WARNED)
    ring[1].transport.broadcast([frame(MCAST)])
    ring.settle()
    assert ring.fabric.lookups == before
    assert [node.frames for node in ring.nodes.values()] == [[], [frame(MCAST)], [frame(MCAST)]]
    assert ring[1].transport.stats.own_echoes == 1
    assert ring[1].warnings == []
    assert ring.logged(1, "Using RDMA port fake0/1: multicast group 239.192.77.3, datagrams of 1024 bytes.")


def test_restarted_node_is_found_without_a_tick(ring: Ring) -> None:
    ring.start()
    ring.add(ring[2].settings)
    ring.settle()
    assert ring.reaches(1, 2)
    assert sorted(ring.endpoint(1).routes.values()) == [TWO, THREE]


def test_newest_frames_wait_for_a_lookup(ring: Ring) -> None:
    ring.start()
    ring.add(ring[1].settings)
    frames = [frame(TOKEN, b"%d" % number) for number in range(HELD_FRAMES_MAX + 5)]
    ring[1].transport.unicast(2, frames)
    ring.settle()
    assert ring[2].frames == frames[5:]


def test_dead_node_gets_no_datagrams_until_it_returns(ring: Ring) -> None:
    ring.start()
    ring.fabric.unplugged.add(THREE)
    ring.tick(PINGS_MISSED + LOOKUP_TICKS + 2)
    assert list(ring.endpoint(1).routes.values()) == [TWO]
    ring[1].transport.unicast(3, [frame(TOKEN, b"stale")])
    ring.tick(20)
    assert ring.logged(1, f"Cannot reach node 3 at {THREE} over RDMA: it does not answer.") == 1
    ring.fabric.unplugged.clear()
    ring.tick(LOOKUP_TICKS + 1)
    assert ring[3].frames == []
    assert ring.reaches(1, 3)
    assert ring.reaches(3, 1)


def test_forged_datagrams_neither_break_a_route_nor_flood_lookups(ring: Ring) -> None:
    ring.start()
    ring.fabric.resolves = False
    before = ring.fabric.lookups
    for qpn in range(1000, 1100):
        ring.endpoint(1).inject(wire.Encoder(TWO, ring[1].settings.port, 1024, 0).pong, qpn)
    ring.settle()
    assert ring.fabric.lookups == before + 1
    ring.tick(2 * PINGS_MISSED)
    assert ring.reaches(1, 2)


@pytest.mark.parametrize("multicast", [False, True])
def test_datagrams_fit_the_smallest_port(ring: Ring, multicast: bool) -> None:
    ring.fabric.ports = {ONE: PORT._replace(mtu=4096), TWO: PORT._replace(mtu=4096)}
    ring.start(multicast=multicast, mtu=4096)
    ring[1].transport.broadcast([frame(MCAST, bytes(4000))])
    ring.settle()
    assert ring[2].frames == ring[3].frames == [frame(MCAST, bytes(4000))]
    before = ring[1].transport.stats.sent_frames
    assert ring.reaches(1, 2, 4000)
    assert ring[1].transport.stats.sent_frames == before + 1


def test_switch_with_a_small_mtu_is_named(ring: Ring) -> None:
    ring.fabric.switch_mtu = 512
    ring.start()
    ring.tick(PINGS_MISSED_WARNED + 1)
    assert ring.logged(1, f"RDMA finds node 2 at {TWO}, but it does not answer datagrams of 1024 bytes.")
    assert ring.reaches(1, 2)


def test_changed_mtu_reopens_the_port(ring: Ring) -> None:
    ring.start()
    ring.fabric.ports[ONE] = PORT._replace(mtu=512)
    ring.tick(3)
    assert ring.reaches(1, 2, 900)
    assert ring.reaches(2, 1, 900)


@pytest.mark.parametrize("cause", ["port", "interface"])
def test_link_goes_down_and_up(ring: Ring, monkeypatch: pytest.MonkeyPatch, cause: str) -> None:
    ring.start()
    first, find = ring[1].transport, transport.find_interface
    with monkeypatch.context() as fault:
        if cause == "port":
            fault.setitem(ring.fabric.ports, ONE, DOWN)
        else:
            down = Interface("eth0", 2, up=False)
            fault.setattr(transport, "find_interface", lambda at, name: down if at == ONE else find(at, name))
        assert [first.check() for _ in range(3)] == [LinkChange.NONE, LinkChange.DOWN, LinkChange.NONE]
        assert first.descriptor == -1
        assert not ring.reaches(1, 2)
        assert first.stats.send_errors == 1
        first.unicast(1, [frame(TOKEN)])
        assert first.receive() == [(frame(TOKEN), ONE)]
    ring.tick()
    assert [first.check(), first.check()] == [LinkChange.UP, LinkChange.NONE]
    assert ring.reaches(1, 2)
    assert ring.reaches(2, 1)
    assert len(ring[1].warnings) == 1


def test_short_outage_is_repaired_without_totem(ring: Ring) -> None:
    ring.start()
    ring.fabric.ports[ONE] = DOWN
    assert ring[1].transport.check() is LinkChange.NONE
    ring.fabric.ports.clear()
    ring.tick()
    assert ring.reaches(2, 1)
    assert ring[1].transport.check() is LinkChange.NONE


@pytest.mark.parametrize("call", ["broadcast", "receive", "on_tick", "check", "reconfigure"])
def test_failed_queue_pair_is_replaced(ring: Ring, call: str) -> None:
    ring.start()
    ring.endpoint(1).failure = RdmaError("sending failed: local QP operation error")
    ring.fabric.refusal = RdmaError("this machine has no RDMA device")
    arguments = {"broadcast": [[frame(MCAST)]], "reconfigure": [replace(ring[1].settings, members={1: ONE})]}
    getattr(ring[1].transport, call)(*arguments.get(call, []))
    assert ring.logged(1, "will reopen it as soon as possible: sending failed: local QP operation error.")
    ring[1].transport.reconfigure(ring[1].settings)
    ring.tick(3)
    assert ring.logged(1, "Cannot reopen the RDMA port: this machine has no RDMA device.") == 1
    ring.fabric.refusal = None
    ring.tick()
    assert ring.reaches(1, 2)
    assert ring.reaches(3, 1)


def test_full_send_queue_drops_and_counts(ring: Ring) -> None:
    ring.start()
    ring.endpoint(1).room = 2
    ring[1].transport.unicast(2, [frame(TOKEN)] * 5)
    assert ring[1].transport.stats.send_dropped == 3
    assert ring.logged(1, "The send queue of RDMA port fake0/1 is full")


def test_foreign_unlisted_and_oversized_datagrams_are_counted(ring: Ring) -> None:
    ring.start(multicast=True)
    ours = ring[1].settings.port
    for datagram in (
        b"",
        frame(MCAST, bytes(100)),
        *wire.Encoder("192.0.2.9", ours, 1024, 0).split([frame(MCAST)], 1024),
        *wire.Encoder(TWO, ours + 1, 1024, 0).split([frame(MCAST)], 1024),
        *wire.Encoder(TWO, ours, 1024, 0).split([bytes(RECEIVE_SIZE_MAX + 1)], 1024),
    ):
        ring.endpoint(1).inject(datagram, ring.endpoint(2).qpn)
    ring.settle()
    stats = ring[1].transport.stats
    assert (stats.refused["foreign"], stats.rejected_unlisted, stats.rejected_oversized) == (2, 2, 1)
    assert ring[1].frames == []
    assert ring.logged(1, "Packet rejected from 192.0.2.9: the address is not in the nodelist.")
    assert ring.logged(1, f"Packet rejected from {TWO}: it uses mcastport {ours + 1}.")


def test_frames_are_encrypted_and_plain_ones_refused(ring: Ring) -> None:
    ring.start(security=Security("aes256", bytes(range(200)), "a file"))
    ring[1].transport.unicast(2, [frame(TOKEN, b"secret" * 400)])
    datagrams = [datagram for datagram, _ in ring.endpoint(2).receive()]
    assert len(datagrams) == 3
    assert b"secret" not in b"".join(datagrams)
    for datagram in wire.Encoder(ONE, ring[1].settings.port, 1024, 0).split([b"", frame(TOKEN)], 1024):
        ring.endpoint(2).inject(datagram, ring.endpoint(1).qpn)
    ring.settle()
    assert ring[2].frames == []
    assert ring[2].transport.stats.refused["foreign"] == 2


def test_node_starts_isolated_without_a_link(ring: Ring) -> None:
    ring.fabric.ports[ONE] = DOWN
    ring.start()
    assert ring[1].warnings == [
        "RDMA port fake0/1 is not active; check the cable. This node is isolated until the link is up."
    ]
    ring.fabric.ports.clear()
    ring.tick()
    assert ring.reaches(2, 1)


@pytest.mark.parametrize("may_pass", [False, True])
def test_start_fails_without_a_port(ring: Ring, may_pass: bool) -> None:
    ring.fabric.refusal = RdmaError("there is no port", "buy one", may_pass=may_pass)
    node = Node(three_nodes(multicast=False)[1])
    with pytest.raises(NetError, match=r"^Cannot start transport iba: there is no port; buy one\.$"):
        node.start()
    assert bool(node.retries) == may_pass


def test_missing_library_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(abi, "IBVERBS", "libibverbs.so.999")
    with pytest.raises(NetError, match=r"cannot be loaded \(libibverbs.so.999: .*install libibverbs1"):
        Node(three_nodes(multicast=False)[1]).start()
    with pytest.raises(RdmaError, match="cannot be loaded"):
        port.find_port("192.0.2.1", 0)


def test_other_transports_do_not_load_the_binding() -> None:
    script = "import sys, aisexec.start, aisexec.checking; sys.exit('aisexec.net.rdma.abi' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], timeout=120).returncode == 0
