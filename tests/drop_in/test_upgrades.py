"""Three nodes are upgraded by packages as docs/operating/upgrading.md has it, and go back again.

Somebody asks a service all the time meanwhile, and Pacemaker has a resource that must not notice.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package, this_release
from tests.drop_in.debian import DebianMachine
from tests.drop_in.readers import NUMBERS, SUBNET, Page, Site, file_name
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(6000)
"""Building counts."""

NAMES = ("alpha", "beta", "gamma")
THREE = "Nodes:            3"
PATIENCE = 120.0

FROM = {
    "8f0331b": "0.1.0, before it had services",
    "d3b7395": "0.1.0, whose executive ends its services with itself",
    "80014f2": "1.0.0",
}
"""Commits that users have packages of, and what they are."""

WITHOUT_KNET = ("8f0331b",)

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

# Whoever asks gets the process id.
CLOCK = f"""\
import os, socket
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sock.setsockopt(socket.SOL_IP, 15, 1)  # IP_FREEBIND: the address may come a moment later
sock.bind(("{ADDRESS}", 7000))
while True:
    _, user = sock.recvfrom(100)
    sock.sendto(str(os.getpid()).encode(), user)
"""

# Twenty questions a second; notes for how long nobody has answered, if that was half a second or more.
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
    """Asks the service from another machine."""

    def __init__(self, site: Site) -> None:
        host = site.network.add_host(50)
        self._program = subprocess.Popen(
            host.enter([sys.executable, "-c", USER]), stdout=subprocess.PIPE, text=True
        )

    def end(self) -> list[float]:
        """For how many seconds nobody has answered, each time."""
        self._program.terminate()
        return [float(line) for line in self._program.communicate(timeout=PATIENCE)[0].splitlines()]


def install_old(site: Site, package: Path, configuration: str) -> None:
    """As the cluster was before."""
    for machine in site.machines.values():
        machine.run("systemctl stop pacemaker corosync; mkdir -p /root/old")
        shutil.copy(package, machine.path(f"/root/old/{file_name(package)}"))
        machine.path("/etc/corosync/corosync.conf").write_text(configuration)
        machine.path("/etc/corosync/authkey").write_bytes(bytes(range(128)))
        machine.path("/root/clock.py").write_text(CLOCK)
        machine.run("chmod 0400 /etc/corosync/authkey")
        machine.run("apt-get install --yes /root/old/aisexec_*.deb", PATIENCE)
        machine.run("rm -rf /var/lib/pacemaker/cib/*")
    for machine in site.machines.values():
        machine.run("systemctl restart corosync; systemctl start pacemaker", PATIENCE)


def see(machine: DebianMachine, script: str, text: str) -> None:
    """Until a command says it."""

    def explain() -> str:
        log = machine.call("crm_mon -1; systemctl --failed; journalctl -n 50 --no-pager", PATIENCE)[1]
        return f"{script} on {machine} does not say {text!r}:\n{machine.call(script)[1]}\n{log}"

    wait_until(lambda: text in machine.call(script, PATIENCE)[1], PATIENCE, explain, poll=0.5)


def wait_whole(site: Site) -> None:
    for machine in site.machines.values():
        see(machine, "corosync-quorumtool -s", THREE)
        see(machine, "crm_mon -1", f"Online: [ {' '.join(NAMES)} ]")


class Old:
    """A cluster that runs the package of a commit, with a service, if it knows them, and one of Pacemaker."""

    def __init__(self, commit: str, site: Site) -> None:
        self.commit = commit
        self.site = site
        self.ends_services = commit in ("8f0331b", "d3b7395")
        transport = "udpu" if commit in WITHOUT_KNET else "knet"
        configuration = CONFIGURATION.replace("transport: knet", f"transport: {transport}")
        install_old(site, released_package(commit), configuration)
        wait_whole(site)
        self.home = self._create_resource()
        if commit != "8f0331b":
            self._create_service()

    def _create_resource(self) -> str:
        """The node that it runs on."""
        alpha = self.site.machines["alpha"]
        alpha.run(f"pcs property set stonith-enabled=false; {RESOURCE}", PATIENCE)
        see(alpha, STARTED, "is running on")
        home = alpha.run(STARTED).split()[-1]
        self.site.machines[home].run("touch -d 2020-01-01 /run/Dummy-kept.state")
        return home

    def _create_service(self) -> None:
        for machine in self.site.machines.values():
            machine.path("/etc/corosync/amf.conf").write_text(SERVICE)
        self.site.machines["alpha"].run("corosync-cfgtool -R")
        see(self.site.machines["alpha"], "aisexec-amf", "active")

    def check_resource(self) -> None:
        """Pacemaker has neither moved it nor started it again."""
        assert self.site.machines["alpha"].run(STARTED).split()[-1] == self.home
        assert self.site.machines[self.home].run("stat --format=%y /run/Dummy-kept.state").startswith("2020")


@pytest.fixture(scope="module", params=FROM)
def old(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Old]:
    if lacking := debian.missing():
        pytest.skip(lacking)
    release = this_release()
    if release not in debian.RELEASES:
        pytest.skip(f"needs Debian {' or '.join(debian.RELEASES)}")
    released_package(request.param)
    site = Site(release, tmp_path_factory.mktemp("site"), NAMES, package_for(release), "pcs")
    try:
        yield Old(request.param, site)
    finally:
        site.close()


def runs_here(machine: DebianMachine) -> bool:
    return machine.call("pgrep -f [c]lock.py")[0] == 0


def replace(page: Page, name: str, install: str, *, ends_services: bool) -> None:
    """The steps of the page on one node."""
    machine = page.site.machines[name]
    if ends_services and runs_here(machine):
        page.type_with("aisexec-amf move SERVICE", name, {"SERVICE": "clock"})
    page.type("pcs property set maintenance-mode=true", name)
    page.type(install, name, keys="y\n")
    page.type("aisexec -t", name)
    page.type("corosync-quorumtool -s", name, see=THREE)
    wait_whole(page.site)
    page.type("pcs property set maintenance-mode=false", name)


def test_nobody_notices(old: Old) -> None:
    page = Page("upgrading", old.site)
    user = User(old.site)
    for name in NAMES:
        page.type("aisexec -v", name)
        page.type("apt-get install --download-only", name, keys="y\n")
        replace(page, name, "apt-get install ./aisexec", ends_services=old.ends_services)
        page.type("corosync-cmapctl runtime.aisexec.version", name)
    page.end()
    old.check_resource()
    gaps = user.end()
    print(f"from {FROM[old.commit]}: nobody answered for {gaps or 'no'} seconds")
    assert len(gaps) <= (len(NAMES) if old.ends_services else 0)


def test_and_back(old: Old) -> None:
    page = Page("upgrading", old.site)
    for name in NAMES:
        old.site.machines[name].run("cp /root/old/aisexec_*.deb /root/aisexec_0.1.0_amd64.deb")
        replace(page, name, "apt-get install --allow-downgrades", ends_services=old.ends_services)
        assert FROM[old.commit][:5] in page.type("aisexec -v", name)
    old.check_resource()
