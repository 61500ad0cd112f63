"""A fake RDMA network, whose endpoints replace `aisexec.net.rdma.endpoint.Endpoint`.

It has the properties that matter to the transport: a datagram above the MTU or to an old queue pair vanishes,
a node receives its own multicasts, and each endpoint has a new queue pair number.
"""

from __future__ import annotations

import itertools
import os
from contextlib import suppress

import pytest

from aisexec.net.addresses import SockAddr
from aisexec.net.rdma import transport
from aisexec.net.rdma.endpoint import Found, NotFound, PortDownError
from aisexec.net.rdma.port import Port, RdmaError
from aisexec.net.rdma.queue_pair import Route
from aisexec.net.settings import NetworkSettings, Security
from tests.unit.net.support import free_port

REAL_ADDRESSES = os.environ.get("AISEXEC_TEST_RDMA_ADDRESSES", "").split()
"""Three local addresses on an RDMA port. With them, the tests that do not steer the fake use that port."""

PORT = Port("fake0/1", is_active=True, mtu=1024, is_ethernet=True)
GROUP = "239.192.77.3"
MULTICAST_QPN = 0xFFFFFF


def three_nodes(*, multicast: bool, security: Security | None = None) -> dict[int, NetworkSettings]:
    """Return the settings of three nodes."""
    members = dict(enumerate(REAL_ADDRESSES or ["127.0.0.11", "127.0.0.12", "127.0.0.13"], 1))
    port, group = free_port(), GROUP if multicast else ""
    return {
        nodeid: NetworkSettings(
            "iba", nodeid, address, port, mcast_address=group, members=members, security=security, dscp=46
        )
        for nodeid, address in members.items()
    }


def use_any_network(monkeypatch: pytest.MonkeyPatch) -> None:
    """Install a fake network, unless there is a real one."""
    if not REAL_ADDRESSES:
        Fabric(monkeypatch)


class Fabric:
    """The network. Its attributes are the faults that a test can set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.endpoints: dict[str, FakeEndpoint] = {}
        self.ports: dict[str, Port] = {}
        """The ports that differ from PORT, by address."""
        self.unplugged: set[str] = set()
        """The addresses that reach nothing, although their ports are active."""
        self.switch_mtu = 4096
        self.resolves = True
        """False while lookups fail, as without a subnet manager."""
        self.refusal: RdmaError | None = None
        """The error with which opening an endpoint fails."""
        self.lookups = 0
        self.numbers = itertools.count(17)
        monkeypatch.setattr(transport, "Endpoint", lambda *arguments: FakeEndpoint(self, *arguments))
        monkeypatch.setattr(transport, "require_device", lambda: None)

    def connects(self, source: str, target: str) -> bool:
        return all(
            each not in self.unplugged and self.ports.get(each, PORT).is_active for each in (source, target)
        )


class FakeEndpoint:
    """One node's endpoint. `failure` is raised by the next call, and `room` limits each send."""

    def __init__(self, fabric: Fabric, local: SockAddr, group: SockAddr | None, mtu: int, dscp: int) -> None:
        if fabric.refusal is not None:
            raise fabric.refusal
        self._fabric, self.local = fabric, local
        self.port = fabric.ports.get(local[0], PORT)
        if not self.port.is_active:
            raise PortDownError(self.port)
        assert local[0] not in fabric.endpoints
        fabric.endpoints[local[0]] = self
        self.mtu = min(mtu, self.port.mtu)
        self.qpn = next(fabric.numbers)
        self.failure: RdmaError | None = None
        self.room = 1024
        self.routes: dict[int, str] = {}
        """The target of each address handle that has not been released."""
        self.group_address = group and group[0]
        self.group = group and self._route(group[0], MULTICAST_QPN)
        self._arrived: list[tuple[bytes, int]] = []
        self._lookups: dict[SockAddr, int | str | None] = {}
        """The outcome of each running lookup: a queue pair number, a reason, or None for no answer."""
        self.datagrams_descriptor = os.eventfd(0, os.EFD_NONBLOCK)
        self.events_descriptor = os.eventfd(0, os.EFD_NONBLOCK)

    def _route(self, target: str, qpn: int) -> Route:
        self.routes[handle := next(self._fabric.numbers)] = target
        return Route(handle, qpn, 0)

    def _check(self) -> None:
        assert self._fabric.endpoints.get(self.local[0]) is self, "the endpoint is closed"
        if self.failure is not None:
            raise self.failure

    def close(self) -> None:
        assert self._fabric.endpoints.pop(self.local[0]) is self
        os.close(self.datagrams_descriptor)
        os.close(self.events_descriptor)

    def query_port(self) -> Port:
        self._check()
        return self._fabric.ports.get(self.local[0], PORT)

    def send(self, route: Route, datagrams: list[bytes]) -> int:
        self._check()
        assert all(len(each) <= self.mtu for each in datagrams)
        fabric, target, taken = self._fabric, self.routes[route.handle], datagrams[: self.room]
        for address, other in fabric.endpoints.items():
            mtu = min(fabric.switch_mtu, *(fabric.ports.get(at, PORT).mtu for at in (address, self.local[0])))
            is_target = target == other.group_address or (target, route.qpn) == (address, other.qpn)
            if is_target and fabric.connects(self.local[0], address):
                for each in taken:
                    if len(each) <= mtu:
                        other.inject(each, self.qpn)
        return len(taken)

    def inject(self, datagram: bytes, qpn: int) -> None:
        """Let a datagram arrive from a queue pair."""
        self._arrived.append((datagram, qpn))
        os.eventfd_write(self.datagrams_descriptor, 1)

    def receive(self) -> list[tuple[bytes, int]]:
        self._check()
        with suppress(BlockingIOError):
            os.eventfd_read(self.datagrams_descriptor)
        arrived, self._arrived = self._arrived, []
        return arrived

    def release(self, route: Route) -> None:
        self._check()
        del self.routes[route.handle]

    def look_up(self, address: SockAddr) -> NotFound | None:
        self._check()
        assert address not in self._lookups
        fabric = self._fabric
        fabric.lookups += 1
        if not fabric.resolves:
            return NotFound(address, "no path")
        self._lookups[address] = None
        if fabric.connects(self.local[0], address[0]):
            other = fabric.endpoints.get(address[0])
            self._lookups[address] = other.qpn if other and other.local == address else "nothing listens"
            os.eventfd_write(self.events_descriptor, 1)
        return None

    def cancel_lookup(self, address: SockAddr) -> None:
        self._check()
        del self._lookups[address]

    def handle_events(self) -> list[Found | NotFound]:
        self._check()
        with suppress(BlockingIOError):
            os.eventfd_read(self.events_descriptor)
        ended = {address: outcome for address, outcome in self._lookups.items() if outcome is not None}
        self._lookups = {address: None for address in self._lookups if address not in ended}
        return [
            NotFound(at, outcome) if isinstance(outcome, str) else Found(at, self._route(at[0], outcome))
            for at, outcome in ended.items()
        ]
