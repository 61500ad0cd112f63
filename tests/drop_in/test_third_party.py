"""Tests programs that run on top of corosync with aisexec: notifyd, an exporter, crm_report, sbd, booth."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.drop_in.cluster import LOG, STATE
from tests.drop_in.needs import missing
from tests.drop_in.pacemaker import cib
from tests.drop_in.server import TIMEOUT, Servers, StockServer
from tests.harness.config_file import Settings, corosync_conf
from tests.harness.wait import wait_until

MIX = os.environ.get("AISEXEC_COMPANIONS", "aaa")
"""The kinds of nodes (s: corosync, a: aisexec). `sss` validates the tests themselves."""

BOOTH = """\
transport = UDP
port = 9929
authfile = /etc/booth/authkey
site = {site}
site = 10.77.0.99
arbitrator = {arbitrator}
ticket = "ticket-A"
expire = 60
timeout = 2
retries = 3
"""


@pytest.fixture
def servers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Servers]:
    """Provide three configured machines. `request.param` names the software that the test needs."""
    if reason := missing(request.param, MIX):
        pytest.skip(reason)
    with Servers(MIX, tmp_path) as servers:
        servers.start()
        addresses = {number: each.host.address for number, each in enumerate(servers, start=1)}
        text = corosync_conf(Settings(), addresses, LOG, STATE)
        for machine in servers:
            machine.path("etc/corosync/corosync.conf").write_text(text)
        yield servers
        assert {machine: found for machine in servers if (found := machine.logged_errors())} == {}


def wait_log(machine: StockServer, name: str, pattern: str) -> None:
    """Wait until the output of a daemon on this machine matches the pattern."""
    file = machine.path(f"var/log/corosync/{name}")

    def found() -> re.Match[str] | None:
        return re.search(pattern, file.read_text(errors="replace"))

    wait_until(found, TIMEOUT, lambda: f"{pattern!r} in {file}\n{file.read_text(errors='replace')[-3000:]}")


@pytest.mark.parametrize("servers", ["notifyd"], indirect=True)
def test_notifyd_reports_to_dbus_and_snmp(servers: Servers) -> None:
    first, second, third = servers
    for machine in (first, second):
        machine.do("systemctl start corosync")
    first.do("mkdir /run/dbus")
    first.daemon(["dbus-daemon", "--system", "--nofork", "--nopidfile"], "dbus")
    wait_until(first.path("run/dbus/system_bus_socket").exists, TIMEOUT, "the bus")
    first.daemon(["dbus-monitor", "--system", "type='signal',interface='org.corosync'"], "signals")
    wait_log(first, "signals", "NameAcquired")
    trapd = ["snmptrapd", "-f", "-Lo", "-C", "--disableAuthorization=yes", "-On", "udp:127.0.0.1:162"]
    first.daemon(trapd, "traps", {"MIBS": ""})
    wait_log(first, "traps", "NET-SNMP version")
    first.daemon(["corosync-notifyd", "-f", "-s", "-d", "-m", "127.0.0.1"], "notifyd")
    wait_log(first, "signals", r'QuorumStateChange\n +string "node1"\n +uint32 1\n +string "quorate"')

    third.do("systemctl start corosync")
    node = rf'NodeStateChange\n +string "node3"\n +uint32 3\n +string "{third.host.address}"\n +string "%s"'
    wait_log(first, "signals", node % "joined")
    wait_log(first, "traps", r'\.35488\.1\.1 = STRING: "node3".*"joined"')
    for machine in (third, second):
        machine.do("systemctl stop corosync")
    wait_log(first, "signals", node % "left")
    wait_log(first, "signals", r'"not quorate"')
    wait_log(first, "traps", r'\.35488\.1\.21 = STRING: "not quorate"')


@pytest.mark.parametrize("servers", ["exporter"], indirect=True)
def test_exporter_reads_our_tools(servers: Servers) -> None:
    first, second, _ = servers
    for machine in (first, second):
        machine.do("systemctl start corosync")
    first.wait_output("corosync-quorumtool -s", r"^Nodes: +2$")
    first.daemon(["ha_cluster_exporter"], "exporter")
    wait_log(first, "exporter", "Listening on")
    read = "import urllib.request as u; print(u.urlopen('http://127.0.0.1:9664/metrics').read().decode())"
    metrics = dict(
        line.rsplit(" ", 1)
        for line in first.run(["python3", "-c", read]).splitlines()
        if line.startswith("ha_cluster_")
    )
    found = {name.removeprefix("ha_cluster_"): value for name, value in metrics.items() if "corosync" in name}
    del found['scrape_duration_seconds{collector="corosync"}']
    assert found == {
        'corosync_member_votes{local="true",node="node1",node_id="1"}': "1",
        'corosync_member_votes{local="false",node="node2",node_id="2"}': "1",
        "corosync_quorate": "1",
        'corosync_quorum_votes{type="expected_votes"}': "3",
        'corosync_quorum_votes{type="highest_expected"}': "3",
        'corosync_quorum_votes{type="quorum"}': "2",
        'corosync_quorum_votes{type="total_votes"}': "2",
        "corosync_ring_errors": "0",
        'scrape_success{collector="corosync"}': "1",
    }


def start_pacemaker(machine: StockServer) -> None:
    """Start Pacemaker with a configuration that needs no fence device."""
    file = machine.path("var/lib/pacemaker/cib/cib.xml")
    file.write_text(cib())
    file.chmod(0o600)
    machine.do("chown hacluster:haclient /var/lib/pacemaker/cib/cib.xml")
    machine.do("systemctl start pacemaker")


@pytest.mark.parametrize("servers", ["report"], indirect=True)
def test_crm_report_collects_the_daemons_state(servers: Servers) -> None:
    first, *_ = servers
    start_pacemaker(first)
    first.wait_output("crm_mon -1", "Stack: corosync")
    # crm_report queries the daemon only if a process is named corosync.
    first.run(["crm_report", "--single-node", "--from", "2000-01-01 00:00:00", "--dest", "/root/report"], 120)
    first.do("tar --extract --directory=/root --file=/root/report.tar.bz2")
    report = first.path("layers/root/report/node1")
    assert "totem.cluster_name (str) = lab" in (report / "corosync.dump").read_text()
    assert "Quorum information" in (report / "corosync.quorum").read_text()
    assert "ring0_addr" in (report / "corosync.conf").read_text()
    assert "Corosync Cluster Engine" in (report / "corosync.log.extract.txt").read_text()
    assert first.do("pidof corosync") == first.do("cat /run/corosync.pid")


@pytest.mark.parametrize("servers", ["sbd"], indirect=True)
def test_sbd_resets_a_machine_whose_daemon_died(servers: Servers) -> None:
    settings = "SBD_PACEMAKER=yes\nSBD_SYNC_RESOURCE_STARTUP=yes\nSBD_WATCHDOG_TIMEOUT=5\nSBD_OPTS='-W -W'\n"
    for machine in servers:
        machine.run(["sh", "-c", f'printf "%s" "{settings}" >/etc/default/sbd'])
        machine.do("systemctl enable sbd.service")
    # Start all nodes at once, because sbd does not wait long for quorum.
    with ThreadPoolExecutor() as pool:
        list(pool.map(start_pacemaker, servers))
    names = ["node1", "node2", "node3"]
    first, second, third = servers
    for machine in servers:
        machine.wait_online(names)
        assert "sbd: watcher: Cluster" in machine.do("ps -eo args")

    # In a PID namespace, a reboot only terminates process 1.
    second.run(["sh", "-c", f"kill -{int(signal.SIGKILL)} $(cat /run/corosync.pid)"])
    wait_until(lambda: not second.up, TIMEOUT, "sbd resets the machine")
    third.wait_online(["node1", "node3"])
    assert first.up


@pytest.mark.parametrize("servers", ["booth"], indirect=True)
def test_booth_keeps_tickets_in_pacemaker(servers: Servers) -> None:
    first, second, arbitrator = servers
    for machine in (first, second):
        start_pacemaker(machine)
    first.wait_online(["node1", "node2"])
    text = BOOTH.format(site=first.host.address, arbitrator=arbitrator.host.address)
    for machine in (arbitrator, first):
        machine.do("mkdir -p /etc/booth")
        machine.run(["sh", "-c", f"echo '{text}' >/etc/booth/booth.conf; printf %032d 7 >/etc/booth/authkey"])
        machine.do("chmod 600 /etc/booth/authkey")
        machine.do("chown hacluster:haclient /etc/booth/authkey")
        # Pass the address, which needs -D: booth's own netlink query hangs on recent kernels.
        machine.daemon(["boothd", "daemon", "-S", "-D", "-s", machine.host.address, "-c", "booth"], "booth")
        wait_log(machine, "booth", "daemon started")
    second.wait_output("crm_ticket --info", r"^ticket-A\s+revoked")
