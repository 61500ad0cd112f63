"""A ring of three drivers in one process, on loopback addresses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import gevent

from aisexec.loop.driver import Driver
from aisexec.net.settings import NetworkSettings, Security
from aisexec.net.transports import create_transport
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.totem.settings import Settings
from tests.unit.net.support import TIMEOUT, free_port

MEMBERS = {1: "127.0.0.11", 2: "127.0.0.12", 3: "127.0.0.13"}

SECURITY = Security("sha256", b"k" * 128, "a test")


class Disk:
    def store(self, seq: int) -> str | None:
        return None


class Ring:
    """Three drivers without clients."""

    def __init__(self, settings: Settings, security: Security | None, kind: Any = "udpu") -> None:
        port = free_port()
        self.drivers: dict[int, Driver] = {}
        self.log: list[str] = []
        for nodeid in MEMBERS:
            network = NetworkSettings(kind, nodeid, MEMBERS[nodeid], port, members=MEMBERS, security=security)
            transport = create_transport(network, lambda priority, text: self.log.append(text))
            self.drivers[nodeid] = Driver(
                lambda buffers, nodeid=nodeid: Executive(  # type: ignore[misc]
                    settings, nodeid, 0, ExecutiveOptions(), buffers
                ),
                transport,
                Disk(),
                lambda subsystem, priority, text: self.log.append(text),
            )

    def totem(self, nodeid: int) -> Any:
        return self.drivers[nodeid]._executive.totem

    def wait(self, condition: Callable[[], bool]) -> None:
        with gevent.Timeout(TIMEOUT, AssertionError(f"timed out: {self.log[-20:]}")):
            while not condition():
                gevent.sleep(0.005)

    def counters(self, nodeid: int) -> dict[str, int]:
        return dict(self.drivers[nodeid].counters())
