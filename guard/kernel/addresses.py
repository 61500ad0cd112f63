"""Virtual IPs that this node holds for services.

The guard probes for duplicates before it adds an address, and announces the address afterwards. If two hosts
probe for or hold the same address at once, the lower link address wins. Each address has a kernel lifetime
slightly longer than the lease, so it disappears even if the guard is killed.

The core decides which addresses the node holds. Their devices, routes and announcements follow from the
kernel's state on every netlink event. An address always has a host prefix: with a wider one, an IPv4 address
that arrives later in the same subnet would become its secondary, and be removed together with it.

The probe takes an eighth of a second, and is repeated one second after the address was added.
<!-- promise: amf-address-recheck --> Of two hosts that claim an address at once, the one with the lower MAC
address gets it. <!-- promise: amf-address-tie -->

Moving an address never affects the node's own addresses. If the interface has no other address in the subnet,
the guard adds a subnet route with metric 4096. <!-- promise: amf-address-own --> The guard adds a deleted
address again, and announces it again when the interface recovers or its MAC address changes.
<!-- promise: amf-address-reachable --> The kernel removes the address when the lease expires, even if all of
aisexec's processes have been killed. <!-- promise: amf-address-expires -->
"""

from __future__ import annotations

import errno
import math
import socket
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache, cached_property, partial
from typing import Final, NamedTuple, TypeVar

from aisexec_guard.core.effects import AssignAddress, ProbeAddress, WithdrawAddress
from aisexec_guard.core.events import AddressConflict, AddressProbed, AddressSeen, Event
from aisexec_guard.kernel.loop import Loop, Timer, now
from aisexec_guard.kernel.neighbours import Device, Neighbours, describe
from aisexec_guard.kernel.netlink import Assigned, Link, Netlink, Route

PROBES: Final = 3
PROBE_INTERVAL: Final = 0.04
"""Seconds between probes. A host on the same link replies within a millisecond unless it is overloaded."""
ANNOUNCEMENTS: Final = (0.0, 0.2, 1.0, 3.0)
"""Seconds after a takeover at which the address is announced: packets get lost, and switches can be slow."""
RECHECK_DELAY: Final = 1.0
"""Seconds from a takeover to a second duplicate check, in case another host's probes were lost."""
LIFETIME_MAX: Final = 365 * 24 * 3600
"""The longest kernel lifetime of an address, in seconds."""
LIFETIME_MARGIN: Final = 1
"""Seconds by which an address's kernel lifetime exceeds the lease, so that the guard removes it first."""

PROBE_ADVICE: Final = "if the network itself answers for the address, write address_probe = no in the service"

ALREADY_REMOVED: Final = (errno.EADDRNOTAVAIL, errno.ENODEV, errno.ESRCH)

Key = TypeVar("Key")


class NetworkState:
    """The kernel's devices and addresses, read once for many virtual IPs. A first use can raise OSError."""

    def __init__(self, netlink: Netlink) -> None:
        self._netlink = netlink
        self.describe = cache(describe)

    def read(self) -> NetworkState:
        """Read everything now, so that no later use fails. Raises OSError."""
        _ = self.links, self.by_address
        return self

    @cached_property
    def links(self) -> dict[int, Link]:
        return {link.number: link for link in self._netlink.links()}

    @cached_property
    def links_by_name(self) -> dict[str, Link]:
        return {name: link for link in self.links.values() for name in link.names}

    @cached_property
    def _assigned(self) -> list[Assigned]:
        return self._netlink.assigned()

    @cached_property
    def by_address(self) -> dict[bytes, list[Assigned]]:
        found: dict[bytes, list[Assigned]] = {}
        for assigned in self._assigned:
            found.setdefault(assigned.address, []).append(assigned)
        return found

    @cached_property
    def subnets(self) -> list[Assigned]:
        """One of the node's own addresses for each subnet of each device."""
        own = filter(_shows_subnet, self._assigned)
        distinct = {(_network(each.address, each.prefix), each.prefix, each.device): each for each in own}
        return list(distinct.values())


