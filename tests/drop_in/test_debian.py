"""Migrates Debian machines from corosync's package to aisexec's and back."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from tests.drop_in import debian
from tests.drop_in.deb import package_for, this_release
from tests.drop_in.debian import ROOT, DebianMachine
from tests.drop_in.package_root import clean_environment
from tests.harness.cluster import prefix
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

NODES = (1, 2, 3)
TIMEOUT = 90.0
"""The timeout for all nodes to start together, form one ring and be online in Pacemaker, in seconds."""

KEPT = (
    "/etc/corosync/corosync.conf",
    "/etc/corosync/authkey",
    "/etc/default/corosync",
    "/etc/logrotate.d/corosync",
    "/var/lib/corosync/kept",
    "/var/log/corosync/kept",
)
"""Purging either package must leave these files alone."""


def configuration(addresses: dict[int, str]) -> str:
    nodes = "".join(
        f"\tnode {{\n\t\tnodeid: {nodeid}\n\t\tname: node{nodeid}\n\t\tring0_addr: {address}\n\t}}\n"
        for nodeid, address in addresses.items()
    )
    return (
        "totem {\n\tversion: 2\n\tcluster_name: moving\n\tcrypto_cipher: aes256\n\tcrypto_hash: sha256\n"
        # corosync's packages installed the lzo2 library.
        "\tknet_compression_model: lzo2\n}\n"
        f"nodelist {{\n{nodes}}}\n"
        "quorum {\n\tprovider: corosync_votequorum\n}\n"
        "logging {\n\tto_syslog: yes\n\tto_logfile: yes\n\tlogfile: /var/log/corosync/corosync.log\n}\n"
    )


class DebianCluster:
    """Three booted Debian machines on one switch."""

    def __init__(self, release: str, directory: Path) -> None:
        self.network = Network(prefix())
        self.machines: dict[int, DebianMachine] = {}
        try:
            hosts = {nodeid: self.network.add_host(nodeid) for nodeid in NODES}
            for nodeid, host in hosts.items():
                name = f"node{nodeid}"
                self.machines[nodeid] = DebianMachine(name, host, directory / name, release)
            text = configuration({nodeid: host.address for nodeid, host in hosts.items()})
            for machine in self.machines.values():
                machine.boot()
                self._set_up(machine, text)
        except BaseException:
            self.close()
            raise

    def _set_up(self, machine: DebianMachine, text: str) -> None:
        machine.run("systemctl stop pacemaker corosync")
        machine.path("/etc/corosync/corosync.conf").write_text(text)
        machine.path("/etc/corosync/authkey").write_bytes(bytes(range(128)))
        machine.run("chmod 0400 /etc/corosync/authkey")
        machine.path("/var/lib/corosync/kept").write_text("state")
        machine.path("/var/log/corosync/kept").write_text("log")
        machine.path("/etc/default/corosync").write_text(
            'COROSYNC_OPTIONS="-c /etc/corosync/corosync.conf"\n'
        )
        machine.run("rm -rf /var/lib/pacemaker/cib/*; systemctl start pacemaker")

    def kept(self) -> list[dict[str, bytes]]:
        """Return the contents of the `KEPT` files on each node."""
        return [{name: each.path(name).read_bytes() for name in KEPT} for each in self.machines.values()]

    def close(self) -> None:
        for machine in self.machines.values():
            machine.close()
        self.network.close()

    def on_all(self, script: str) -> list[str]:
        return [machine.run(script, TIMEOUT) for machine in self.machines.values()]

    def reboot(self) -> None:
        """Reboot all machines at once. Only enabled services start."""
        for machine in self.machines.values():
            machine.cut_power()
        for machine in self.machines.values():
            machine.boot()

    def wait_whole(self) -> None:
        """Wait until every node sees all nodes in the ring and online in Pacemaker."""
        names = " ".join(machine.name for machine in self.machines.values())

        def explain() -> str:
            look = "corosync-quorumtool -s; crm_mon -1; systemctl --failed; journalctl -n 60 --no-pager"
            return "\n".join(f"--- {each.name}\n{each.call(look)[1]}" for each in self.machines.values())

        def whole() -> bool:
            for machine in self.machines.values():
                status, output = machine.call("corosync-quorumtool -s; crm_mon -1")
                if (
                    status != 0
                    or f"Online: [ {names} ]" not in output
                    or f"Nodes:            {len(NODES)}" not in output
                ):
                    return False
            return True

        wait_until(whole, TIMEOUT, explain, poll=0.5)


def wait_for(machine: DebianMachine, script: str, expected: str) -> None:
    """Wait until the script's output contains the text."""
    wait_until(
        lambda: expected in machine.call(script)[1], TIMEOUT, lambda: machine.call(script)[1], poll=0.5
    )


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[DebianMachine]:
    """Provide a one-node cluster that runs this machine's Debian release."""
    if reason := debian.missing():
        pytest.skip(reason)
    if this_release() not in debian.RELEASES:
        pytest.skip(f"needs Debian {' or '.join(debian.RELEASES)}")
    with Network(prefix()) as network:
        machine = DebianMachine("node1", network.add_host(1), tmp_path / "node1", this_release())
        machine.boot()
        yield machine
        machine.close()


