"""knet links derived from the nodelist and the interface sections."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.explain import explain
from aisexec.config.keys import configuration_keys
from aisexec.icmap import u8, u16
from aisexec.net.knet.settings import KnetSettings
from tests.unit.config.support import ETH0, LO, address, configure, derived, machine, messages, nodelist

SECOND = address("eth2", "198.51.100.1/24")
TWO_LINKS = nodelist(
    "nodeid:1 name:a ring0_addr:192.0.2.1 ring1_addr:198.51.100.1",
    "nodeid:2 name:b ring0_addr:192.0.2.2 ring1_addr:198.51.100.2",
)
ON = machine(addresses=(LO, ETH0, SECOND))


def knet(tmp_path: Path, totem: str = "", rest: str = TWO_LINKS) -> KnetSettings:
    found = derived(configure(tmp_path, totem, rest), replace(ON, read_key=lambda path: bytes(256)))
    assert found.network.transport == "knet"
    assert found.network.knet is not None
    return found.network.knet


def test_links_have_the_corosync_defaults(tmp_path: Path) -> None:
    first, second = knet(tmp_path).links
    assert (first.port, second.port) == (5405, 5406)
    assert second.addresses == {1: "198.51.100.1", 2: "198.51.100.2"}
    assert (first.ping_interval, first.ping_timeout, first.pong_count) == (0.75, 1.5, 2)
    assert knet(tmp_path).crypto is None


def test_only_redundant_links_are_pinged_at_the_pace_of_early_token(tmp_path: Path) -> None:
    assert {link.ping_timeout for link in knet(tmp_path, "early_token: 700").links} == {0.35}
    one_link = nodelist("nodeid:1 ring0_addr:192.0.2.1", "nodeid:2 ring0_addr:192.0.2.2")
    assert knet(tmp_path, "early_token: 700", one_link).links[0].ping_timeout == 1.5


def test_interface_sections_configure_links(tmp_path: Path) -> None:
    totem = (
        "link_mode: rr\nsecauth: on\ncrypto_hash: sha512\ninterface {\nlinknumber: 1\nmcastport: 5555\n"
        "knet_link_priority: 7\nknet_ping_interval: 100\nknet_ping_timeout: 300\nknet_pong_count: 4\n}"
    )
    settings = knet(tmp_path, totem)
    link = settings.links[1]
    assert (link.port, link.priority, link.ping_interval, link.ping_timeout) == (5555, 7, 0.1, 0.3)
    assert settings.mode == "rr"
    assert settings.crypto is not None
    assert (settings.crypto.cipher, settings.crypto.hash) == ("aes256", "sha512")


def test_own_entry_is_found_by_the_address_of_any_link(tmp_path: Path) -> None:
    rest = nodelist(
        "nodeid:1 name:a ring1_addr:192.0.2.7 ring3_addr:198.51.100.7",
        "nodeid:2 name:b ring1_addr:192.0.2.8 ring3_addr:198.51.100.1",
    )
    settings = knet(tmp_path, "", rest)
    assert settings.nodeid == 2
    assert [(link.number, link.port) for link in settings.links] == [(1, 5406), (3, 5408)]


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        (["ring0_addr:192.0.2.1"], "Knet requires an explicit nodeid to be specified for address '192"),
        (["nodeid:65536 ring0_addr:192.0.2.1"], "Knet requires nodeid to be less than 65536"),
        (["nodeid:1 ring0_addr:192.0.2.1 ring1_addr:198.51.100.1"], "all nodes must have a 'name' attribute"),
        (["nodeid:1 name:a ring0_addr:192.0.2.1 ring1_addr:198.51.100.1",
          "nodeid:2 name:b ring0_addr:192.0.2.2"],
         "Not all nodes have the same number of links"),
        (["nodeid:1 name:a ring0_addr:192.0.2.1 ring1_addr:198.51.100.1",
          "nodeid:2 name:b ring0_addr:192.0.2.2 ring1_addr:2001:db8::2"],
         "nodes for link 1 have different IP families"),
    ],
)  # fmt: skip
def test_invalid_link_configurations_are_reported(tmp_path: Path, nodes: list[str], expected: str) -> None:
    assert any(expected in message for message in messages(configure(tmp_path, "", nodelist(*nodes)), ON))


def test_links_are_explained(tmp_path: Path) -> None:
    text = explain(derived(configure(tmp_path, "", TWO_LINKS), ON))
    assert "Transport knet, 2 links, mode passive, MTU discovery every 30 s, compression none" in text
    assert "link 1: 198.51.100.1, port 5406, priority 1; a ping every 0.750 s, down after 1.500 s" in text
    assert "failover:  if a link fails, traffic moves to another after at most 1.500 s" in text


@pytest.mark.parametrize(
    ("written", "number"),
    [("0", 0), ("46", 46), ("0x2e", 46), ("056", 46), ("ef", 46), ("cs6", 48), ("af41", 34), ("+7", 7)],
)
def test_dscp_accepts_c_numbers_and_names(tmp_path: Path, written: str, number: int) -> None:
    assert knet(tmp_path, f"ip_dscp: {written}").dscp == number
    network = derived(configure(tmp_path, f"transport: udpu\nip_dscp: {written}")).network
    assert network.dscp == number


@pytest.mark.parametrize("written", ["64", "-1", "EF", "cs8", "af44", "08", "0x", "1 2"])
def test_invalid_dscp_is_refused(tmp_path: Path, written: str) -> None:
    (found,) = messages(configure(tmp_path, f"ip_dscp: {written}"))
    assert "is not a DSCP value; write a number from 0 to 63, or cs6 or ef" in found


def test_ports_and_dscp_are_published_in_cmap(tmp_path: Path) -> None:
    loaded = configure(tmp_path, "ip_dscp: cs6\ninterface {\nlinknumber: 1\nmcastport: 5555\n}", TWO_LINKS)
    keys = configuration_keys(loaded, derived(loaded, ON))
    assert keys["totem.ip_dscp"] == u8(48)
    ports = [keys[f"runtime.config.totem.interface.{link}.mcastport"] for link in (0, 1)]
    assert ports == [u16(5405), u16(5555)]
