"""Configuration files from older versions and other tools, and the shipped examples."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.effective import effective
from aisexec.config.load import load
from tests.unit.config.support import address, addresses_list, derived, machine

ROOT = Path(__file__).resolve().parents[3]

OPENAIS = """
totem {
	version: 2
	secauth: off
	threads: 0
	interface {
		ringnumber: 0
		bindnetaddr: 192.0.2.0
		mcastaddr: 226.94.1.1
		mcastport: 5405
	}
}
logging {
	debug: off
	timestamp: on
	logger {
		ident: AMF
		debug: off
		tags: enter|leave|trace1
	}
}
amf {
	mode: disabled
}
aisexec {
	user: root
	group: root
}
service {
	name: openais_clm
	ver: 0
}
"""

COROSYNC_1 = """
compatibility: whitetank
totem {
	version: 2
	secauth: off
	threads: 0
	rrp_mode: passive
	interface {
		ringnumber: 0
		bindnetaddr: 192.0.2.0
		mcastaddr: 239.255.1.1
		mcastport: 5405
		ttl: 1
	}
	interface {
		ringnumber: 1
		bindnetaddr: 198.51.100.0
		mcastaddr: 239.255.2.1
		mcastport: 5407
		ttl: 1
	}
}
logging {
	fileline: off
	to_stderr: no
	to_syslog: yes
	debug: off
	timestamp: on
	logger_subsys {
		subsys: AMF
		debug: off
	}
}
"""

COROSYNC_1_UDPU = """
compatibility: whitetank
totem {
	version: 2
	secauth: off
	interface {
		member {
			memberaddr: 192.0.2.1
		}
		member {
			memberaddr: 192.0.2.2
		}
		ringnumber: 0
		bindnetaddr: 192.0.2.0
		mcastport: 5405
		ttl: 1
	}
	transport: udpu
}
"""

COROSYNC_3_KNET = """
totem {
	version: 2
	cluster_name: pve
	config_version: 7
	ip_version: ipv4-6
	link_mode: passive
	secauth: on
	interface {
		linknumber: 0
		knet_link_priority: 10
	}
	interface {
		linknumber: 1
		knet_ping_interval: 200
		knet_ping_timeout: 500
	}
}
nodelist {
	node {
		name: node1
		nodeid: 1
		quorum_votes: 1
		ring0_addr: 192.0.2.1
	}
}
quorum {
	provider: corosync_votequorum
}
"""


PCS = """totem {
    version: 2
    cluster_name: test99
    transport: knet
    cluster_uuid: 3a9e7cb9d41e42b4b5f1d1b64b0a7a11
    crypto_cipher: aes256
    crypto_hash: sha256
}

nodelist {
    node {
        ring0_addr: node1
        ring1_addr: 198.51.100.1
        name: node1
        nodeid: 1
    }

    node {
        ring0_addr: node2
        ring1_addr: 198.51.100.2
        name: node2
        nodeid: 2
    }
}

quorum {
    provider: corosync_votequorum
    two_node: 1
}

logging {
    to_logfile: yes
    logfile: /var/log/cluster/corosync.log
    to_syslog: yes
    timestamp: on
}
"""

CRM = """# Please read the corosync.conf.5 manual page
totem {
    version: 2
    cluster_name: hacluster
    clear_node_high_bit: yes
    interface {
        mcastport: 5405
        linknumber: 0
    }

    transport: knet
    crypto_hash: sha1
    crypto_cipher: aes256
    token: 5000
    join: 60
    max_messages: 20
    token_retransmits_before_loss_const: 10
}

quorum {
    provider: corosync_votequorum
    expected_votes: 1
    two_node: 0
}

logging {
    to_logfile: yes
    logfile: /var/log/cluster/corosync.log
    to_syslog: yes
    debug: off
    timestamp: on
    logger_subsys {
        subsys: QUORUM
        debug: off
    }
}

nodelist {
    node {
        ring0_addr: 192.0.2.1
        name: node1
        nodeid: 1
    }
}
"""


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
