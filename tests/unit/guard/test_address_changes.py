"""Virtual IPs stay reachable, and the node keeps its own addresses, while its network devices change."""

import json
import random
import subprocess
import sys
import uuid

import pytest

from aisexec.services.failover.amf.cluster.service_lease import UNLIMITED_LEASE
from aisexec_guard.kernel.addresses import RECHECK_DELAY
from aisexec_guard.kernel.loop import PAUSE_MIN
from aisexec_guard.protocol import (
    AddAddress,
    Addressed,
    AllowPause,
    Lease,
    Ran,
    RemoveAddress,
    Run,
    Watched,
    WatchLink,
)
from aisexec_tools.lab import Network, command
from tests.harness.cluster import prefix
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, soon

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.needs("namespaces"),
]

OWN = ("10.77.0.1/24", "fd00:77::1/64")
VIRTUAL = ("10.77.0.100/24", "10.77.0.101/24", "fd00:77::100/64", "fd00:77::101/64")
LIFETIME = ("valid_lft", "600", "preferred_lft", "600")
STEPS = 40

ADVERTISE_ROUTER = """
import socket, struct
s = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
s.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
s.bind(("fe80::1", 0, 0, socket.if_nametoindex("eth0")))
s.sendto(struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, 1800, 0, 0), ("ff02::1", 0))
"""


def bare(address):
    return address.partition("/")[0].partition("%")[0]


def set_sysctl(host, name, value):
    command(*host.enter(["sh", "-c", f"echo {value} >/proc/sys/net/{name}"]))


def addresses(host, device="eth0"):
    (link,) = json.loads(host.ip("-j", "address", "show", device))
    return {f"{one['local']}/{one['prefixlen']}" for one in link["addr_info"]}


def has(host, address, device="eth0"):
    return bare(address) in map(bare, addresses(host, device))


def link_address(host, device="eth0"):
    return json.loads(host.ip("-j", "link", "show", device))[0]["address"]


def added_routes(host):
    lines = host.ip("-4", "route").splitlines() + host.ip("-6", "route").splitlines()
    return [line for line in lines if "metric 4096" in line]


class Lab:
    """Two nodes without an address on eth0, and a client. The nodes' guards start on first use."""

    def __init__(self, network, directory):
        self.network, self._directory, self.guards = network, directory, {}
        self.node, self.peer, self.client = (network.add_host(number) for number in (1, 2, 3))
        self.client.ip("address", "add", "fd00:77::3/64", "dev", "eth0", "nodad")
        for host in (self.node, self.peer):
            host.ip("-4", "address", "flush", "eth0")
            for device in ("all", "default", "eth0"):
                set_sysctl(host, f"ipv4/conf/{device}/promote_secondaries", 0)
        # The client must not find a new link address by itself, so only an announcement can tell it.
        for family in ("ipv4", "ipv6"):
            set_sysctl(self.client, f"{family}/neigh/eth0/delay_first_probe_time", 600)

    def guard(self, number=1):
        if number not in self.guards:
            record, enter = self._directory / f"{number}.json", self.network.hosts[number].enter([])
            self.guards[number] = GuardClient(f"test-{uuid.uuid4()}", record, enter)
        return self.guards[number]

    def add(self, address, device="eth0", *, on=1, probes=True):
        return self.guard(on).call(AddAddress, address, address, device, probes, answer=Addressed).problem

    def remove(self, address, *, on=1):
        assert self.guard(on).call(RemoveAddress, address, address, answer=Addressed).problem == ""

    def reaches(self, address, device="eth0"):
        target = f"{bare(address)}%{device}" if address.startswith("fe80") else bare(address)
        ping = self.client.enter(["ping", "-c1", "-W0.3", target])
        wait_until(lambda: subprocess.run(ping, capture_output=True).returncode == 0, TIMEOUT, target)

    def neighbour(self, address):
        return self.client.ip("neighbour", "show", bare(address), "dev", "eth0")

    def recreate_device(self):
        self.node.ip("link", "delete", "eth0")
        switch = self.network.switch
        switch.ip("link", "add", "port1.0", "type", "veth", "peer", "eth0", "netns", self.node.name)
        switch.ip("link", "set", "port1.0", "master", "switch0", "up")
        self.node.ip("link", "set", "eth0", "up")


