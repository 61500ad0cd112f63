"""The machines of the year, with their power outlets."""

from __future__ import annotations

import shutil
import threading
from contextlib import ExitStack
from pathlib import Path

from tests.drop_in.debian import DebianMachine
from tests.drop_in.readers import Site, file_name
from tests.failover import outlets
from tests.harness.wait import wait_until

PAIR = ("alpha", "beta")
SPARE = "gamma"
"""The machine for a third vote. In a setup without one, it is on only while an act adds it as a node."""

ROUTER = 254
"""The number of the host that the manual's node checks ping."""

TIMEOUT = 180.0
"""Seconds after which a command or a wait counts as hung. The limits of pauses are in acts.py."""

OUTLETS = "/mnt/outlets"
"""Where the machines see the files through which their fence agent reaches the outlets, and nothing else."""


class Servers:
    """Debian machines of a kind that tests/drop_in/debian.py lists."""

    def __init__(
        self,
        directory: Path,
        package: Path,
        kind: str,
        undo: ExitStack,
        links: int = 1,
        release: str = "12",
        names: tuple[str, ...] = (*PAIR, SPARE),
    ) -> None:
        """A second link, on eth1, stands for the direct cable. Clients and replication use eth0."""
        self._links = range(links)
        self.package = f"/root/{file_name(package)}"
        self.fenced: list[str] = []
        """The machines that the outlets have switched off while they were running."""
        self._power = threading.RLock()
        self.outlets = outlets.Outlets(directory / "outlets", names, self._fence)
        shared = {OUTLETS: self.outlets.directory}
        site = Site(release, directory, names, package, kind, shared, links)
        undo.callback(site.close)
        undo.enter_context(self.outlets)
        self.network = site.network
        self.network.add_host(ROUTER)
        self.machines = site.machines
        for machine in self.machines.values():
            agent = machine.path(f"/usr/sbin/{outlets.NAME}")
            agent.write_text(outlets.AGENT.replace("PLACE", OUTLETS))
            agent.chmod(0o755)

    def __getitem__(self, name: str) -> DebianMachine:
        return self.machines[name]

    def running(self) -> list[str]:
        return [name for name, machine in self.machines.items() if machine.init]

    def install(self, name: str, package: Path | None = None) -> None:
        """Install the package under test, also over itself, or else the given package."""
        if package:
            shutil.copy(package, self[name].path("/root/other.deb"))
        self[name].run(f"dpkg --install {'/root/other.deb' if package else self.package}", TIMEOUT)

    def cut_power(self, *names: str) -> None:
        """Switch machines off. They are disconnected first, so that their kernel closes no connection."""
        with self._power:
            for name in names:
                self.disconnect(name)
            for name in names:
                self[name].cut_power()

    def shut_down(self, name: str) -> None:
        """Let systemd stop all units. A reboot ends only the machine's process namespace."""
        self[name].call("systemctl reboot")
        wait_until(self[name].has_halted, TIMEOUT, f"{name} shuts down", poll=0.1)
        self.cut_power(name)

    def switch_on(self, name: str) -> None:
        """Boot a machine. Its network namespace has outlived it, so the old addresses are removed."""
        with self._power:
            host = self[name].host
            host.ip("-4", "address", "flush", "dev", "eth0")
            host.ip("address", "add", f"{host.address}/24", "dev", "eth0")
            self.outlets.switch_on(name)
            self.connect(name)
            self[name].boot()

    def disconnect(self, name: str) -> None:
        """Drop all traffic of a machine at the switches. Its interfaces keep their carrier."""
        for link in self._links:
            self.network.unplug(self._number(name), link)

    def connect(self, name: str) -> None:
        for link in self._links:
            self.network.plug_in(self._number(name), link)

    def is_outlet_off(self, name: str) -> bool:
        return self.outlets.switched_off(name)

    def _fence(self, name: str) -> None:
        with self._power:
            if self[name].init:
                self.fenced.append(name)
            self.cut_power(name)

    def _number(self, name: str) -> int:
        return int(self[name].host.address.rpartition(".")[2])
