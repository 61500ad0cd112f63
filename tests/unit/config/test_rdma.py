"""Tests of the configuration of transport iba, and of what `aisexec -t` says about the machine."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.checking import read_configuration
from aisexec.config.changes import Effect, changes
from aisexec.config.explain import explain
from aisexec.config.machine import Machine
from aisexec.net.rdma import abi
from aisexec.net.rdma.port import Port, RdmaError
from aisexec.net.sealed_frame import OVERHEAD
from tests.unit.config.support import address, configure, derived, machine, messages, nodelist

PORT = Port("mlx5_0/1", is_active=True, mtu=1024, is_ethernet=True)
GROUP = "interface {\nmcastaddr: 239.192.1.1\n}"


def with_port(port: Port) -> Machine:
    return replace(machine(), rdma_port=lambda address, index: port)


def fail(*_: object) -> None:
    raise RdmaError("it is missing", "install it")


@pytest.mark.parametrize("name", ["iba", "rdma"])
def test_nodelist_is_the_default_and_mcastaddr_selects_multicast(tmp_path: Path, name: str) -> None:
    plain = configure(tmp_path, f"transport: {name}\ncluster_name: c")
    assert messages(plain, with_port(PORT)) == []
    network = derived(plain).network
    assert (network.transport, network.mcast_address, network.mtu) == ("iba", "", 1024)
    assert "Transport iba, port 5405, unicast to each node, RDMA datagrams" in explain(derived(plain))
    grouped = configure(tmp_path, f"transport: {name}\ncluster_name: c\n{GROUP}")
    assert derived(grouped).network.mcast_address == "239.192.1.1"
    assert [change.effect for change in changes(plain.root, grouped.root)] == [Effect.RESTART]


@pytest.mark.parametrize(("netmtu", "size"), [("", 1024), ("netmtu: 256", 256), ("netmtu: 4096", 4096)])
def test_longest_message_frame_fits_one_datagram(tmp_path: Path, netmtu: str, size: int) -> None:
    config = derived(configure(tmp_path, f"transport: iba\n{netmtu}\nsecauth: on\nkey: {'k' * 128}"))
    assert config.network.security is not None
    assert config.totem.net_mtu + 90 + OVERHEAD + 32 == config.network.mtu == size
    assert config.totem.net_mtu >= 64


@pytest.mark.parametrize(
    ("totem", "expected"),
    [
        ("netmtu: 4097", "frames of 4097 bytes cannot be sent over RDMA; write a number from 256 to 4096"),
        ("netmtu: 2048", "warning: totem.netmtu (2048) is more than the MTU of RDMA port mlx5_0/1 (1024)"),
        ("interface {\nbroadcast: yes\n}", "RDMA has no broadcast"),
        ("interface {\nttl: 2\n}", "remove ttl, which RDMA does not use"),
        ("interface {\nmcastaddr: 192.0.2.77\n}", "is not a correct multicast address"),
    ],
)
def test_mistakes(tmp_path: Path, totem: str, expected: str) -> None:
    (message,) = messages(configure(tmp_path, f"transport: iba\n{totem}"), with_port(PORT))
    assert expected in message


def test_ipv6_multicast_on_roce_is_warned_of(tmp_path: Path) -> None:
    nodes = nodelist("nodeid:1 ring0_addr:2001:db8::1")
    totem = "transport: iba\ninterface {\nmcastaddr: ff15::1\n}"
    (message,) = messages(configure(tmp_path, totem, nodes), with_port(PORT))
    assert "cannot join the IPv6 group ff15::1" in message
    assert messages(configure(tmp_path, totem, nodes), with_port(PORT._replace(is_ethernet=False))) == []


def test_missing_device_and_port_are_errors_at_their_lines(tmp_path: Path) -> None:
    for lacking, line in (("require_rdma_device", 3), ("rdma_port", 8)):
        found = messages(configure(tmp_path, "transport: rdma"), replace(machine(), **{lacking: fail}))
        assert found == [f"{line}: transport rdma: it is missing; install it"]


def test_link_that_is_down_is_only_a_warning(tmp_path: Path) -> None:
    inactive = with_port(PORT._replace(is_active=False, is_ethernet=False))
    assert messages(configure(tmp_path, "transport: iba"), inactive) == [
        "8: warning: RDMA port mlx5_0/1 is not active; check the cable and the subnet manager"
    ]
    down = replace(machine(addresses=(address("ib0", "192.0.2.1/24", flags=0),)), rdma_port=fail)
    assert messages(configure(tmp_path, "transport: iba"), down) == [
        "8: warning: interface ib0 with address 192.0.2.1 is down"
    ]


def test_checks_load_the_libraries_but_a_start_does_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(abi, "IBVERBS", "libibverbs.so.999")
    rest = nodelist("nodeid:1 ring0_addr:127.0.0.1") + f"system {{\nstate_dir: {tmp_path}\n}}"
    path = configure(tmp_path, "transport: iba", rest).path
    (error,) = read_configuration(path)[0].errors
    assert "an RDMA library cannot be loaded (libibverbs.so.999" in error.what
    assert read_configuration(path, will_fork=True)[2] is not None
