"""Test helpers that run transports on real sockets and collect the received frames."""

from __future__ import annotations

import itertools
import os
import socket
from collections.abc import Callable, Iterator
from dataclasses import replace

import gevent
from gevent.event import Event

from aisexec.net.base import Received
from aisexec.net.settings import NetworkSettings
from aisexec.net.transports import create_transport
from aisexec.totem.types import LOG_WARNING

TIMEOUT = 10.0
"""Seconds to wait for an expected event."""

# A port is free between the check and its use only if no other xdist worker tries it, so the workers take
# turns in the range. Separate runs start at different places. The kernel assigns only ports above the range.
_WORKERS_MAX, _STEP = 16, 4
_worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % _WORKERS_MAX
_own_ports = range(10000 + _STEP * _worker, 32000, _STEP * _WORKERS_MAX)
_ports = itertools.islice(itertools.cycle(_own_ports), os.getpid() % len(_own_ports), None)


def free_port() -> int:
    """Return an unused port whose predecessor is also unused."""
    for port in _ports:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as one, socket.socket(
            socket.AF_INET, socket.SOCK_DGRAM
        ) as two:
            try:
                one.bind(("0.0.0.0", port))
                two.bind(("0.0.0.0", port - 1))
            except OSError:
                continue
            return port
    raise AssertionError


class Node:
    """One transport, with its log lines in `log` and its frames in `received`."""

    def __init__(self, settings: NetworkSettings, clock: Callable[[], float] | None = None) -> None:
        self.settings = settings
        self.log: list[tuple[int, str]] = []
        self.received: list[Received] = []
        self.turns = 0
        """Number of loop iterations that received something."""
        self._changed = Event()
        arguments = () if clock is None else (clock,)
        self.transport = create_transport(settings, lambda *line: self.log.append(line), *arguments)

    def start(self) -> Node:
        self.transport.start(self._ready)
        return self

    def _ready(self) -> None:
        batch = self.transport.receive()
        self.turns += bool(batch)
        self.received += batch
        self._changed.set()

    @property
    def frames(self) -> list[bytes]:
        return [frame for frame, _ in self.received]

    @property
    def warnings(self) -> list[str]:
        return [text for priority, text in self.log if priority <= LOG_WARNING]

    @property
    def retries(self) -> list[str]:
        return [text for _, text in self.log if "Trying again" in text]

    def wait(self, condition: Callable[[], bool]) -> None:
        """Run the hub until the condition holds."""
        with gevent.Timeout(TIMEOUT, AssertionError(f"timed out; received {self.received!r:.500}")):
            while not condition():
                self._changed.wait(0.05)
                self._changed.clear()

    def wait_frames(self, count: int) -> list[bytes]:
        self.wait(lambda: len(self.received) >= count)
        return self.frames


class Cluster:
    """Nodes 1..n on 127.0.0.(10+nodeid) with one port."""

    def __init__(self, base: NetworkSettings, size: int) -> None:
        members = {nodeid: f"127.0.0.{10 + nodeid}" for nodeid in range(1, size + 1)}
        self.nodes = {
            nodeid: Node(replace(base, nodeid=nodeid, local_address=address, members=members))
            for nodeid, address in members.items()
        }

    def start(self) -> Cluster:
        for node in self.nodes.values():
            node.start()
        return self

    def close(self) -> None:
        for node in self.nodes.values():
            node.transport.close()

    def __getitem__(self, nodeid: int) -> Node:
        return self.nodes[nodeid]

    def __iter__(self) -> Iterator[Node]:
        return iter(self.nodes.values())


def frame(kind: int, payload: bytes = b"", nodeid: int = 1) -> bytes:
    """Return a frame with just the Totem header fields that a transport reads."""
    return b"\x70\xc0\x03" + bytes([kind, 0]) + nodeid.to_bytes(4, "little") + bytes(4) + payload
