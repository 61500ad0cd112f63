"""Configuration files from older versions and other tools, and the shipped examples."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.effective import effective
from aisexec.config.load import load
from tests.harness.shared.unit.config_examples import (
    COROSYNC_1,
    COROSYNC_1_UDPU,
    COROSYNC_3_KNET,
    CRM,
    OPENAIS,
    PCS,
)
from tests.unit.config.support import address, addresses_list, derived, machine

ROOT = Path(__file__).resolve().parents[3]


def write(tmp_path: Path, text: str) -> str:
    path = tmp_path / "corosync.conf"
    path.write_text(text, encoding="utf-8")
    return str(path)


@pytest.mark.parametrize("text", [OPENAIS, COROSYNC_1])
def test_old_multicast_file_is_accepted_with_and_without_a_nodelist(tmp_path: Path, text: str) -> None:
    on = replace(machine(), read_key=lambda path: bytes(256))
    listed = text.replace("\ttotem {", "totem {").replace("version: 2", "version: 2\n\ttransport: udp")
    for content in (text, listed + addresses_list(2)):
        network = derived(load(write(tmp_path, content), {}), on).network
        assert network.mcast_address in ("226.94.1.1", "239.255.1.1")
        assert (network.transport, network.local_address, network.port) == ("udp", "192.0.2.1", 5405)


def test_old_unicast_file_is_accepted(tmp_path: Path) -> None:
    on = replace(machine(), read_key=lambda path: bytes(256))
    network = derived(load(write(tmp_path, COROSYNC_1_UDPU), {}), on).network
    assert (network.transport, network.member_addresses) == ("udpu", ("192.0.2.2",))


def test_proxmox_file_is_accepted(tmp_path: Path) -> None:
    on = replace(machine(), read_key=lambda path: bytes(256))
    config = derived(load(write(tmp_path, COROSYNC_3_KNET), {}), on)
    assert (config.config_version, config.cluster_name) == (7, "pve")
    knet = config.network.knet
    assert knet is not None
    assert knet.crypto is not None
    assert (knet.crypto.cipher, knet.crypto.hash) == ("aes256", "sha256")
    assert [(link.number, link.priority, link.port) for link in knet.links] == [(0, 10, 5405)]


@pytest.mark.parametrize("name", ["corosync.conf.example", "corosync.conf.example.udp"])
def test_shipped_examples_are_valid(name: str) -> None:
    loaded = load(str(ROOT / "etc" / name), {})
    addresses = (address("lo", "127.0.0.1/8"), address("eth0", "192.0.2.1/24"))
    config = effective(loaded, machine("server", addresses))
    assert config is not None
    assert not loaded.problems.found
    assert (config.network.nodeid, str(config.network.local_address)) == (1, "127.0.0.1")
    assert config.quorum.provider == "corosync_votequorum"


@pytest.mark.parametrize("text", [PCS, CRM], ids=["pcs", "crm"])
def test_files_from_pcs_and_crmsh_are_accepted(tmp_path: Path, text: str) -> None:
    on = replace(machine("node1"), read_key=lambda path: bytes(256))
    loaded = load(write(tmp_path, text), {})
    config = effective(loaded, on)
    assert config is not None, [str(problem) for problem in loaded.errors]
    assert config.network.knet is not None
    assert config.network.knet.crypto is not None
    assert not [problem for problem in loaded.warnings if "address" not in problem.what]
