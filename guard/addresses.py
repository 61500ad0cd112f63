"""Virtual IPs that this node holds for services.

The guard probes for duplicates before it adds an address, and announces the address afterwards. If two hosts
probe for or hold the same address at once, the lower link address wins. Each address has a kernel lifetime
slightly longer than the lease, so it disappears even if the guard is killed.
"""

from __future__ import annotations

import errno
import math
import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from aisexec_guard.loop import Loop, now
from aisexec_guard.neighbours import Device, Neighbours, find_device
from aisexec_guard.netlink import Assigned, Link, Netlink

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

ALREADY_REMOVED: Final = (errno.EADDRNOTAVAIL, errno.ENODEV, errno.ESRCH)

ReplyCallback = Callable[[str], object]
"""A completion callback. It receives an error text, or "" on success."""
ConflictCallback = Callable[[str, str, bool], object]
"""A callback for a duplicate address. It receives the address, a description, and whether this node lost."""


class VirtualIp:
    """A virtual IP that this node holds or is about to add, with its network device."""

    def __init__(self, assigned: Assigned, device: Device, configured: str) -> None:
        self.configured = configured
        """The device's name in amf.conf, or an empty string if the network selects the device."""
        self.was_cut_off = False
        """True from a failure of the device until the address has been restored."""
        self.assigned = assigned
        self.device = device
        self.until = 0.0
        """The time at which the kernel removes the address unless it is renewed."""


class Probe(NamedTuple):
    """A duplicate address check in progress."""

    text: str
    held: VirtualIp
    on_failure: ReplyCallback
    """Called with an error text if another host has the address, or if the probe fails or is cancelled."""
    on_free: Callable[[], object]
    """Called if no other host claims the address."""