@pytest.fixture
def lab(tmp_path):
    with Network(prefix(), links=2) as network:
        lab = Lab(network, tmp_path)
        yield lab
        for guard in lab.guards.values():
            guard.close()


@pytest.mark.parametrize("pair", [VIRTUAL[:2], VIRTUAL[2:]], ids=["IPv4", "IPv6"])
def test_second_address_of_a_subnet_stays_reachable_when_the_first_leaves(lab, pair):
    first, second = pair
    assert lab.add(first) == lab.add(second) == ""
    lab.remove(first)
    lab.reaches(second)
    lab.remove(second)
    assert not added_routes(lab.node)


@pytest.mark.parametrize("address", VIRTUAL[::2])
def test_lease_beyond_the_longest_lifetime_does_not_renew_an_address_on_each_event(lab, address):
    lab.guard().send(Lease(soon(UNLIMITED_LEASE)))
    assert lab.add(address) == ""
    # Each renewal is an event, so one that overwrites this lifetime would cause the next, without end.
    host_address = f"{bare(address)}/{128 if ':' in address else 32}"
    lab.node.ip("address", "change", host_address, "dev", "eth0", *LIFETIME)
    assert lab.add(VIRTUAL[1]) == ""  # the guard reads the event during the probe
    (link,) = json.loads(lab.node.ip("-j", "address", "show", "eth0", "to", host_address))
    assert max(one.get("valid_life_time", 0) for one in link["addr_info"]) <= 600


def test_lifetime_shrinks_when_an_unlimited_lease_ends(lab):
    def lifetime():
        (link,) = json.loads(lab.node.ip("-j", "address", "show", "eth0", "to", bare(VIRTUAL[0])))
        return max(one.get("valid_life_time", 0) for one in link["addr_info"])

    guard = lab.guard()
    guard.send(Lease(soon(UNLIMITED_LEASE)))
    assert lab.add(VIRTUAL[0]) == ""
    assert lifetime() > 86400
    guard.send(Lease(soon(600)))
    wait_until(lambda: 0 < lifetime() <= 602, TIMEOUT, "the lifetime fits the lease")


def test_address_without_a_device_follows_one_that_names_it(lab):
    assert lab.add(VIRTUAL[0]) == lab.add(VIRTUAL[1], "") == ""
    lab.remove(VIRTUAL[0])
    lab.reaches(VIRTUAL[1])


@pytest.mark.parametrize("address", VIRTUAL[::2])
def test_new_link_address_is_announced(lab, address):
    assert lab.add(address) == ""
    lab.reaches(address)
    lab.node.ip("link", "set", "eth0", "address", "02:00:00:00:00:42")
    wait_until(lambda: "02:00:00:00:00:42" in lab.neighbour(address), TIMEOUT, "the client has learnt it")


def test_own_address_that_arrives_later_is_the_source_and_survives_a_move(lab):
    assert lab.add(VIRTUAL[0]) == ""
    lab.node.ip("address", "add", OWN[0], "dev", "eth0", *LIFETIME)
    assert "src 10.77.0.1 " in lab.node.ip("route", "get", lab.client.address)
    wait_until(lambda: not added_routes(lab.node), TIMEOUT, "the guard has removed its route")
    lab.remove(VIRTUAL[0])
    assert OWN[0] in addresses(lab.node)
    lab.reaches(OWN[0])


