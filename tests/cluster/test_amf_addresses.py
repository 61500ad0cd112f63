"""The options of virtual IPs, from amf.conf to the kernel, on real nodes."""

from __future__ import annotations

import pytest

from tests.bench import virtual_ips
from tests.bench.plan import OURS
from tests.conftest import need
from tests.harness.shared.cluster.two_networks import Pair, pair

__all__ = ["pair"]

pytestmark = pytest.mark.tier("all")

SERVICES = """
service web {
    address = VIRTUAL/24 eth1
    address_probe = no
}
service gateway {
    address = fe80::1/64 eth0
    address = fe80::1/64 eth1
}
"""


def test_unprobed_and_link_local_addresses_start_and_move(pair: Pair) -> None:
    def has_gateway(number: int) -> list[bool]:
        host = pair.nodes[number].host
        return [" fe80::1/" in host.ip("address", "show", device) for device in ("eth0", "eth1")]

    pair.network.switch.ip("address", "add", f"{pair.virtual}/24", "dev", "switch1")  # the network answers
    pair.configure(SERVICES.replace(" {\n", " {\n nodes = node1 node2\n"))
    pair.cluster.start()
    pair.wait(lambda: pair.logged("web on node1: active") and pair.logged("gateway on node1: active"))
    pair.wait_for_address(1)
    assert pair.logged("address_probe = no: the virtual IP is added even if another host has it")
    assert has_gateway(1) == [True, True]
    pair.network.switch.ip("link", "set", "port1.1", "down")
    pair.wait_for_address(2)
    pair.wait(lambda: has_gateway(2) == [True, True])
    assert has_gateway(1) == [False, False]


def test_many_addresses_move_and_deleting_the_first_leaves_the_others(tmp_path):
    need("aa")
    assert virtual_ips.measure(OURS, 80, tmp_path)["removed"] == 1