class VirtualIp:
    """A virtual IP that this node holds or is about to add."""

    def __init__(self, text: str, configured: str, *, probes: bool, resource: int = 0) -> None:
        self.resource = resource
        self.text = text
        self.family, self.address, self.prefix = parse_address(text)
        self.network = _network(self.address, self.prefix)
        self.configured = configured
        """The device's name in amf.conf, or an empty string if the network selects the device."""
        self.probes = probes
        self.link: Link | None = None
        """The device that the address was last put on. Only `Addresses._set_link` changes it."""
        self.may_have_route = True
        """False once the route to the subnet is known to be absent from that device."""
        self.until = 0.0
        """The time at which the kernel removes the address unless it is renewed."""
        self.announced: Device | None = None
        """What the neighbours were last told, or None if the address has been unreachable since."""
        self.timers: list[Timer] = []
        """The remaining announcements."""
        self.error = ""
        """Why the kernel refuses the address or its route, or an empty string."""

    def on(self, link: Link) -> Assigned:
        return Assigned(self.family, self.address, 8 * len(self.address), link.number, permanent=False)

    def route(self, link: Link) -> Route:
        """Return the route to the address's subnet, which a device needs if it has no other address there."""
        source = self.address if self.family == socket.AF_INET else b""
        return Route(self.family, self.network, self.prefix, link.number, link.table, source)

    @property
    def has_subnet(self) -> bool:
        return self.prefix < 8 * len(self.address)

    @property
    def is_link_local(self) -> bool:
        return self.family == socket.AF_INET6 and _same_network(self.address, b"\xfe\x80" + bytes(14), 10)

    def silence(self) -> None:
        """Cancel the pending announcements, and note that the neighbours need new ones."""
        for timer in self.timers:
            timer.cancel()
        self.announced, self.timers = None, []


class NoDeviceError(ValueError):
    """The node has no network device for an address."""


class Probe(NamedTuple):
    """A duplicate address check in progress."""

    held: VirtualIp
    device: Device
    is_first: bool
    """True if the core awaits the result, and False for the second check of a held address."""