class Addresses:
    """The virtual IPs of this node, keyed by the text that the executive sends, such as 192.0.2.10/24."""

    def __init__(self, loop: Loop, on_conflict: ConflictCallback) -> None:
        self._loop = loop
        self._on_conflict = on_conflict
        self._netlink = Netlink()
        self._neighbours = Neighbours(loop)
        self._held: dict[str, VirtualIp] = {}
        self._lease = 0.0
        self._probes: dict[str, Probe] = {}

    def add(self, text: str, device: str, answer: ReplyCallback) -> None:
        """Add an address unless another host already has it."""
        if text in self._held:
            answer("")
            return
        try:
            assigned = self._choose_device(text, device)
            held = VirtualIp(assigned, find_device(assigned.device), device)
            if not held.device.link_address:  # not Ethernet, so probing is impossible
                self._take(text, held, answer)
                return
        except (OSError, ValueError) as error:
            answer(_error_text(text, error))
            return
        self._cancel_probe(text)
        self._start_probe(Probe(text, held, answer, partial(self._take, text, held, answer)))

    def remove(self, text: str) -> str:
        """Remove an address if it is present. Return an error text, or "" on success."""
        self._cancel_probe(text)
        held = self._held.pop(text, None)
        try:
            if held is not None:
                self._netlink.withdraw(held.assigned)
            else:
                self._remove_leftover(text)
        except (OSError, ValueError) as error:
            if not isinstance(error, OSError) or error.errno not in ALREADY_REMOVED:
                return _error_text(text, error)
        return ""

    def cancel_probes(self) -> None:
        """Cancel all duplicate checks in progress, and with them the pending additions."""
        for text in list(self._probes):
            self._cancel_probe(text)

    def renew(self, until: float) -> None:
        """Extend the kernel lifetime of every address to cover a lease that lasts until `until`."""
        self._lease = until
        for held in self._held.values():
            if held.until < until:
                with suppress(OSError):  # the device is down; the next renewal tries again
                    self._assign(held)

    def withdraw(self) -> bool:
        """Take all addresses off their devices until the next `renew`. Return False if one remains."""
        self.cancel_probes()
        for held in self._held.values():
            held.until = 0.0
            try:
                self._netlink.withdraw(held.assigned)
            except OSError as error:
                if error.errno not in ALREADY_REMOVED:
                    return False
        return True

    def announce(self) -> None:
        """Announce all held addresses to the neighbours again."""
        for text, held in self._held.items():
            self._announce(text, held, ANNOUNCEMENTS)

    @property
    def has_any(self) -> bool:
        """True if this node holds a virtual IP."""
        return bool(self._held)

    def restore(self, links: Sequence[Link], present: Sequence[Assigned]) -> None:
        """Add and announce the addresses again whose devices have recovered or have been recreated."""
        working = {link.number: link for link in links if not link.problem}
        for text, held in list(self._held.items()):
            index: int | None = held.assigned.device
            if index not in working:
                held.was_cut_off = True
                named = (link.number for link in working.values() if held.configured in link.names)
                index = next(named, None) if held.configured else subnet_device(text, present)
            if held.was_cut_off and index is not None and index in working and now() < self._lease:
                with suppress(OSError):  # the device has failed again, and another event follows
                    self._restore(text, held, index)

    def _restore(self, text: str, held: VirtualIp, index: int) -> None:
        self._cancel_probe(text)
        if index != held.assigned.device:
            with suppress(OSError):  # the old device has usually gone
                self._netlink.withdraw(held.assigned)
        # The prefix stays. A wider one would make the node's own address, if it is added later, a secondary
        # address that is removed together with this one.
        held.assigned, held.device = held.assigned._replace(device=index), find_device(index)
        self._take(text, held, lambda problem: setattr(held, "was_cut_off", bool(problem)))

    # Choosing the device.

    def _choose_device(self, text: str, device: str) -> Assigned:
        """Choose the device and prefix length for an address. Raises ValueError or OSError."""
        family, address, prefix = parse_address(text)
        present = self._netlink.assigned()
        for each in present:
            if each.address == address and each.permanent:
                name = socket.if_indextoname(each.device)
                raise ValueError(f"this node already has it on {name}, outside cluster control; remove it")
        on_device = [each for each in present if not device or socket.if_indextoname(each.device) == device]
        if (index := subnet_device(text, on_device)) is not None:
            # Use a host prefix, so that removing the address takes no route or other address with it.
            return Assigned(family, address, 8 * len(address), index, permanent=False)
        if not device:
            advice = f"name the device, as in address = {text} eth0"
            raise ValueError(f"no network device has an address in this subnet; {advice}")
        try:
            index = socket.if_nametoindex(device)
        except OSError:
            raise ValueError(f"there is no network device {device}") from None
        return Assigned(family, address, prefix, index, permanent=False)

    def _remove_leftover(self, text: str) -> None:
        """Remove an address that a killed guard may have left behind."""
        _, address, _ = parse_address(text)
        for each in self._netlink.assigned():
            if each.address == address and not each.permanent:
                self._netlink.withdraw(each)

    # Probing and takeover.

    def _start_probe(self, probe: Probe) -> None:
        text, held = probe.text, probe.held
        try:
            self._neighbours.listen(held.device, held.assigned.address, partial(self._on_claim, probe))
        except OSError as error:
            _fail_probe(probe, error)
            return
        self._probes[text] = probe
        self._send_probe(probe, PROBES)

    def _send_probe(self, probe: Probe, times: int) -> None:
        if self._probes.get(probe.text) is not probe:
            return
        if times == 0:
            self._finish(probe)
            probe.on_free()
            return
        try:
            self._neighbours.probe(probe.held.device, probe.held.assigned.address)
        except OSError as error:
            self._finish(probe)
            _fail_probe(probe, error)
            return
        self._loop.call_later(PROBE_INTERVAL, partial(self._send_probe, probe, times - 1))

    def _on_claim(self, probe: Probe, owner: bytes, is_probe: bool) -> None:
        text, device = probe.text, probe.held.device
        if self._is_own(owner):
            return  # Linux answers for an address on every interface, and two may be on one segment
        if is_probe and device.link_address < owner:
            return  # this node wins the tie, and the other host backs off when it sees our probe
        self._finish(probe)
        action = "is also probing for it" if is_probe else "answers for it"
        why = f"{text} is in use: {owner.hex(':') or 'another host'} {action} on {device.name}"
        if text not in self._held:
            probe.on_failure(why)
        elif not is_probe:
            self._resolve_conflict(text, owner, why)

    def _is_own(self, link_address: bytes) -> bool:
        with suppress(OSError):
            return bool(link_address) and any(
                one.link_address == link_address for one in self._netlink.links()
            )
        return False

    def _resolve_conflict(self, text: str, owner: bytes, why: str) -> None:
        """Resolve a conflict over an address that two hosts hold: the lower link address keeps it."""
        held = self._held[text]
        wins = held.device.link_address < owner
        if wins:
            self._announce(text, held, ANNOUNCEMENTS)
        else:
            self.remove(text)
        self._on_conflict(text, why, not wins)

    def _cancel_probe(self, text: str) -> None:
        if (probe := self._probes.get(text)) is not None:
            self._finish(probe)
            if text not in self._held:
                probe.on_failure(f"adding {text} was cancelled")

    def _finish(self, probe: Probe) -> None:
        del self._probes[probe.text]
        self._neighbours.forget(probe.held.assigned.address)

    def _take(self, text: str, held: VirtualIp, answer: ReplyCallback) -> None:
        try:
            self._assign(held)
        except OSError as error:
            answer(_error_text(text, error))
            return
        self._held[text] = held
        self._announce(text, held, ANNOUNCEMENTS)
        if held.device.link_address:
            self._loop.call_later(RECHECK_DELAY, partial(self._recheck, text, held))
        answer("")

    def _recheck(self, text: str, held: VirtualIp) -> None:
        """Probe again to verify that no other host has the address."""
        if self._held.get(text) is held and held.until and text not in self._probes:
            self._start_probe(Probe(text, held, lambda why: None, lambda: None))

    def _assign(self, held: VirtualIp) -> None:
        # The lifetime is always finite: a permanent address is taken for the administrator's.
        seconds = min(max(1, math.ceil(self._lease - now()) + LIFETIME_MARGIN), LIFETIME_MAX)
        held.until = now() + seconds
        self._netlink.assign(held.assigned, seconds)

    def _announce(self, text: str, held: VirtualIp, times: tuple[float, ...]) -> None:
        if self._held.get(text) is not held or not held.device.link_address or not held.until:
            return
        with suppress(OSError):  # the link is down, so no host could receive it
            self._neighbours.announce(held.device, held.assigned.address)
        if len(times) > 1:
            self._loop.call_later(times[1] - times[0], partial(self._announce, text, held, times[1:]))


def parse_address(text: str) -> tuple[int, bytes, int]:
    """Parse ADDRESS[/PREFIX] into family, packed address and prefix length. Raises ValueError."""
    address, _, prefix = text.partition("/")
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        packed = socket.inet_pton(family, address)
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
        and (each.permanent or each.prefix < 8 * len(address))  # skip virtual IPs that the guard added
        and _same_network(each.address, address, min(each.prefix, prefix))
    )
    best = max(same_subnet, key=lambda each: each.prefix, default=None)
    return None if best is None else best.device


def _same_network(one: bytes, other: bytes, prefix: int) -> bool:
    shift = 8 * len(one) - prefix
    return int.from_bytes(one, "big") >> shift == int.from_bytes(other, "big") >> shift


def _fail_probe(probe: Probe, error: OSError) -> None:
    probe.on_failure(_error_text(probe.text, error))


def _error_text(text: str, error: OSError | ValueError) -> str:
    why = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
    return f"{text}: {why}"
