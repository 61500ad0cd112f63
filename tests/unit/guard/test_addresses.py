"""Tests of virtual IPs on hosts in network namespaces, as their neighbours see them."""

import re
import subprocess
import uuid

import pytest

from aisexec_guard.kernel.addresses import ANNOUNCEMENTS, RECHECK_DELAY
from aisexec_guard.protocol import (
    AddAddress,
    Addressed,
    Announce,
    Ended,
    Lease,
    Ran,
    RemoveAddress,
    Run,
)
from aisexec_tools.lab import Network
from tests.harness.cluster import prefix
from tests.harness.stalls import bound
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, soon

pytestmark = [
    pytest.mark.tier("test"),
    pytest.mark.needs("namespaces"),
]

VIRTUAL = {4: "10.77.0.100", 6: "fd00:77::100"}
LENGTH = {4: 24, 6: 64}
WRONG = "02:00:00:00:00:09"


@pytest.fixture(scope="module")
def network():
    with Network(prefix()) as network:
        for number in (1, 2, 3):
            host = network.add_host(number)
            host.ip("address", "add", f"fd00:77::{number}/64", "dev", "eth0", "nodad")
        yield network


@pytest.fixture
def guards(network, tmp_path):
    clients = [
        GuardClient(f"test-{uuid.uuid4()}", tmp_path / f"{number}.json", network.hosts[number].enter([]))
        for number in (1, 2)
    ]
    yield clients
    for client in clients:
        client.close()
    for host in network.hosts.values():
        host.ip("neighbour", "flush", "all")


@pytest.fixture(params=[4, 6], ids=["IPv4", "IPv6"])
def family(request):
    return request.param


def add(guard, family, device=""):
    address = f"{VIRTUAL[family]}/{LENGTH[family]}"
    return guard.call(AddAddress, "web", address, device, answer=Addressed).problem


def remove(guard, family):
    address = f"{VIRTUAL[family]}/{LENGTH[family]}"
    return guard.call(RemoveAddress, "web", address, answer=Addressed).problem


def has(host, family):
    return f" {VIRTUAL[family]}/" in host.ip("address", "show", "dev", "eth0")


def link_address(host):
    return re.search(r"link/ether (\S+)", host.ip("link", "show", "eth0"))[1]


def answers(network, family):
    """Return True if a third host can ping the virtual IP. With `-w`, ping repeats until it has an answer."""
    command = ["ping", "-c1", "-i0.2", f"-w{TIMEOUT:.0f}", VIRTUAL[family]]
    return subprocess.run(network.hosts[3].enter(command), capture_output=True).returncode == 0


def known(network, family):
    """Return the link address that a third host has cached for the virtual IP."""
    found = re.search(r"lladdr (\S+)", network.hosts[3].ip("neighbour", "show", VIRTUAL[family]))
    return found and found[1]


@pytest.mark.tier("ci")
def test_neighbours_learn_a_moved_address_at_once(network, guards, family):
    first, second = guards
    one, two, _ = network.hosts.values()
    assert add(first, family) == ""
    assert answers(network, family)
    assert known(network, family) == link_address(one)
    assert remove(first, family) == ""
    assert not has(one, family)
    assert add(second, family) == ""
    wait_until(lambda: known(network, family) == link_address(two), bound(0.5), "the announcement was heard")
    assert answers(network, family)


@pytest.mark.tier("ci")
def test_address_in_use_on_another_host_is_refused(network, guards, family):
    first, second = guards
    assert add(first, family) == ""
    error = add(second, family)
    assert f"is in use: {link_address(network.hosts[1])} answers for it on eth0" in error
    assert not has(network.hosts[2], family)
    assert add(first, family) == "", "it has it already"


def both_add(guards, family):
    """Request the address from both guards at once, and return whether each got it."""
    address = f"{VIRTUAL[family]}/{LENGTH[family]}"
    for guard in guards:
        guard.request(AddAddress, "web", address, "")
    return [guard.expect(Addressed).problem == "" for guard in guards]


@pytest.mark.tier("ci")
def test_exactly_one_of_two_simultaneous_requests_gets_the_address(guards, family):
    for _ in range(5):
        assert sorted(both_add(guards, family)) == [False, True]
        for guard in guards:
            remove(guard, family)


@pytest.mark.tier("ci")
def test_duplicate_added_during_a_partition_is_detected_and_resolved(network, guards, family):
    network.unplug(2)
    assert both_add(guards, family) == [True, True]
    with guards[0].paused(), guards[1].paused():  # the partition must end before the second probes
        network.plug_in(2)
    hosts = [network.hosts[1], network.hosts[2]]
    wait_until(lambda: sum(has(host, family) for host in hosts) == 1, TIMEOUT, "one has given it up")
    keeps, loses = sorted((0, 1), key=lambda number: link_address(hosts[number]))
    assert has(hosts[keeps], family)
    assert f"is in use: {link_address(hosts[keeps])} answers for it" in guards[loses].expect(Ended).output
    assert answers(network, family)