class Addresses:
    """The virtual IPs of this node, keyed by the text that the executive sends, such as 192.0.2.10/24."""

    def __init__(self, loop: Loop, emit: Callable[[Event], object]) -> None:
        self._loop = loop
        self._emit = emit
        self._netlink = Netlink()
        self._neighbours = Neighbours(loop)
        self._held: dict[str, VirtualIp] = {}
        self._route_users = Counter[Route]()
        """The number of held addresses that have each route."""
        self._named_subnets = Counter[Assigned]()
        """The subnets of the held addresses that name their device. They show where those subnets are."""
        self._lease = 0.0
        self._probes: dict[str, Probe] = {}

    def probe(self, *effects: ProbeAddress) -> None:
        """Check that neither this node nor, with `probes`, another host has these addresses."""
        state, probes = NetworkState(self._netlink), []
        for resource, text, configured, asks_neighbours in effects:
            self._cancel_probe(text)
            try:
                held = VirtualIp(text, configured, probes=asks_neighbours, resource=resource)
                device = state.describe(self._first_link(held, state), held.family)
            except (OSError, ValueError) as error:
                lacks_device = isinstance(error, NoDeviceError)
                self._emit(AddressProbed(resource, 0, _error_text(text, error), lacks_device))
                continue
            if held.probes and device.link_address:  # only Ethernet can be probed
                probes.append(Probe(held, device, is_first=True))
            else:
                self._emit(AddressProbed(resource, device.number))
        self._start_probes(probes)

    def assign(self, *effects: AssignAddress) -> None:
        """Add and announce addresses."""
        state = NetworkState(self._netlink)
        for effect in effects:
            held = VirtualIp(effect.address, effect.device, probes=effect.probes, resource=effect.resource)
            if held.text in self._held:
                self._set_link(self._held[held.text], None)
            self._held[held.text] = held
            try:
                self._set_link(held, state.links.get(effect.interface))
                self._follow(held, state)
            except OSError as error:
                held.error = _error_text(held.text, error)
            self._emit(AddressSeen(held.resource, 0 if held.link is None else held.link.number, held.error))

    def withdraw(self, *effects: WithdrawAddress) -> None:
        """Remove addresses, and then report what the kernel still lists."""
        removed = []
        for resource, text, recorded in effects:
            self._cancel_probe(text)
            held = self._held.pop(text, None)
            interface = recorded if held is None or held.link is None else held.link.number
            try:
                if held is not None:
                    self._take_off(held)
                removed.append((resource, held or VirtualIp(text, "", probes=False), interface))
            except OSError as error:
                self._emit(AddressSeen(resource, interface, _error_text(text, error)))
            except ValueError:  # the record is damaged, and no such address can exist
                self._emit(AddressSeen(resource, 0))
            if held is not None:  # even after an error, it is no longer held
                self._set_link(held, None)
        in_use = {held.on(held.link) for held in self._held.values() if held.link is not None}
        before, after, cleared = NetworkState(self._netlink), NetworkState(self._netlink), []
        for resource, left, interface in removed:
            with self._reporting_errors(resource, left, interface):
                self._remove_leftovers(left, interface, before, in_use)
                cleared.append((resource, left, interface))
        for resource, left, interface in cleared:
            with self._reporting_errors(resource, left, interface):
                remaining = _leftovers(left, interface, after, in_use)
                self._emit(AddressSeen(resource, remaining[0].device if remaining else 0))

    @contextmanager
    def _reporting_errors(self, resource: int, left: VirtualIp, interface: int) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self._emit(AddressSeen(resource, interface, _error_text(left.text, error)))

    def renew(self, until: float) -> None:
        """Fit the kernel lifetime of every address to a lease that lasts until `until`."""
        self._lease = until
        if any(map(self._is_due, self._held.values())):
            with suppress(OSError):  # the next renewal tries again
                self.reconcile(NetworkState(self._netlink).read())

    def _is_due(self, held: VirtualIp) -> bool:
        """Return True if an address's lifetime does not fit the lease. No lifetime covers an unlimited lease.
        """
        shortest = min(self._lease, now() + LIFETIME_MAX / 2)
        longest = max(self._lease, now()) + LIFETIME_MARGIN + 2  # a lifetime is rounded up to whole seconds
        return not shortest <= held.until <= longest

    def announce(self) -> None:
        """Announce all reachable addresses to the neighbours again."""
        for held in self._held.values():
            if held.announced is not None:
                self._announce(held, held.announced)

    @property
    def has_any(self) -> bool:
        """True if this node holds a virtual IP."""
        return bool(self._held)

    def reconcile(self, state: NetworkState) -> None:
        """Bring the addresses, their routes and their announcements into line with the kernel's state."""
        if now() >= self._lease:  # another node may have the addresses by now
            return
        for held in self._held.values():
            before = held.link
            self._follow(held, state)
            if held.link is not None and (before is None or before.number != held.link.number):
                self._emit(AddressSeen(held.resource, held.link.number, has_moved=True))

    def _follow(self, held: VirtualIp, state: NetworkState) -> None:
        held.error = ""
        # An address stays on its device if the node's own address in that subnet goes away.
        link = self._find_link(held.text, held.configured, state)
        if link is None and not held.configured:
            link = _current_link(held, state.links)
        try:
            if link is None:
                self._take_off(held)
            else:
                self._put_on(held, link, state)
        except OSError as error:
            held.error = _error_text(held.text, error)
            held.silence()

    def problem(self, text: str, device: str, state: NetworkState) -> str:
        """Return why an address, or a device if there is no address, cannot carry traffic, or ""."""
        link = self._find_link(text, device, state)
        if link is None and device:
            return f"there is no network device {device}"
        if link is None:
            return f"no network device is on the network of {text}"
        return link.problem or (self._held[text].error if text in self._held else "")

    # Choosing the device.

    def _find_link(self, text: str, device: str, state: NetworkState) -> Link | None:
        """Return the device with this name or, if the name is empty, the one in the address's subnet."""
        if device:
            return state.links_by_name.get(device)
        subnets = [*state.subnets, *self._named_subnets]
        link = _current_link(self._held[text], state.links) if text in self._held else None
        if link is not None and self._held[text].is_link_local:
            return link  # every device has this subnet, but each leads to other hosts
        if link is not None and not link.problem and _is_in_subnet(text, link, subnets):
            return link  # a second device in the subnet is no reason to move
        index = subnet_device(text, subnets)
        return None if index is None else state.links.get(index)

    def _first_link(self, held: VirtualIp, state: NetworkState) -> Link:
        """Return the device for an address that this node does not hold yet. Raises ValueError or OSError."""
        link = self._find_link(held.text, held.configured, state)
        for each in state.by_address.get(held.address, ()):
            is_elsewhere = held.is_link_local and link is not None and each.device != link.number
            if not is_elsewhere:
                name = socket.if_indextoname(each.device)
                raise ValueError(f"this node already has it on {name}, outside cluster control; remove it")
        if link is not None:
            return link
        if held.configured:
            raise NoDeviceError(f"there is no network device {held.configured}")
        advice = f"name the device, as in address = {held.text} eth0"
        raise NoDeviceError(f"no network device has an address in this subnet; {advice}")

    def _set_link(self, held: VirtualIp, link: Link | None) -> None:
        """Note an address's device, and keep the counts that spare each address a search of all others."""
        if link != held.link:
            self._count(held, -1)
            held.link, held.may_have_route = link, True
            self._count(held, 1)

    def _count(self, held: VirtualIp, change: int) -> None:
        if held.link is not None and held.has_subnet:
            _add(self._route_users, held.route(held.link), change)
            if held.configured:
                subnet = held.on(held.link)._replace(address=held.network, prefix=held.prefix)
                _add(self._named_subnets, subnet, change)

    # Changing the kernel's state.

    def _put_on(self, held: VirtualIp, link: Link, state: NetworkState) -> None:
        """Add and announce whatever an address lacks on a device. Raises OSError.

        Adding an address causes an event, so it is only done if the address is missing or due for renewal.
        """
        if held.link is not None and held.link.number != link.number:
            self._take_off(held)
        self._set_link(held, link)
        is_missing = not any(each.device == link.number for each in state.by_address.get(held.address, ()))
        if is_missing or link.problem:
            self._cancel_probe(held.text)
            held.silence()
        if is_missing or self._is_due(held):
            # The lifetime is always finite: a permanent address is taken for the administrator's.
            seconds = min(max(1, math.ceil(self._lease - now()) + LIFETIME_MARGIN), LIFETIME_MAX)
            until = now() + seconds
            self._netlink.assign(held.on(link), seconds)
            held.until = until
        if link.problem:
            return
        if held.has_subnet and not _is_in_subnet(held.text, link, state.subnets):
            held.may_have_route = True
            self._netlink.add_route(held.route(link), max(1, math.ceil(held.until - now())))
        elif held.has_subnet and held.may_have_route:
            self._netlink.remove_route(held.route(link))
            held.may_have_route = False
        if (device := state.describe(link, held.family)) != held.announced:
            self._cancel_probe(held.text)
            self._announce(held, device)
            if held.probes and device.link_address:
                self._loop.call_later(RECHECK_DELAY, partial(self._recheck, held, device))

    def _take_off(self, held: VirtualIp) -> None:
        """Remove an address and its route from their device. Raises OSError."""
        self._cancel_probe(held.text)
        held.silence()
        if (link := held.link) is not None:
            self._withdraw(held.on(link))
            self._set_link(held, None)
            held.until = 0.0
            self._release_route(held, link)

    def _withdraw(self, assigned: Assigned) -> None:
        try:
            self._netlink.withdraw(assigned)
        except OSError as error:
            if error.errno not in ALREADY_REMOVED:
                raise

    def _release_route(self, held: VirtualIp, link: Link) -> None:
        """Remove the route of an address, unless another one shares it, as in IPv6."""
        route = held.route(link)
        if held.has_subnet and route not in self._route_users:
            with suppress(OSError):  # it expires, and must not make a stop fail
                self._netlink.remove_route(route)

    def _remove_leftovers(
        self, left: VirtualIp, interface: int, state: NetworkState, in_use: set[Assigned]
    ) -> None:
        """Remove an address that a killed guard has left behind."""
        for each in _leftovers(left, interface, state, in_use):
            if (link := state.links.get(each.device)) is not None:
                self._withdraw(each)
                self._release_route(left, link)

    # Announcing.

    def _announce(self, held: VirtualIp, device: Device) -> None:
        """Start a series of announcements, in place of one that is in progress."""
        for timer in held.timers:
            timer.cancel()
        held.announced = device
        if device.link_address:
            send = partial(self._send_announcement, held, device)
            send()
            held.timers = [self._loop.call_later(seconds, send) for seconds in ANNOUNCEMENTS[1:]]

    def _send_announcement(self, held: VirtualIp, device: Device) -> None:
        with suppress(OSError):  # the link is down, and an event follows
            self._neighbours.announce(device, held.address)

    # Probing.

    def _start_probes(self, probes: Sequence[Probe]) -> None:
        for probe in probes:
            try:
                self._neighbours.listen(probe.device, probe.held.address, partial(self._on_claim, probe))
                self._probes[probe.held.text] = probe
            except OSError as error:
                self._fail_probe(probe, _error_text(probe.held.text, error))
        self._send_probes(probes, PROBES)

    def _recheck(self, held: VirtualIp, device: Device) -> None:
        """Probe again to verify that no other host has the address."""
        if held.announced is device and held.text not in self._probes:
            self._start_probes([Probe(held, device, is_first=False)])

    def _send_probes(self, probes: Sequence[Probe], times: int) -> None:
        probes = [probe for probe in probes if self._probes.get(probe.held.text) is probe]
        if times == 0 or not probes:
            self._report_free(probes)
            return
        for probe in probes:
            try:
                self._neighbours.probe(probe.device, probe.held.address)
            except OSError as error:
                self._finish(probe)
                self._fail_probe(probe, _error_text(probe.held.text, error))
        self._loop.call_later(PROBE_INTERVAL, partial(self._send_probes, probes, times - 1))

    def _report_free(self, probes: Sequence[Probe]) -> None:
        state = NetworkState(self._netlink)  # a device may have changed during the probes
        for probe in probes:
            self._finish(probe)
            try:
                if probe.is_first:
                    self._emit(AddressProbed(probe.held.resource, self._first_link(probe.held, state).number))
            except (OSError, ValueError) as error:
                problem = _error_text(probe.held.text, error)
                self._fail_probe(probe, problem, lacks_device=isinstance(error, NoDeviceError))

    def _fail_probe(self, probe: Probe, problem: str, *, lacks_device: bool = False) -> None:
        if probe.is_first:
            self._emit(AddressProbed(probe.held.resource, 0, problem, lacks_device))

    def _on_claim(self, probe: Probe, owner: bytes, is_probe: bool) -> None:
        text, device = probe.held.text, probe.device
        is_held = text in self._held
        # A host that only probes backs off when our kernel answers it, or when it loses the tie to our probe.
        if is_probe and (is_held or device.link_address < owner):
            return
        if self._is_own(owner):
            return  # Linux answers for an address on every interface, and two may be on one segment
        self._finish(probe)
        action = "is also probing for it" if is_probe else "answers for it"
        why = f"{text} is in use: {owner.hex(':') or 'another host'} {action} on {device.name}"
        if is_held:
            self._resolve_conflict(probe, owner, why)
        else:
            self._fail_probe(probe, why if is_probe else f"{why}; {PROBE_ADVICE}")

    def _is_own(self, link_address: bytes) -> bool:
        with suppress(OSError):
            return bool(link_address) and any(
                link.link_address == link_address for link in self._netlink.links()
            )
        return False

    def _resolve_conflict(self, probe: Probe, owner: bytes, why: str) -> None:
        """Resolve a conflict over an address that two hosts hold: the lower link address keeps it."""
        wins = probe.device.link_address < owner
        if wins:
            self._announce(probe.held, probe.device)
        self._emit(AddressConflict(probe.held.resource, why, is_lost=not wins))

    def _cancel_probe(self, text: str) -> None:
        if (probe := self._probes.get(text)) is not None:
            self._finish(probe)

    def _finish(self, probe: Probe) -> None:
        del self._probes[probe.held.text]
        self._neighbours.forget(probe.device, probe.held.address)


