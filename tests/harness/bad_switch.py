"""A network switch that drops, duplicates, delays and blocks packets.

`BadSwitch` detaches the ports of a `aisexec_tools.lab.Network` from their bridges and forwards packets
through this module, which runs in the switch's namespace. Only UDP packets are dropped, duplicated or
rate-limited.
"""

from __future__ import annotations

import heapq
import io
import itertools
import json
import os
import random
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field
from typing import Final

from aisexec_tools.lab import Network
from tests.harness.node import ROOT

SOL_PACKET: Final = 263
PACKET_VNET_HDR: Final = 15
PACKET_IGNORE_OUTGOING: Final = 23
ETH_P_ALL: Final = 3
SO_SNDBUFFORCE: Final = 32
SO_RCVBUFFORCE: Final = 33
OFFLOAD_SIZE: Final = 10
"""The size of the virtio header before each packet, which describes pending offloads such as checksums."""
PACKET_MAX: Final = 70_000
UDP: Final = 17
PING_SIZE: Final = 130
"""Packets up to this size, such as encrypted knet pings, are never dropped at random, because corosync marks
a link as down after one lost ping. Every Totem frame is longer.
"""
READ_AT_ONCE: Final = 64
BUFFER: Final = 64 * 1048576
"""The socket buffer of a port, in bytes. The default of 208 KB would drop half of a token visit's packets."""


@dataclass(frozen=True)
class Faults:
    """The faults of one link. Probabilities range from 0 to 1."""

    lost: float = 0.0
    repeated: float = 0.0
    late: float = 0.0
    """The probability that a packet is delayed, so that others overtake it."""
    lateness: float = 0.01
    """The maximum delay, in seconds."""
    cut: Sequence[tuple[int, int]] = field(default_factory=tuple)
    """Pairs of source and destination node between which no UDP packet passes. 0 means any node."""
    rate: int = 0
    """The bandwidth towards each node, in bytes per second. 0 means unlimited."""


class BadSwitch:
    """A context manager that routes a network through the faulty switch and restores it on exit."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self._ports = [(number, link) for number in network.hosts for link in range(len(network.subnets))]
        for number, link in self._ports:
            # The switch must see single datagrams, not GSO batches.
            network.hosts[number].ip("link", "set", f"eth{link}", "gso_max_segs", "1")
            network.unplug(number, link)
        names = [f"port{number}.{link}" for number, link in self._ports]
        self._program = subprocess.Popen(
            network.switch.enter([sys.executable, "-m", "tests.harness.bad_switch", *names]),
            cwd=ROOT,
            text=True,
            stdin=subprocess.PIPE,
        )

    def set(self, link: int, faults: Faults) -> None:
        """Apply these faults to the link from now on."""
        assert self._program.stdin is not None
        self._program.stdin.write(json.dumps([link, asdict(faults)]) + "\n")
        self._program.stdin.flush()

    def close(self) -> None:
        """Stop the switch program and attach the ports to their bridges again."""
        self._program.kill()
        self._program.communicate()
        for number, link in self._ports:
            self._network.plug_in(number, link)

    def __enter__(self) -> BadSwitch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Port:
    """One port of the switch."""

    def __init__(self, name: str) -> None:
        number, link = name.removeprefix("port").split(".")
        self.node, self.link = int(number), int(link)
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        self.socket.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
        self.socket.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        for option in (SO_SNDBUFFORCE, SO_RCVBUFFORCE):
            self.socket.setsockopt(socket.SOL_SOCKET, option, BUFFER)
        self.socket.bind((name, 0))
        self.socket.setblocking(False)
        self.free_at = 0.0
        """The time at which the packets queued for this port will have been sent."""


class Switch:
    """Forwards packets between ports, at once or after a delay."""

    def __init__(self, names: Iterable[str]) -> None:
        self.ports = {port.socket.fileno(): port for port in map(Port, names)}
        self.faults = dict.fromkeys({port.link for port in self.ports.values()}, Faults())
        self._known: dict[tuple[int, bytes], Port] = {}
        self._waiting: list[tuple[float, int, Port, bytes]] = []
        self._serial = itertools.count()

    @property
    def next_at(self) -> float | None:
        """The time at which the next packet is due, or None."""
        return self._waiting[0][0] if self._waiting else None

    def read(self, port: Port, now: float) -> None:
        """Read the packets waiting at a port and queue them for their destinations."""
        for _ in range(READ_AT_ONCE):
            try:
                packet = port.socket.recv(PACKET_MAX)
            except OSError:  # No packet is waiting, or the port is down.
                return
            target, source = packet[OFFLOAD_SIZE:][:6], packet[OFFLOAD_SIZE:][6:12]
            self._known[port.link, source] = port
            known = self._known.get((port.link, target))
            for other in self.ports.values() if known is None else (known,):
                if other.link == port.link and other is not port:
                    self._pass(packet, port, other, now)

    def _pass(self, packet: bytes, source: Port, target: Port, now: float) -> None:
        faults, at, copies = self.faults[source.link], now, 1
        ethernet = packet[OFFLOAD_SIZE:]
        if ethernet[12:14] == b"\x08\x00" and ethernet[23] == UDP:
            lost = len(ethernet) > PING_SIZE and random.random() < faults.lost
            if lost or any(a in (0, source.node) and b in (0, target.node) for a, b in faults.cut):
                return
            copies += random.random() < faults.repeated
            if faults.rate:
                at = target.free_at = max(now, target.free_at) + len(ethernet) / faults.rate
        for _ in range(copies):
            late = random.random() < faults.late
            due = at + random.uniform(0, faults.lateness) if late else at
            heapq.heappush(self._waiting, (due, next(self._serial), target, packet))

    def send(self, now: float) -> None:
        """Send the packets that are due."""
        while self._waiting and self._waiting[0][0] <= now:
            _, _, port, packet = heapq.heappop(self._waiting)
            try:
                port.socket.send(packet)
            except OSError:  # The buffer is full. A real switch would drop the packet too.
                continue


def main(names: Sequence[str]) -> None:
    """Forward packets until standard input is closed."""
    # Use real-time priority: while this process waits for the CPU, all links are down.
    os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(os.sched_get_priority_max(os.SCHED_RR)))
    switch = Switch(names)
    commands = io.FileIO(0)  # Unbuffered, because epoll does not see buffered input.
    ready = select.epoll()
    for fd in (0, *switch.ports):
        ready.register(fd, select.EPOLLIN)
    while True:
        due = switch.next_at
        found = ready.poll(None if due is None else max(0.0, due - time.monotonic()))
        for fd, _ in found:
            if fd:
                switch.read(switch.ports[fd], time.monotonic())
                continue
            line = commands.readline()
            if not line:
                return
            link, faults = json.loads(line)
            switch.faults[link] = Faults(**faults)
        switch.send(time.monotonic())


if __name__ == "__main__":
    main(sys.argv[1:])
