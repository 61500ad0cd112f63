"""A set of guests with their network, shared disk and fence device. Tests get it from the fixture `new_lab`.

def test_example(new_lab):
    lab = new_lab(2)
    alpha, beta = lab.guests
    lab.write("/etc/corosync/corosync.conf", lab.corosync_conf(fencing=True))
    lab.run("systemctl enable --now corosync")
    alpha.wait_for("corosync-quorumtool -s")
    beta.pause()
    wait_until(lambda: lab.power.fenced == ["beta"], TIMEOUT, "beta is fenced")
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from tests.vm.image import Image
from tests.vm.machine import TIMEOUT, Guest
from tests.vm.package import write_changes
from tests.vm.power_switch import PowerSwitch
from tests.vm.switch import Switch

T = TypeVar("T")

NAMES = ("alpha", "beta", "gamma")
SHARED_DISK_SIZE = 1 << 30
TOKEN = 12_000
"""The token timeout for guests, in milliseconds. An emulated node can stall for several seconds."""
SLOW_TOTEM = (f"token: {TOKEN}", "seqno_unchanged_const: 2")
"""The settings for guests. The default of 30 idle rotations would keep an emulated CPU busy all the time."""
NO_REAL_TIME = "system {\n    sched_rr: no\n}\n"
"""With real-time priority, an emulated daemon leaves the guest's only CPU no time for the services."""


class Lab:
    """`guests` are the machines, `power` is their fence device, and `switch` is their network.

    The guests have the fence agent `fence_lab`. Its option `plug` takes a guest's name or number.
    """

    def __init__(self, image: Image, count: int, directory: Path, mtu: int) -> None:
        self.directory = directory
        self._image = image
        with (directory / "shared").open("wb") as shared:
            shared.truncate(SHARED_DISK_SIZE)
        with contextlib.ExitStack() as stack:
            self.switch = Switch(mtu)
            stack.callback(self.switch.close)
            self.guests = [
                Guest(name, number, image, self.switch, directory)
                for number, name in enumerate(NAMES[:count], 1)
            ]
            for guest in self.guests:
                stack.callback(guest.cut_power)
            self.power = PowerSwitch(self.switch, self.guests)
            stack.callback(self.power.close)
            self._closing = stack.pop_all()

    def start(self) -> None:
        """Boot the guests for the first time, and give them this checkout's files and a common key."""
        for guest in self.guests:
            guest.power_on()
        changes = self.directory / "changes.tar"
        has_changes = write_changes(self._image.package, changes)
        self.each(Guest.wait_up)
        if has_changes:
            self.each(lambda guest: guest.unpack(changes.read_bytes()))
            self.run("systemctl daemon-reload")
        self.write("/etc/corosync/authkey", os.urandom(256), 0o400)

    def each(self, action: Callable[[Guest], T]) -> list[T]:
        """Call `action` for all guests at once, and return the results."""
        pool = ThreadPoolExecutor(len(self.guests))
        try:
            return list(pool.map(action, self.guests))
        finally:
            pool.shutdown(wait=False)  # After a failure, the other calls end when the lab closes.

    def run(self, script: str, timeout: float = TIMEOUT) -> list[str]:
        """Run a script on all guests at once, assert that it succeeds, and return the outputs."""
        return self.each(lambda guest: guest.run(script, timeout))

    def write(self, path: str, content: str | bytes, mode: int = 0o644) -> None:
        """Write a file on all guests."""
        self.each(lambda guest: guest.write(path, content, mode))

    def corosync_conf(self, totem: str = "transport: knet\nsecauth: on", *, fencing: bool = False) -> str:
        """Return a corosync.conf for all guests on eth0, with lines of `totem` and optionally `fence_lab`."""
        settings = ["version: 2", "cluster_name: lab", *SLOW_TOTEM, *totem.splitlines()]
        nodes = "".join(
            f"    node {{\n        nodeid: {guest.number}\n        name: {guest.name}\n"
            f"        ring0_addr: {guest.address}\n"
            + (f"        fence: plug={guest.name}\n" if fencing else "")
            + "    }\n"
            for guest in self.guests
        )
        two_node = "    two_node: 1\n" if len(self.guests) == 2 else ""
        amf = "amf {\n    fence: fence_lab\n}\n" if fencing else ""
        return (
            "totem {\n" + "".join(f"    {line}\n" for line in settings) + f"}}\nnodelist {{\n{nodes}}}\n"
            f"quorum {{\n    provider: corosync_votequorum\n{two_node}}}\n{NO_REAL_TIME}{amf}"
        )

    def close(self) -> None:
        """Switch everything off and remove the disks. The logs stay in `directory`."""
        self._closing.close()
        for pattern in ("*.root", "*.data", "shared"):
            for disk in self.directory.glob(pattern):
                disk.unlink()