def _leftovers(left: VirtualIp, interface: int, state: NetworkState, in_use: set[Assigned]) -> list[Assigned]:
    """Return what a guard has added. The node's own DHCP or SLAAC address can have the same bytes."""
    if not interface or left.address not in state.by_address:
        return []
    return [
        each
        for each in state.by_address[left.address]
        if each.prefix == 8 * len(left.address) and not each.permanent
        and each.device == interface and each not in in_use
    ]  # fmt: skip


def _add(counts: Counter[Key], key: Key, change: int) -> None:
    counts[key] += change
    assert counts[key] >= 0
    if not counts[key]:
        del counts[key]


def _current_link(held: VirtualIp, links: dict[int, Link]) -> Link | None:
    return None if held.link is None else links.get(held.link.number)


def _is_in_subnet(text: str, link: Link, present: Iterable[Assigned]) -> bool:
    return subnet_device(text, (each for each in present if each.device == link.number)) is not None


def parse_address(text: str) -> tuple[int, bytes, int]:
    """Parse ADDRESS[%ZONE][/PREFIX] into family, packed address and prefix length. Raises ValueError."""
    address, _, prefix = text.partition("/")
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        packed = socket.inet_pton(family, address.partition("%")[0])
    except OSError:
        raise ValueError("not an IP address") from None
    longest = 8 * len(packed)
    if not prefix:
        return family, packed, longest
    if not prefix.isdecimal() or not 0 < int(prefix) <= longest:
        raise ValueError(f"the prefix length after the / must be from 1 to {longest}")
    return family, packed, int(prefix)


def subnet_device(text: str, present: Iterable[Assigned]) -> int | None:
    """Return the index of the device that is on the network of an address, if there is one."""
    family, address, prefix = parse_address(text)
    same_subnet = (
        each
        for each in present
        if each.family == family
        and _shows_subnet(each)
        and _same_network(each.address, address, min(each.prefix, prefix))
    )
    best = max(same_subnet, key=lambda each: each.prefix, default=None)
    return None if best is None else best.device


def _network(address: bytes, prefix: int) -> bytes:
    shift = 8 * len(address) - prefix
    return (int.from_bytes(address, "big") >> shift << shift).to_bytes(len(address), "big")


def _same_network(address: bytes, other: bytes, prefix: int) -> bool:
    shift = 8 * len(address) - prefix
    return int.from_bytes(address, "big") >> shift == int.from_bytes(other, "big") >> shift


def _shows_subnet(assigned: Assigned) -> bool:
    """Return False for a virtual IP that a guard has added."""
    return assigned.permanent or assigned.prefix < 8 * len(assigned.address)


def _error_text(text: str, error: OSError | ValueError) -> str:
    why = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
    return f"{text}: {why}"
