"""Checks that crmsh creates, shows, changes and stops a cluster that runs aisexec."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.drop_in.needs import missing
from tests.drop_in.server import Servers

MIXES = os.environ.get("AISEXEC_CRMSH", "aaa").split()
"""The kinds of nodes (s: corosync, a: aisexec). `sss` validates the test itself."""


@pytest.fixture
def servers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Servers]:
    """Provide machines of the kinds in `request.param`."""
    mix: str = request.param
    if reason := missing("crmsh", mix):
        pytest.skip(reason)
    with Servers(mix, tmp_path) as servers:
        servers.start("ssh")
        yield servers


@pytest.mark.parametrize("servers", MIXES, indirect=True)
def test_crmsh_manages_the_cluster_life_cycle(servers: Servers) -> None:
    first, second, third = servers
    # Run all stages of `crm cluster init` except csync2 and sbd, which these machines cannot support.
    for stage in ("ssh", "corosync", "cluster", "admin"):
        first.do(f"crm cluster init --yes --interface eth0 --name demo {stage}")
    text = first.path("etc/corosync/corosync.conf").read_text()
    assert "transport: knet" in text
    assert "crypto_cipher: aes256" in text
    first.wait_online(["node1"])
    first.do("crm configure property stonith-enabled=false dc-deadtime=3s")

    # `crm cluster join` adds nodes only with the transport udpu.
    for machine in (second, third):
        first.do(f"crm corosync add-node {machine.host.address} {machine.name}")
        first.do(f"scp /etc/corosync/authkey {machine.name}:/etc/corosync/authkey")
    first.do("crm corosync push node2 node3")
    first.do("crm corosync reload")
    for machine in (second, third):
        machine.do("crm cluster start")
    third.wait_online(["node1", "node2", "node3"])
    assert "3 node3 member" in first.do("crm corosync status quorum")
    assert first.do("crm corosync status ring").count("connected\n") == 2

    first.do("crm corosync set totem.token 4000")
    first.do("crm corosync push node2 node3")
    first.do("crm corosync reload")
    assert "= 4650" in second.do("corosync-cmapctl -g runtime.config.totem.token")
    first.do("crm configure primitive database ocf:pacemaker:Dummy")
    first.wait_output("crm status", r"database.*Started node")
    first.do("crm node standby node1")
    first.wait_output("crm status", r"database.*Started node[23]")

    first.do("crm cluster stop node3")
    first.wait_output("crm status", r"OFFLINE: \[ node3 \]")
    first.do("crm cluster restart node2")
    first.wait_output("crm status", r"database.*Started node2")
    assert {machine: found for machine in servers if (found := machine.logged_errors())} == {}
    first.do("crm cluster stop --all")
    for machine in servers:
        _, state = machine.call(["systemctl", "is-active", "corosync"])
        assert state == "inactive\n"