@pytest.mark.parametrize("address", VIRTUAL[::2])
def test_address_for_which_the_network_answers_needs_the_probe_turned_off(lab, address):
    lab.peer.ip("address", "add", address, "dev", "eth0", *(["nodad"] if ":" in address else []))
    lab.peer.ip("link", "set", "eth0", "address", "02:00:00:00:00:01")  # it would win the second probe
    assert "write address_probe = no" in lab.add(address)
    assert lab.add(address, probes=False) == ""
    later = soon(2 * RECHECK_DELAY)
    wait_until(lambda: not has(lab.node, address) or soon(0) > later, TIMEOUT, "a second probe is overdue")
    assert has(lab.node, address)


def test_link_local_address_is_held_on_two_devices_independently(lab):
    first, second = "fe80::1/64", "fe80::1%eth1/64"
    assert lab.add(second, "eth1", on=2) == ""
    guard = lab.guard()
    numbers = [guard.request(AddAddress, one[0], *one) for one in ((first, "eth0"), (second, "eth1"))]
    replies = [guard.expect(Addressed) for _ in numbers]
    problems = {reply.number: reply.problem for reply in replies}
    assert problems[numbers[0]] == ""
    assert "answers for it on eth1" in problems[numbers[1]]
    lab.remove(second)  # the stop after the failed start
    assert has(lab.node, first)
    lab.remove(second, on=2)
    assert lab.add(second, "eth1") == ""
    lab.reaches(first)
    lab.remove(first)
    assert not has(lab.node, first)
    lab.reaches(second, "eth1")


def test_hosts_keep_their_default_route_when_a_router_address_moves(lab):
    for host in (lab.node, lab.peer):
        set_sysctl(host, "ipv6/conf/all/forwarding", 1)
    set_sysctl(lab.client, "ipv6/conf/eth0/forwarding", 0)
    assert lab.add("fe80::1/64") == ""
    command(*lab.node.enter([sys.executable, "-c", ADVERTISE_ROUTER]))
    lab.reaches("fe80::1")
    wait_until(lambda: lab.client.ip("-6", "route", "show", "default"), TIMEOUT, "the client has a router")
    lab.remove("fe80::1/64")
    assert lab.add("fe80::1/64", on=2) == ""
    wait_until(lambda: link_address(lab.peer) in lab.neighbour("fe80::1"), TIMEOUT, "the move is announced")
    assert "via fe80::1" in lab.client.ip("-6", "route", "show", "default")
    set_sysctl(lab.peer, "ipv6/conf/all/forwarding", 0)
    wait_until(lambda: "router" not in lab.neighbour("fe80::1"), TIMEOUT, "the end of routing is announced")


def test_address_follows_its_subnet_to_a_bridge(lab):
    lab.node.ip("address", "add", OWN[0], "dev", "eth0")
    assert lab.add(VIRTUAL[0], "") == ""
    lab.reaches(VIRTUAL[0])
    lab.node.ip("link", "add", "br0", "address", "02:00:00:00:00:42", "up", "type", "bridge")
    lab.node.ip("link", "set", "eth0", "master", "br0")
    lab.node.ip("address", "delete", OWN[0], "dev", "eth0")
    lab.node.ip("address", "add", OWN[0], "dev", "br0")
    wait_until(lambda: has(lab.node, VIRTUAL[0], "br0"), TIMEOUT, "the address has moved")
    assert not has(lab.node, VIRTUAL[0])
    lab.reaches(VIRTUAL[0])


def test_address_that_the_kernel_refuses_is_reported_as_a_failed_link(lab):
    assert lab.add(VIRTUAL[2]) == ""
    number = lab.guard().request(WatchLink, VIRTUAL[2], "eth0")
    set_sysctl(lab.node, "ipv6/conf/eth0/disable_ipv6", 1)
    assert lab.guard().expect(Watched) == Watched(number, f"{VIRTUAL[2]}: Permission denied")
    set_sysctl(lab.node, "ipv6/conf/eth0/disable_ipv6", 0)
    assert lab.guard().expect(Watched) == Watched(number, "")
    lab.reaches(VIRTUAL[2])


