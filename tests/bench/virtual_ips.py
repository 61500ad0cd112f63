"""Move one and many virtual IPs between two nodes, and delete the first line, under aisexec and keepalived.

A move lasts from the command until the other node's kernel has all addresses. keepalived has no such command,
so its master gets SIGTERM, which makes it resign.
"""

from __future__ import annotations

import shutil
import signal
import socket
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from aisexec_guard.kernel import netlink
from aisexec_ipc.layouts.amf import Operation
from libais import amf_admin, cfg
from tests.bench.counts import Figures
from tests.bench.plan import KEEPALIVED
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import Node
from tests.harness.wait import wait_until

TIMEOUT = 60.0
QUIET = 1.5
"""Seconds before each command, and for which removals are counted after the first."""
SO_RCVBUFFORCE = 33

INSTANCE = """\
vrrp_instance web {{
    interface eth0
    virtual_router_id 51
    priority {priority}
    virtual_ipaddress {{
{lines}
    }}
}}
"""
PRIORITIES = {1: 200, 2: 150}
"""A backup waits for (256 - priority) / 256 seconds after the master has resigned."""


class Watcher:
    """Follows a node's addresses by netlink events, so that it misses no short removal."""

    def __init__(self, node: Node, stack: ExitStack) -> None:
        with inside(node):
            self._events = stack.enter_context(netlink.open_events())
        self._events.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 24)
        self._present: set[str] = set()
        self.removed: set[str] = set()

    def present(self) -> set[str]:
        with suppress(BlockingIOError):
            while True:
                for kind, _, _, body in netlink._messages(self._events.recv(65536)):
                    if kind == netlink.RTM_NEWADDR:
                        self._present.add(_address(body))
                    elif kind == netlink.RTM_DELADDR:
                        self._present.discard(_address(body))
                        self.removed.add(_address(body))
        return self._present

    def wait_for(self, addresses: list[str]) -> None:
        wait_until(lambda: self.present() >= {*addresses}, TIMEOUT, "the node has all addresses", poll=0.005)


def _address(body: bytes) -> str:
    return socket.inet_ntop(*netlink._parse_address(body)[:2])


class Aisexec:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def configure(self, addresses: list[str]) -> None:
        lines = "".join(f"address = {address}/24\n" for address in addresses)
        for node in self._cluster.nodes.values():
            (node.directory / "amf.conf").write_text(f"service web {{\nnodes = node1 node2\n{lines}}}\n")

    def start(self) -> None:
        self._cluster.start()

    def move(self) -> None:
        with inside(self._cluster[1]), amf_admin.Handle() as handle:
            handle.order(Operation.SI_SWAP, "web")

    def reload(self) -> None:
        with inside(self._cluster[2]), cfg.Handle() as handle:
            handle.reload_config()


class Keepalived:
    def __init__(self, cluster: Cluster, stack: ExitStack) -> None:
        self._nodes, self._stack = cluster.nodes, stack
        self._daemons: dict[int, subprocess.Popen[bytes]] = {}

    def configure(self, addresses: list[str]) -> None:
        lines = "\n".join(f"{address}/24" for address in addresses)
        for nodeid, node in self._nodes.items():
            text = INSTANCE.format(priority=PRIORITIES[nodeid], lines=lines)
            (node.directory / "keepalived.conf").write_text(text)

    def start(self) -> None:
        files = {"use-file": "keepalived.conf", "pid": "keepalived.pid", "vrrp_pid": "vrrp.pid"}
        for nodeid, node in self._nodes.items():
            options = [f"--{option}={node.directory / name}" for option, name in files.items()]
            with inside(node):
                daemon = subprocess.Popen([KEEPALIVED, "--dont-fork", "--vrrp", "--no-syslog", *options])
            self._daemons[nodeid] = self._stack.enter_context(daemon)
            self._stack.callback(daemon.terminate)

    def move(self) -> None:
        self._daemons[1].terminate()

    def reload(self) -> None:
        self._daemons[2].send_signal(signal.SIGHUP)


def is_installed(kind: str) -> bool:
    return kind != KEEPALIVED or shutil.which(KEEPALIVED) is not None


def measure(kind: str, count: int, directory: Path, checkout: Path | None = None) -> Figures:
    """Return the seconds of a move and, for several addresses, how many go down when the first is deleted."""
    with Cluster("aa", directory, Settings(totem={"token": 3000})) as cluster, ExitStack() as stack:
        for node in cluster.nodes.values() if checkout else ():
            node.install(checkout)
        manager = Keepalived(cluster, stack) if kind == KEEPALIVED else Aisexec(cluster)
        addresses = [f"{cluster.network.subnets[0]}.{100 + number}" for number in range(count)]
        first, second = (Watcher(node, stack) for node in cluster.nodes.values())
        manager.configure(addresses)
        manager.start()
        first.wait_for(addresses)
        time.sleep(QUIET)
        wait_until(lambda: second.present().isdisjoint(addresses), TIMEOUT, "node 2 is the backup")
        began = time.monotonic()
        manager.move()
        second.wait_for(addresses)
        figures = {"seconds": time.monotonic() - began}
        if count > 1:
            time.sleep(QUIET)
            second.removed.clear()
            manager.configure(addresses[1:])
            manager.reload()
            wait_until(lambda: addresses[0] not in second.present(), TIMEOUT, "the first address is removed")
            time.sleep(QUIET)
            second.wait_for(addresses[1:])
            figures["removed"] = len(second.removed.intersection(addresses))
        return figures
