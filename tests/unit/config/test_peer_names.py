"""The name of another node need not resolve for a start, and its address can be added later."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest

from aisexec.config.executive import executive_options
from aisexec.config.objections import strictly_effective
from aisexec.config.peer_names import usable_address, with_address
from tests.unit.config.support import configure, derived, machine, nodelist

HERE = "nodeid:1 name:a ring0_addr:192.0.2.1"
ONE_LINK = nodelist(HERE, "nodeid:2 name:b ring0_addr:node2")
TWO_LINKS = nodelist(f"{HERE} ring1_addr:2001:db8::1", "nodeid:2 name:b ring0_addr:node2 ring1_addr:six")
MEMBERS = """transport: udpu
secauth: off
interface {
bindnetaddr: 192.0.2.0
member {
memberaddr: 192.0.2.1
}
member {
memberaddr: node2
}
}"""
WITHOUT_DNS = replace(machine(), resolve_peer=lambda name: [])


@pytest.mark.parametrize(
    ("totem", "rest"),
    [("transport: udpu", ONE_LINK), ("", ONE_LINK), ("", TWO_LINKS), (MEMBERS, "")],
    ids=["udpu", "knet", "two links", "member sections"],
)
def test_late_addresses_give_the_same_configuration(tmp_path: Path, totem: str, rest: str) -> None:
    complete = derived(configure(tmp_path, totem, rest))
    config = derived(configure(tmp_path, totem, rest), WITHOUT_DNS)
    assert (config.quorum, config.totem) == (complete.quorum, complete.totem)
    assert executive_options(config).addresses.keys() == executive_options(complete).addresses.keys()
    assert not executive_options(config).addresses_of(2)
    assert any("node2" in warning for warning in config.warnings)
    for peer in config.peer_names:
        address = usable_address(config.network, peer, machine().resolve(peer.name))
        config = with_address(config, peer, address)
    assert (config.network, config.peer_names) == (complete.network, complete.peer_names)


@pytest.mark.parametrize("address", ["2001:db8::2", "127.0.1.1", "192.0.2.1", "224.0.0.1", "0.0.0.0"])
def test_late_address_is_checked_like_any_other(tmp_path: Path, address: str) -> None:
    config = derived(configure(tmp_path, rest=ONE_LINK), WITHOUT_DNS)
    with pytest.raises(ValueError, match="address"):
        usable_address(config.network, config.peer_names[0], [ip_address(address)])


@pytest.mark.parametrize(
    "nodes",
    [
        ("nodeid:1 name:unrelated ring0_addr:nowhere", "nodeid:2 ring0_addr:node2"),
        (HERE, "ring0_addr:nowhere"),
        (HERE, "nodeid:2 ring0_addr:192.0.2.256"),
    ],
    ids=["own name", "id derived from the address", "mistyped address"],
)
def test_addresses_that_the_daemon_cannot_wait_for(tmp_path: Path, nodes: tuple[str, ...]) -> None:
    loaded = configure(tmp_path, rest=nodelist(*nodes))
    assert strictly_effective(loaded, machine(), ()) is None
    assert "cannot be resolved" in str(loaded.errors[0])


def test_checks_still_refuse_the_name(tmp_path: Path) -> None:
    loaded = configure(tmp_path, rest=ONE_LINK)
    assert strictly_effective(loaded, WITHOUT_DNS, (), like_corosync=True) is None
    assert loaded.exit_code == 8
    assert strictly_effective(configure(tmp_path, rest=ONE_LINK), WITHOUT_DNS, [loaded.path]) is None