def test_renewal_extends_the_route_and_a_killed_guard_leaves_none(lab):
    def expiry():
        routes = json.loads(lab.node.ip("-j", "-6", "route", "show", "fd00:77::/64"))
        return routes[0]["expires"] if routes else 0

    guard = lab.guard()
    assert lab.add(VIRTUAL[0]) == lab.add(VIRTUAL[2]) == ""
    assert 0 < expiry() < 3700
    guard.send(Lease(soon(7200)))
    wait_until(lambda: expiry() > 7000, TIMEOUT, "the route is renewed")
    guard.kill()
    GuardClient(guard.name, guard.record, lab.node.enter([])).close()
    assert not added_routes(lab.node)


def test_events_bring_no_address_back_while_the_lease_is_expired(lab):
    guard = lab.guard()
    assert lab.add(VIRTUAL[0]) == lab.add(VIRTUAL[2]) == ""
    number = guard.request(WatchLink, "", "eth1")
    guard.send(AllowPause(3600.0))
    assert guard.call(Run, "", ["true"], {}, [], TIMEOUT, answer=Ran).status == 0
    with guard.paused():
        until = soon(PAUSE_MIN + 0.2)
        guard.send(Lease(soon(0.0)))
        wait_until(lambda: soon(0.0) > until, TIMEOUT, "the pause is long enough")
    wait_until(lambda: not has(lab.node, VIRTUAL[2]), TIMEOUT, "the addresses are withdrawn")
    lab.node.ip("link", "set", "eth1", "down")
    assert guard.expect(Watched) == Watched(number, "eth1 is down")
    assert not any(has(lab.node, address) for address in VIRTUAL)
    assert not added_routes(lab.node)
    guard.send(Lease(soon(3600)))
    lab.reaches(VIRTUAL[0])
    lab.reaches(VIRTUAL[2])


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.tier("all")) for seed in range(1, 6))]
)
def test_random_changes_leave_every_address_reachable(lab, seed):
    chance, node, active, own, done = random.Random(seed), lab.node, set(), set(), []

    def virtual_ip():
        address = chance.choice(VIRTUAL)
        if address in active:
            lab.remove(address)
        else:
            assert lab.add(address) == ""
        active.symmetric_difference_update({address})

    def own_address():
        address = chance.choice(OWN)
        if address in own:
            node.ip("address", "delete", address, "dev", "eth0")
        else:
            options = (*chance.choice([(), LIFETIME]), *(["nodad"] if ":" in address else []))
            node.ip("address", "add", address, "dev", "eth0", *options)
        own.symmetric_difference_update({address})

    def down_and_up():
        node.ip("link", "set", "eth0", "down")
        node.ip("link", "set", "eth0", "up")
        own.discard(OWN[1])  # the kernel drops IPv6 addresses

    def lose_carrier():
        for state in ("down", "up"):
            lab.network.switch.ip("link", "set", "port1.0", state)

    def new_link_address():
        node.ip("link", "set", "eth0", "address", "02:" + chance.randbytes(5).hex(":"))

    def delete_virtual_ip():
        for address in chance.sample(sorted(active), min(1, len(active))):
            node.ip("address", "delete", f"{bare(address)}/{128 if ':' in address else 32}", "dev", "eth0")

    def recreate():
        lab.recreate_device()
        own.clear()

    steps = [own_address, down_and_up, lose_carrier, new_link_address, delete_virtual_ip, recreate]
    for step in chance.choices([virtual_ip, *steps], [4, 3, 1, 1, 1, 1, 1], k=STEPS):
        done.append(step.__name__)
        print(done[-1], sorted(active), sorted(own))
        step()
        for address in sorted(active):
            lab.reaches(address)
        present = {one for one in addresses(node) if not one.startswith("fe80")}
        assert own <= present, done
        assert set(map(bare, present - own)) == set(map(bare, active)), done
        for address in own:
            target = "fd00:77::3" if ":" in address else lab.client.address
            assert f"src {bare(address)} " in node.ip("route", "get", target), done
    for address in active:
        lab.remove(address)
    assert not added_routes(node)