def test_pacemaker_starts_an_installation_beside_corosyncs_package(
    machine: DebianMachine, tmp_path: Path
) -> None:
    image = tmp_path / "image"
    (image / "etc/logrotate.d").mkdir(parents=True)
    shutil.copy(machine.path("/etc/logrotate.d/corosync"), image / "etc/logrotate.d")
    environment = {**clean_environment(), "DESTDIR": str(image), "PYTHON": "/usr/bin/python3"}
    done = subprocess.run(
        ["tools/install"], cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    shutil.copytree(image, machine.path("/"), symlinks=True, dirs_exist_ok=True)
    rotation = machine.path("/etc/logrotate.d/corosync").read_text()

    machine.run("systemctl stop pacemaker corosync; systemctl daemon-reload; systemctl start pacemaker")
    assert "/usr/local/sbin/aisexec -f" in machine.run("systemctl status --no-pager corosync")
    wait_for(machine, "crm_mon -1", "Online: [ node1 ]")
    # corosync's file stays: logrotate refuses two files for one log.
    assert "/usr/sbin/corosync-cfgtool" in rotation
    machine.run("logrotate /etc/logrotate.conf")


def test_daemon_is_not_started_without_a_configuration(machine: DebianMachine) -> None:
    """systemd skips the unit, because Proxmox VE starts it on nodes without a cluster, too."""
    machine.run("systemctl stop pacemaker corosync; rm /etc/corosync/corosync.conf")
    shutil.copy(package_for(this_release()), machine.path("/root/aisexec.deb"))
    assert "aisctl init --help" in machine.run("apt-get install --yes /root/aisexec.deb")
    machine.run("systemctl start corosync")
    status, output = machine.call("systemctl status --no-pager --full corosync")
    assert status != 0
    assert "ConditionPathExists=|/etc/corosync/corosync.conf was not met" in output


@pytest.fixture(params=["12", "13"])
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[DebianCluster]:
    """Provide a cluster for each Debian release, with the package in /root/aisexec.deb."""
    if reason := debian.missing():
        pytest.skip(reason)
    package = package_for(request.param)
    cluster = DebianCluster(request.param, tmp_path)
    for machine in cluster.machines.values():
        shutil.copy(package, machine.path("/root/aisexec.deb"))
    yield cluster
    cluster.close()


def replace(machine: DebianMachine, package: str) -> None:
    """Carry out the steps of docs/operating/moving-from-corosync.md on one node."""
    machine.run("systemctl stop pacemaker")
    machine.run("systemctl stop corosync")
    machine.run(f"apt-get install --yes {package}")
    machine.run("systemctl start corosync")
    machine.run("systemctl start pacemaker")


def test_migration_and_rollback_lose_nothing(cluster: DebianCluster) -> None:
    cluster.wait_whole()
    first = cluster.machines[1]
    first.run("crm_attribute --name cluster-recheck-interval --update 7min")
    before = cluster.kept()

    for machine in cluster.machines.values():
        replace(machine, "/root/aisexec.deb")
        cluster.wait_whole()
        assert "/usr/sbin/aisexec" in machine.run("systemctl status --no-pager aisexec")
        assert " aisexec[" in machine.run("journalctl --no-pager --unit corosync")
    cluster.on_all("apt-get purge --yes corosync")
    cluster.on_all("apt-get autoremove --yes")
    assert cluster.kept() == before
    cluster.wait_whole()
    assert cluster.on_all("systemctl is-enabled corosync") == ["enabled\n"] * len(NODES)
    cluster.on_all("logrotate --debug /etc/logrotate.conf")
    cluster.reboot()
    cluster.wait_whole()
    assert cluster.kept() == before

    for machine in cluster.machines.values():
        # After the purge, corosync's package no longer owns the configuration, and dpkg would prompt.
        replace(machine, "--option Dpkg::Options::=--force-confold corosync")
        cluster.wait_whole()
        assert "aisexec" not in machine.run("systemctl cat corosync")
    cluster.on_all("apt-get purge --yes aisexec")
    assert cluster.kept() == before
    cluster.wait_whole()
    cluster.reboot()
    cluster.wait_whole()
    assert first.run("crm_attribute --name cluster-recheck-interval --query --quiet") == "7min\n"
