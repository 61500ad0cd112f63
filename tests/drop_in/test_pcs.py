"""Checks that aisexec accepts the files that pcs writes, and that pcs can manage its clusters."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.drop_in.needs import missing
from tests.drop_in.server import PASSWORD, Servers
from tests.harness import config_file

pytestmark = pytest.mark.timeout(600)

MIXES = os.environ.get("AISEXEC_PCS", "aaa").split()
"""The kinds of nodes (s: corosync, a: aisexec). `sss` validates the tests themselves."""

NAMES = "node1 node2 node3"
ONE_LINK = "node1 addr=10.77.0.1 node2 addr=10.77.0.2"
TWO_LINKS = "node1 addr=10.77.0.1 addr=10.77.1.1 node2 addr=10.77.0.2 addr=10.77.1.2"
TIMERS = (
    "token=3000 consensus=4300 token_coefficient=500 token_retransmit=200"
    " token_retransmits_before_loss_const=8 hold=100 join=60 merge=300 downcheck=900 send_join=10"
    " fail_recv_const=2000 seqno_unchanged_const=40 miss_count_const=6 heartbeat_failures_allowed=0"
    " max_network_delay=60 window_size=60 max_messages=19 block_unlisted_ips=no"
)
SETUPS = (
    ONE_LINK,
    f"{ONE_LINK} --no-cluster-uuid",
    f"{ONE_LINK} totem {TIMERS}",
    f"{ONE_LINK} quorum auto_tie_breaker=1 last_man_standing=1 last_man_standing_window=2000 wait_for_all=1",
    f"{ONE_LINK} transport knet crypto cipher=none hash=none",
    f"{TWO_LINKS} transport knet link_mode=active ip_version=ipv4 knet_pmtud_interval=20",
    f"{TWO_LINKS} transport knet link_mode=rr link link_priority=5 mcastport=5500 ping_interval=300"
    " ping_timeout=900 ping_precision=1024 pong_count=3 link linknumber=1 transport=udp",
    f"{TWO_LINKS} transport knet compression model=zlib level=3 threshold=200"
    " crypto cipher=aes128 hash=sha512 model=openssl",
    f"{ONE_LINK} transport udpu ip_version=ipv4 netmtu=1400 link mcastport=5600",
    f"{ONE_LINK} transport udp link mcastaddr=239.1.2.3 mcastport=5600 ttl=3",
    f"{ONE_LINK} transport udp link broadcast=1",
)
"""Arguments for `pcs cluster setup NAME`. Together they cover all its options."""


@pytest.fixture
def servers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Servers]:
    """Provide machines of the kinds in `request.param` with two networks, not yet booted."""
    mix: str = request.param
    if reason := missing("pcs", mix):
        pytest.skip(reason)
    with Servers(mix, tmp_path, links=2) as servers:
        yield servers


@pytest.mark.parametrize("servers", ["as"], indirect=True)
def test_files_written_by_pcs_pass_the_check_of_both_daemons(servers: Servers, tmp_path: Path) -> None:
    servers.start()
    key = config_file.encryption(tmp_path)["keyfile"]
    file = "/etc/corosync/corosync.conf"
    for machine in servers:
        machine.run(["install", "-m", "400", str(key), "/etc/corosync/authkey"])
        for words in SETUPS:
            machine.do(f"pcs cluster setup demo {words} --overwrite --corosync_conf={file}")
            machine.do("corosync -t")


def set_up(servers: Servers) -> None:
    """Create a cluster with one resource through pcs."""
    servers.start("pcsd")
    first, _, third = servers
    first.do(f"pcs host auth {NAMES} -u hacluster -p {PASSWORD}")
    first.do(f"pcs cluster setup demo {NAMES} --start")
    text = third.path("etc/corosync/corosync.conf").read_text()
    assert "transport: knet" in text
    assert "crypto_cipher: aes256" in text
    first.wait_online(NAMES.split())
    first.do("pcs property set stonith-enabled=false dc-deadtime=3s")
    first.do("pcs resource create database ocf:pacemaker:Dummy")
    first.wait_output("pcs status", r"database.*Started node")


def check_no_errors(servers: Servers) -> None:
    """Assert that no aisexec daemon logged an error."""
    assert {machine: found for machine in servers if (found := machine.logged_errors())} == {}


@pytest.mark.parametrize("servers", MIXES, indirect=True)
def test_links_timers_and_key_change(servers: Servers) -> None:
    """None of these changes may change the ring."""
    set_up(servers)
    first, second, third = servers
    ring = first.wait_output("corosync-quorumtool -s", r"^Ring ID:").partition("Ring ID:")[2].split()[0]
    first.do("pcs cluster link add node1=10.77.1.1 node2=10.77.1.2 node3=10.77.1.3 options link_priority=10")
    connected = r"LINK ID 1 udp(.*\n)+?.*1:\s+connected\n.*2:\s+connected\n.*3:\s+localhost"
    third.wait_output("corosync-cfgtool -s", connected)
    first.do("pcs cluster config update totem token=2500")
    assert "= 3150" in second.do("corosync-cmapctl -g runtime.config.totem.token")
    first.do("pcs cluster authkey corosync --force")
    first.do("pcs cluster link remove 0")
    third.wait_output("corosync-cfgtool -s", r"(?s)\A(?!.*LINK ID 0).*LINK ID 1")
    assert ring in first.do("corosync-quorumtool -s").split()

    # The cluster can start with only the remaining link.
    first.do("pcs cluster stop --all")
    first.do("pcs cluster start --all")
    third.wait_online(NAMES.split())
    check_no_errors(servers)


@pytest.mark.parametrize("servers", MIXES, indirect=True)
def test_nodes_are_removed_and_added_and_the_cluster_destroyed(servers: Servers) -> None:
    set_up(servers)
    first, second, third = servers
    first.do("pcs cluster stop node3")
    assert "Offline: node3" in first.do("pcs status nodes corosync")
    first.do("pcs cluster node remove node3")
    assert "node3" not in second.do("pcs status corosync")
    first.wait_output("pcs quorum status", r"^Expected votes: +2$")
    first.do("pcs cluster node add node3 --start")
    first.wait_output("pcs quorum status", r"^Expected votes: +3$")
    third.wait_online(NAMES.split())

    first.do("pcs cluster stop --all")
    first.do("pcs quorum update wait_for_all=1")
    first.do("pcs cluster start node1 node2")
    # pcs 0.11 prints no status here, because it treats the tool's exit status 2 as an error.
    first.wait_output("corosync-quorumtool -s", r"^Quorate: +No$")
    first.do("pcs quorum unblock --force")
    first.wait_output("pcs quorum status", r"^Quorate: +Yes$")
    check_no_errors(servers)

    # killall must find the daemon by its process name.
    second.do("pcs cluster kill")
    second.wait_output("systemctl is-active corosync", "failed")
    first.do("pcs cluster destroy --all")
    for machine in servers:
        _, state = machine.call(["systemctl", "is-active", "corosync"])
        assert state == "inactive\n"
        left = {path.name for path in machine.path("etc/corosync").iterdir()}
        assert not left.intersection({"corosync.conf", "authkey"})


@pytest.mark.parametrize("servers", MIXES, indirect=True)
def test_quorum_device_is_added_and_removed(servers: Servers) -> None:
    """The third machine runs qnetd for the running cluster of the other two."""
    if reason := missing("qdevice", "s"):
        pytest.skip(reason)
    servers.start("pcsd")
    first, second, third = servers
    first.do(f"pcs host auth {NAMES} -u hacluster -p {PASSWORD}")
    # Debian's package creates the database. The daemon's user cannot read one from `pcs qdevice setup`.
    subprocess.run(["cp", "--archive", "/etc/corosync/qnetd", third.path("etc/corosync")], check=True)
    third.do("pcs qdevice start net")
    first.do("pcs cluster setup demo node1 node2 --start")
    second.wait_output("corosync-quorumtool -s", r"^Flags: +2Node Quorate")
    first.do("pcs quorum device add model net host=node3 algorithm=ffsplit")
    second.wait_output("corosync-quorumtool -s", r"(?s)^Total votes: +3$.*A,V,NMW node1\n.*A,V,NMW node2")
    assert "Connected clients:\t\t2" in third.do("pcs qdevice status net")
    first.do("pcs quorum device remove")
    second.wait_output("corosync-quorumtool -s", r"(?s)^Total votes: +2$.*^Flags: +2Node Quorate")
    check_no_errors(servers)
