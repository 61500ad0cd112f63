"""Tests when the kernel layer probes for and announces a virtual IP, on a virtual clock and device."""

import pytest

from aisexec_guard.core.effects import AssignAddress, ProbeAddress, WithdrawAddress
from aisexec_guard.core.events import AddressConflict, AddressProbed, AddressSeen
from aisexec_guard.kernel import addresses
from aisexec_guard.kernel.loop import Timer
from aisexec_guard.kernel.neighbours import ARPHRD_ETHER
from aisexec_guard.kernel.netlink import IFF_LOWER_UP, IFF_UP, Link
from tests.harness.function_calls import executed_lines
from tests.unit.guard.virtual import VirtualClock

ADDRESS, INDEX = "192.0.2.1/32", 2
LOWER, OWN, HIGHER = (bytes([2, 0, 0, 0, 0, last]) for last in (1, 2, 3))


class Host:
    """Stands for the loop, netlink and the packet sockets, and records what Addresses does with them."""

    def __init__(self, monkeypatch):
        self.clock = VirtualClock()
        self.clock.now = 0.0
        self.link = Link(INDEX, ("eth0",), IFF_UP | IFF_LOWER_UP, OWN, ARPHRD_ETHER, 0, 254)
        self.lifetimes, self.probes, self.announcements, self.events = {}, [], [], []
        self.routes = set()
        self.on_claim = None
        monkeypatch.setattr(addresses, "now", lambda: self.clock.now)
        monkeypatch.setattr(addresses, "Netlink", lambda: self)
        monkeypatch.setattr(addresses, "Neighbours", lambda loop: self)
        self.addresses = addresses.Addresses(self, lambda event: self.events.append((self.now, event)))
        self.addresses.renew(3600.0)

    @property
    def now(self):
        return round(self.clock.now, 6)

    def call_later(self, seconds, callback):
        timer = Timer(self.clock.now + seconds, callback)
        self.clock.later(seconds, lambda: timer.callback and timer.callback())
        return timer

    def links(self):
        return [self.link]

    def assigned(self):
        return list(self.lifetimes)

    def assign(self, assigned, seconds):
        self.lifetimes[assigned] = seconds

    def withdraw(self, assigned):
        del self.lifetimes[assigned]

    def add_route(self, route, seconds):
        self.routes.add(route)

    def remove_route(self, route):
        self.routes.discard(route)

    def listen(self, device, address, on_claim):
        self.on_claim = on_claim

    def forget(self, device, address):
        self.on_claim = None

    def probe(self, device, address):
        self.probes.append(self.now)

    def announce(self, device, address):
        self.announcements.append(self.now)

    def take_address(self, *, probes=True):
        self.addresses.assign(AssignAddress(1, ADDRESS, "eth0", probes, INDEX))
        assert self.events.pop() == (self.now, AddressSeen(1, INDEX))


@pytest.fixture
def host(monkeypatch):
    return Host(monkeypatch)


def test_address_is_free_after_three_unanswered_probes(host):
    host.addresses.probe(ProbeAddress(1, ADDRESS, "eth0", probes=True))
    host.clock.sleep(10)
    assert host.probes == [0, 0.04, 0.08]
    assert host.events == [(0.12, AddressProbed(1, INDEX))]
    assert not host.announcements


@pytest.mark.parametrize(
    ("owner", "is_probe", "is_free"), [(HIGHER, False, False), (LOWER, True, False), (HIGHER, True, True)]
)
def test_answer_or_probe_of_a_lower_host_ends_the_probes_at_once(host, owner, is_probe, is_free):
    host.addresses.probe(ProbeAddress(1, ADDRESS, "eth0", probes=True))
    host.clock.sleep(0.05)
    host.on_claim(owner, is_probe)
    host.clock.sleep(10)
    ((when, event),) = host.events
    assert (when, len(host.probes), not event.problem) == ((0.12, 3, True) if is_free else (0.05, 2, False))