@pytest.mark.tier("ci")
def test_second_check_finds_a_duplicate_on_a_host_that_has_probed(network, guards, family):
    keeps, loses = sorted((0, 1), key=lambda number: link_address(network.hosts[number + 1]))
    other, address = network.hosts[keeps + 1], f"{VIRTUAL[family]}/{LENGTH[family]}"
    assert add(guards[loses], family) == ""
    due = soon(RECHECK_DELAY)
    with guards[loses].paused():
        for _ in range(3):
            assert "is in use" in add(guards[keeps], family)
        other.ip("address", "add", address, "dev", "eth0", *(["nodad"] if family == 6 else []))
        wait_until(lambda: soon(0) > due, TIMEOUT, "the second check is due")
    try:
        assert f"is in use: {link_address(other)} answers for it" in guards[loses].expect(Ended).output
        wait_until(lambda: not has(network.hosts[loses + 1], family), TIMEOUT, "the address is withdrawn")
    finally:
        other.ip("address", "delete", address, "dev", "eth0")


@pytest.mark.tier("ci", after=1)
def test_statically_configured_address_is_refused(network, guards, family):
    own = {4: network.hosts[1].address + "/24", 6: "fd00:77::1/64"}[family]
    error = guards[0].call(AddAddress, "web", own, "", answer=Addressed).problem
    assert "already has it on eth0" in error


@pytest.mark.tier("all")
def test_address_is_announced_repeatedly_and_on_request(network, guards, family):
    def mislead():
        network.hosts[3].ip(
            "neighbour", "replace", VIRTUAL[family], "lladdr", WRONG, "dev", "eth0", "nud", "stale"
        )

    def learns():
        wait_until(lambda: known(network, family) != WRONG, TIMEOUT, "the neighbour has learnt")

    assert add(guards[0], family) == ""
    # A busy machine may miss an announcement, so the test repeats for as long as one is sure to follow.
    until = soon(ANNOUNCEMENTS[-1] / 2)
    while soon(0) < until:
        mislead()
        learns()
    mislead()
    guards[0].send(Announce())
    learns()
    assert answers(network, family)


@pytest.mark.tier("all")
def test_kernel_removes_the_address_after_the_guard_is_killed(network, guards, family):
    first = guards[0]
    first.send(Lease(soon(3)))
    assert add(first, family) == ""
    first.send(Lease(soon(3)))
    first.kill()
    assert has(network.hosts[1], family)
    wait_until(lambda: not has(network.hosts[1], family), TIMEOUT, "the kernel has removed it")


@pytest.mark.tier("ci")
def test_address_is_removed_when_the_executive_exits(network, guards, family):
    assert add(guards[0], family) == ""
    guards[0].close()
    assert not has(network.hosts[1], family)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("address", "device", "why"),
    [
        ("192.0.2.1/24", "", "no network device has an address in this subnet"),
        ("192.0.2.1/24", "eth9", "there is no network device eth9"),
        ("192.0.2.1/33", "", "prefix"),
        ("192.0.2/24", "", "not an IP address"),
        ("10.77.0.100/x", "", "prefix"),
    ],
)
def test_invalid_address_or_device_is_reported(guards, address, device, why):
    error = guards[0].call(AddAddress, "web", address, device, answer=Addressed).problem
    assert error.startswith(address)
    assert why in error


@pytest.mark.tier("ci")
def test_address_on_a_named_device_gets_a_subnet_route(network, guards):
    assert guards[0].call(AddAddress, "web", "192.0.2.1/24", "eth0", answer=Addressed).problem == ""
    assert "192.0.2.0/24" in network.hosts[1].ip("route", "show"), "others there can be reached"


@pytest.mark.tier("ci")
def test_own_reply_from_a_second_interface_is_no_conflict(network, guards):
    host = network.hosts[1]
    network.switch.ip("link", "add", "second", "type", "veth", "peer", "name", "eth9", "netns", host.name)
    try:
        network.switch.ip("link", "set", "second", "master", "switch0", "up")
        host.ip("link", "set", "eth9", "address", "02:00:00:00:00:01", "up")  # it would win a conflict
        host.ip("address", "add", "10.77.0.201/24", "dev", "eth9")
        assert add(guards[0], 4, "eth0") == ""
        # An Ended report from the second probe would come before this answer.
        sleep = ["sleep", str(2 * RECHECK_DELAY)]
        assert guards[0].call(Run, "x", sleep, {}, [], TIMEOUT, answer=Ran).status == 0
    finally:
        network.switch.ip("link", "delete", "second")


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_host_prefix", [False, True])
def test_nodes_own_dynamic_address_is_neither_taken_nor_removed(network, guards, family, is_host_prefix):
    """DHCP and SLAAC give an address a lifetime, as the guard does."""
    host = network.hosts[1]
    own = f"{VIRTUAL[family]}/{(32 if family == 4 else 128) if is_host_prefix else LENGTH[family]}"
    host.ip("address", "add", own, "dev", "eth0", "valid_lft", "600", "preferred_lft", "600")
    try:
        assert "this node already has it on eth0" in add(guards[0], family)
        remove(guards[0], family)
        guards[0].close()
        assert own in host.ip("address", "show")
    finally:
        host.ip("address", "delete", own, "dev", "eth0")
