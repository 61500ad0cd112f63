"""Tests the rolling upgrade and downgrade of docs/operating/upgrading.md with Debian packages.

A client polls a service throughout, and a Pacemaker resource must keep running.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec.version import OLDEST_PEER
from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package, this_release
from tests.drop_in.debian import DebianMachine
from tests.drop_in.readers import Site, file_name
from tests.harness.reader import NUMBERS, SUBNET, Page
from tests.harness.released import PREVIOUS
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(6000)
"""The timeout includes building the packages."""

NAMES = ("alpha", "beta", "gamma")
THREE = "Nodes:            3"
TIMEOUT = 120.0

NODE = """
    node {{
        nodeid: {number}
        name: {name}
        ring0_addr: {subnet}.{number}
    }}
"""
CONFIGURATION = f"""\
totem {{
    version: 2
    cluster_name: shop
    transport: knet
    secauth: on
}}
nodelist {{
{"".join(NODE.format(number=NUMBERS[name], name=name, subnet=SUBNET) for name in NAMES)}
}}
quorum {{
    provider: corosync_votequorum
}}
"""

ADDRESS = f"{SUBNET}.100"
SERVICE = f"""\
service clock {{
    run = /usr/bin/python3 /root/clock.py
    address = {ADDRESS}/24
}}
"""

# Answers each datagram with its process id.
CLOCK = f"""\
import os, socket
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sock.setsockopt(socket.SOL_IP, 15, 1)  # IP_FREEBIND: the address may come a moment later
sock.bind(("{ADDRESS}", 7000))
while True:
    _, user = sock.recvfrom(100)
    sock.sendto(str(os.getpid()).encode(), user)
"""

# Sends twenty requests per second, and prints each outage of more than half a second.
USER = f"""\
import socket, time
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sock.settimeout(0.05)
last = time.monotonic()
while True:
    try:
        sock.sendto(b"?", ("{ADDRESS}", 7000))
        sock.recvfrom(100)
    except OSError:
        time.sleep(0.05)
        continue
    now = time.monotonic()
    if now - last > 0.5:
        print(f"{{now - last:.2f}}", flush=True)
    last = now
    time.sleep(0.05)
"""

RESOURCE = "pcs resource create kept ocf:pacemaker:Dummy op monitor interval=5s"
STARTED = "crm_resource --resource kept --locate"
STATE = "cat /run/Dummy-kept.state"


class User:
    """Polls the service from another host."""

    def __init__(self, site: Site) -> None:
        host = site.network.add_host(50)
        self._program = subprocess.Popen(
            host.enter([sys.executable, "-c", USER]), stdout=subprocess.PIPE, text=True
        )

    def end(self) -> list[float]:
        """Stop polling and return the duration of each outage, in seconds."""
        self._program.terminate()
        return [float(line) for line in self._program.communicate(timeout=TIMEOUT)[0].splitlines()]


def install_old(site: Site, package: Path, configuration: str) -> None:
    """Install and start the old release on all machines."""
    for machine in site.machines.values():
        machine.run("systemctl stop pacemaker corosync; mkdir -p /root/old")
        shutil.copy(package, machine.path(f"/root/old/{file_name(package)}"))
        machine.path("/etc/corosync/corosync.conf").write_text(configuration)
        machine.path("/etc/corosync/authkey").write_bytes(bytes(range(128)))
        machine.path("/root/clock.py").write_text(CLOCK)
        machine.run("chmod 0400 /etc/corosync/authkey")
        machine.run("apt-get install --yes /root/old/aisexec_*.deb", TIMEOUT)
        machine.run("rm -rf /var/lib/pacemaker/cib/*")
    for machine in site.machines.values():
        machine.run("systemctl restart corosync; systemctl start pacemaker", TIMEOUT)


def see(machine: DebianMachine, script: str, text: str) -> None:
    """Wait until the script's output contains the text."""

    def explain() -> str:
        log = machine.call("crm_mon -1; systemctl --failed; journalctl -n 50 --no-pager", TIMEOUT)[1]
        return f"{script} on {machine} does not say {text!r}:\n{machine.call(script)[1]}\n{log}"

    wait_until(lambda: text in machine.call(script, TIMEOUT)[1], TIMEOUT, explain)


