"""The guests' network: two bridges in a network namespace that has no route out."""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from aisexec_tools.lab import Namespace
from tests.harness.inside import inside_namespace

SUBNETS = ("192.0.2", "198.51.100")
"""The networks of eth0 and eth1. The first is that of the manual's examples. The host is .254 in both."""

_serial = itertools.count(1)


class Switch:
    """A bridge for each link, with a tap device for each guest."""

    def __init__(self, mtu: int) -> None:
        self.mtu = mtu
        self.namespace = Namespace(f"aisexec-vm-{os.getpid()}-{next(_serial)}")
        # A process in the namespace dies with the thread that started it, so one lasting thread starts all.
        self._parent = ThreadPoolExecutor(1)
        for link, subnet in enumerate(SUBNETS):
            bridge = f"switch{link}"
            # Without an address of its own, a bridge changes it whenever a port comes or goes.
            own = ("address", f"52:54:00:00:0{link}:fe")
            self.namespace.ip("link", "add", bridge, *own, "type", "bridge", "mcast_snooping", "0")
            self.namespace.ip("address", "add", f"{subnet}.254/24", "dev", bridge)
            self.namespace.ip("link", "set", bridge, "up")

    def inside(self) -> contextlib.AbstractContextManager[None]:
        """Return a context in which the calling thread's new sockets and processes reach the guests."""
        return inside_namespace(self.namespace.name)

    def spawn(
        self, arguments: Sequence[str], log: Path, descriptors: Sequence[int]
    ) -> subprocess.Popen[bytes]:
        """Start a program in the namespace. It dies with the tests."""
        with log.open("ab") as output:
            return self._parent.submit(
                subprocess.Popen,
                self.namespace.enter(arguments),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=descriptors,
                start_new_session=True,
            ).result()

    @staticmethod
    def port(number: int, link: int) -> str:
        """Return the name of a guest's tap device."""
        return f"port{number}.{link}"

    def add_ports(self, number: int) -> None:
        for link in range(len(SUBNETS)):
            self.namespace.ip("tuntap", "add", self.port(number, link), "mode", "tap")
            self.namespace.ip("link", "set", self.port(number, link), "mtu", str(self.mtu), "up")
            self.connect(number, link)

    def connect(self, number: int, link: int) -> None:
        self.namespace.ip("link", "set", self.port(number, link), "master", f"switch{link}")

    def disconnect(self, number: int, link: int) -> None:
        self.namespace.ip("link", "set", self.port(number, link), "nomaster")

    def close(self) -> None:
        self._parent.shutdown()
        self.namespace.delete()