@pytest.mark.parametrize("probes", [True, False])
def test_address_is_announced_at_once_and_three_more_times_and_probed_again_after_a_second(host, probes):
    host.take_address(probes=probes)
    host.clock.sleep(100)
    assert host.announcements == [0, 0.2, 1, 3]
    assert host.probes == ([1, 1.04, 1.08] if probes else [])
    assert not host.events


def test_request_begins_the_announcements_again(host):
    host.take_address()
    host.clock.sleep(0.5)
    host.addresses.announce()
    host.clock.sleep(100)
    assert host.announcements == [0, 0.2, 0.5, 0.7, 1.5, 3.5]


@pytest.mark.parametrize(("seconds", "announcements", "probes"), [(0.1, [0], []), (1.01, [0, 0.2, 1], [1])])
def test_withdrawn_address_is_neither_announced_nor_probed(host, seconds, announcements, probes):
    host.take_address()
    host.clock.sleep(seconds)
    host.addresses.withdraw(WithdrawAddress(1, ADDRESS, INDEX))
    host.clock.sleep(100)
    assert (host.announcements, host.probes) == (announcements, probes)
    assert host.events == [(seconds, AddressSeen(1, 0))]


@pytest.mark.parametrize("owner", [LOWER, HIGHER])
def test_winner_of_a_conflict_announces_the_address_at_once(host, owner):
    host.take_address()
    host.clock.sleep(1.02)
    host.on_claim(owner, False)
    ((_, event),) = host.events
    assert event == AddressConflict(1, event.problem, is_lost=owner == LOWER)
    assert (1.02 in host.announcements) == (owner == HIGHER)


def test_lifetime_outlasts_each_lease_by_less_than_two_seconds(host):
    host.addresses.renew(3.2)
    host.take_address()
    until = 0.0
    for _ in range(20):
        (assigned,) = host.lifetimes
        until = host.now + seconds if (seconds := host.lifetimes[assigned]) else until
        assert host.now + 3.2 <= until < host.now + 3.2 + 2
        host.lifetimes[assigned] = 0
        host.clock.sleep(0.7)
        host.addresses.renew(host.now + 3.2)


def test_number_of_dumps_does_not_grow_with_a_batch(host, monkeypatch):
    dumps = []
    monkeypatch.setattr(host, "assigned", lambda: dumps.append(host.now) or list(host.lifetimes))
    batch = {number: f"192.0.2.{number}/32" for number in range(1, 81)}
    host.addresses.probe(*(ProbeAddress(*address, "eth0", probes=True) for address in batch.items()))
    host.clock.sleep(1)
    host.addresses.assign(*(AssignAddress(*address, "eth0", True, INDEX) for address in batch.items()))
    assert host.announcements == [1] * 80
    host.addresses.withdraw(*(WithdrawAddress(*address, INDEX) for address in batch.items()))
    assert host.events == [
        *((0.12, AddressProbed(number, INDEX)) for number in batch),
        *((1, AddressSeen(number, interface)) for interface in (INDEX, 0) for number in batch),
    ]
    assert len(dumps) == 5


@pytest.mark.parametrize("pattern", ["192.0.2.{}/24", "2001:db8::{}/64"])
def test_work_grows_linearly_with_the_addresses(monkeypatch, pattern):
    def work(count):
        host = Host(monkeypatch)
        batch = [(number, pattern.format(number), "eth0" * (number % 2)) for number in range(1, count + 1)]
        with executed_lines(addresses.__name__) as counted:
            host.addresses.assign(*(AssignAddress(*address, False, INDEX) for address in batch))
            host.addresses.renew(7200.0)
            assert (len(host.lifetimes), bool(host.routes)) == (count, True)
            host.addresses.withdraw(*(WithdrawAddress(number, text, INDEX) for number, text, _ in batch))
        assert (host.lifetimes, host.routes) == ({}, set())
        return counted.total()

    assert work(80) <= 8.5 * work(10)