def wait_whole(site: Site) -> None:
    for machine in site.machines.values():
        see(machine, "corosync-quorumtool -s", THREE)
        see(machine, "crm_mon -1", f"Online: [ {' '.join(NAMES)} ]")


class Old:
    """A cluster that runs the previous release, with one service and one Pacemaker resource."""

    def __init__(self, site: Site) -> None:
        self.site = site
        install_old(site, released_package(PREVIOUS), CONFIGURATION)
        wait_whole(site)
        self.home = self._create_resource()
        self._create_service()

    def _create_resource(self) -> str:
        """Create the Pacemaker resource and return the node that runs it."""
        alpha = self.site.machines["alpha"]
        alpha.run(f"pcs property set stonith-enabled=false; {RESOURCE}", TIMEOUT)
        see(alpha, STARTED, "is running on")
        home = alpha.run(STARTED).split()[-1]
        self.site.machines[home].run("touch -d 2020-01-01 /run/Dummy-kept.state")
        return home

    def _create_service(self) -> None:
        for machine in self.site.machines.values():
            machine.path("/etc/corosync/amf.conf").write_text(SERVICE)
        self.site.machines["alpha"].run("corosync-cfgtool -R")
        see(self.site.machines["alpha"], "aisctl service show clock", "active")

    def check_resource(self) -> None:
        """Assert that Pacemaker has neither moved nor restarted the resource."""
        assert self.site.machines["alpha"].run(STARTED).split()[-1] == self.home
        assert self.site.machines[self.home].run("stat --format=%y /run/Dummy-kept.state").startswith("2020")


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Old]:
    if reason := debian.missing():
        pytest.skip(reason)
    release = this_release()
    if release not in debian.RELEASES:
        pytest.skip(f"needs Debian {' or '.join(debian.RELEASES)}")
    released_package(PREVIOUS)
    site = Site(release, tmp_path_factory.mktemp("site"), NAMES, package_for(release), "pcs")
    try:
        yield Old(site)
    finally:
        site.close()


def replace(page: Page, name: str, install: str) -> None:
    """Carry out the page's steps on one node."""
    page.type("pcs property set maintenance-mode=true", name)
    page.type(install, name, keys="y\n")
    page.type("aisctl config check", name)
    page.type("corosync-quorumtool -s", name, see=THREE)
    wait_whole(page.site)
    page.type("pcs property set maintenance-mode=false", name)


def wait_for_address(site: Site, away_from: str = "") -> None:
    """Wait until exactly one node has the service's address, and that node is not `away_from`."""

    def is_placed() -> bool:
        tables = {name: machine.run("cat /proc/net/fib_trie") for name, machine in site.machines.items()}
        holders = [name for name, table in tables.items() if ADDRESS in table]
        return len(holders) == 1 and away_from not in holders

    wait_until(is_placed, TIMEOUT, lambda: site.machines["alpha"].call("aisctl status")[1])


def test_rolling_upgrade_causes_no_outage(old: Old) -> None:
    page = Page("upgrading", old.site)
    user = User(old.site)
    for name in NAMES:
        page.type("aisexec -v", name)
        page.type("apt-get install --download-only", name, keys="y\n")
        replace(page, name, "apt-get install ./aisexec")
        assert "catching up" not in page.type("aisctl status", name, see=name)
        page.type("corosync-cmapctl runtime.aisexec.version", name)
    page.end()
    old.check_resource()
    assert user.end() == []


def test_rolling_downgrade_keeps_the_resource_running(old: Old) -> None:
    page = Page("upgrading", old.site)
    for name in NAMES:
        old.site.machines[name].run(f"cp /root/old/aisexec_*.deb /root/aisexec_{OLDEST_PEER}_amd64.deb")
        page.type("aisctl status --wait", name, see=name)
        page.type_with("aisctl node standby", name, {"NODE": name})
        wait_for_address(old.site, away_from=name)
        replace(page, name, "apt-get install --allow-downgrades")
        page.type("aisctl status --wait", name, see=name)
        assert OLDEST_PEER in page.type("aisexec -v", name)
        page.type_with("aisctl node unstandby", name, {"NODE": name})
    wait_for_address(old.site)
    old.check_resource()
