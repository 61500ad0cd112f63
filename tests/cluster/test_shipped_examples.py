"""Each example of corosync.conf starts one node as it is, on a machine without a key."""

import re
from contextlib import closing

import pytest

from aisexec_tools.lab import Network
from tests.conftest import need
from tests.harness.cluster import prefix
from tests.harness.machine import Machine
from tests.harness.node import ROOT, TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def machine(tmp_path):
    need("a")
    with Network(prefix()) as network, closing(Machine(network.add_host(1), tmp_path / "machine", {})) as one:
        yield one


@pytest.mark.parametrize("name", ["corosync.conf.example", "corosync.conf.example.udp"])
def test_example_starts_one_node_on_loopback(machine, name):
    machine.write("/etc/corosync/corosync.conf", (ROOT / "etc" / name).read_text())
    machine.path("/var/lib/corosync").mkdir()  # as the installer does
    machine.run("aisexec")
    wait_until(lambda: machine.start("corosync-quorumtool -s").wait() == 0, TIMEOUT, lambda: "no quorum")
    sockets = machine.run("ss --no-header --numeric --all --udp --tcp")
    addresses = {line.split()[4].rpartition(":")[0].partition("%")[0] for line in sockets.splitlines()}
    assert {address for address in addresses if not address.startswith("239.")} == {"127.0.0.1"}
    _, *others = re.split(r"(?m)^(?=\d+:)(?!1:)", machine.run("ip -4 maddress show"))
    assert others
    assert "239." not in "".join(others), "a multicast group was joined outside loopback"

    machine.run(f"aisctl init --force alpha={machine.address}")
    machine.run("aisctl config check --local")
