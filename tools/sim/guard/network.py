"""The addresses of the machine's network devices, with the guard's effects on them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Final

from aisexec_guard.core.effects import (
    AssignAddress,
    ProbeAddress,
    RenewAddresses,
    WithdrawAddress,
)
from aisexec_guard.core.events import AddressConflict, AddressProbed, AddressSeen, Event
from aisexec_tools.sim.guard.machine import Kind, Machine, Thing

DEFAULT_DEVICE: Final = "eth0"
LIFETIME_MARGIN: Final = 1.0
"""The seconds by which an address outlasts the lease if no guard removes it."""


class Address(Thing):
    kind = Kind.ADDRESS


class Network:
    """Every device exists, and DEFAULT_DEVICE is on every subnet."""

    def __init__(self, machine: Machine, post: Callable[[Event], None], owners: Callable[[int], str]) -> None:
        self._machine, self._post, self._owner_of = machine, post, owners
        self.addresses: dict[tuple[int, str], Address] = {}
        """The addresses by interface index and text."""
        self.neighbours: set[str] = set()
        """The addresses for which other hosts answer."""
        self.announcements = 0
        self._devices = [DEFAULT_DEVICE]
        self._probes: dict[int, ProbeAddress] = {}
        self._wanted: dict[int, tuple[AssignAddress, str]] = {}
        """The addresses that the kernel layer keeps in place, with their components."""
        self._changes: dict[int, deque[tuple[AssignAddress | WithdrawAddress, str]]] = {}
        """The changes of each resource that have not been answered. Netlink keeps their order."""
        self._expire_at, self._timer_at = -inf, inf

    def index(self, device: str = "") -> int:
        if (device or DEFAULT_DEVICE) not in self._devices:
            self._devices.append(device)
        return self._devices.index(device or DEFAULT_DEVICE) + 2

    def has(self, address: str) -> bool:
        return any(one == address for _, one in self.addresses)

    def listed(self) -> list[tuple[str, str]]:
        """Return each address, without its prefix length, and its device."""
        return [(address.partition("/")[0], self._devices[index - 2]) for index, address in self.addresses]

    def add_own(self, address: str, device: str = "") -> None:
        """Give the node an address of its own, as DHCP would."""
        self.addresses.setdefault((self.index(device), address), Address(address))

    def remove_own(self, address: str, device: str = "") -> None:
        self.addresses.pop((self.index(device), address), None)

    def delete(self, address: str) -> None:
        """Delete a virtual IP by hand. The kernel layer gets a netlink event, and adds it again."""
        for key in [key for key, one in self.addresses.items() if key[1] == address and one.component]:
            self._machine.drop(self.addresses.pop(key), by_itself=True)
        self._machine.later(0.0, self._restore)

    def conflict(self, address: str, *, is_lost: bool) -> None:
        """Let another host claim an address."""
        for effect, _ in list(self._wanted.values()):
            if effect.address == address:
                self._post(AddressConflict(effect.resource, f"another host has {address}", is_lost))

    def forget_guard(self) -> None:
        self._probes, self._wanted, self._changes = {}, {}, {}

    def power_off(self) -> None:
        self.addresses, self._timer_at = {}, inf

    # Effects.

    def probe(self, effect: ProbeAddress) -> None:
        def act(fails: bool) -> str:
            if index := next((index for index, one in self.addresses if one == effect.address), 0):
                where = f"on {self._devices[index - 2]}, outside cluster control"
                return f"{effect.address}: this node already has it {where}; remove it"
            if effect.probes and effect.address in self.neighbours:
                return f"{effect.address} is in use: another host answers for it"
            return f"probing for {effect.address} failed: Network is down" if fails else ""

        def answer(problem: str) -> None:
            if self._probes.get(effect.resource) is effect:
                del self._probes[effect.resource]
                self._post(AddressProbed(effect.resource, self.index(effect.device), problem))

        self._probes[effect.resource] = effect
        if effect.probes:
            self._machine.perform("probe", self._owner_of(effect.resource), act, answer)
        else:
            answer(act(False))

    def change(self, effect: AssignAddress | WithdrawAddress) -> None:
        self._probes.pop(effect.resource, None)
        changes = self._changes.setdefault(effect.resource, deque())
        changes.append((effect, self._owner_of(effect.resource)))
        if len(changes) == 1:
            self._begin_change(changes)

    def _begin_change(self, changes: deque[tuple[AssignAddress | WithdrawAddress, str]]) -> None:
        effect, component = changes[0]

        def act(fails: bool) -> AddressSeen | None:
            if self._changes.get(effect.resource) is not changes:
                return None
            if isinstance(effect, AssignAddress):
                return self._assign(effect, component, fails=fails)
            return self._withdraw(effect, fails=fails)

        def answer(event: AddressSeen | None) -> None:
            if event is not None and self._changes.get(effect.resource) is changes:
                self._post(event)
                changes.popleft()
                if changes:
                    self._begin_change(changes)
                else:
                    del self._changes[effect.resource]

        operation = "assign" if isinstance(effect, AssignAddress) else "withdraw"
        self._machine.perform(operation, component, act, answer)

    def _assign(self, effect: AssignAddress, component: str, *, fails: bool) -> AddressSeen:
        key = effect.interface, effect.address
        if key not in self.addresses:
            if fails or self._machine.clock.now >= self._expire_at:
                return AddressSeen(effect.resource, 0, f"{effect.address} cannot be added: Invalid argument")
            self.addresses[key] = Address(effect.address, component)
            self._machine.hold(self.addresses[key])
            self._watch_lifetime()
        self._wanted[effect.resource] = effect, component
        return AddressSeen(effect.resource, effect.interface)

    def _withdraw(self, effect: WithdrawAddress, *, fails: bool) -> AddressSeen:
        self._wanted.pop(effect.resource, None)
        for key in list(self.addresses):
            if key == (effect.interface, effect.address):
                if fails:
                    return AddressSeen(effect.resource, key[0], f"{effect.address} cannot be removed")
                if not self.addresses[key].component:
                    self._machine.harmed.append(f"removed the node's own address {effect.address}")
                self._machine.drop(self.addresses.pop(key))
        return AddressSeen(effect.resource, 0)

    def announce(self, effect: object) -> None:
        self.announcements += 1

    def renew(self, effect: RenewAddresses) -> None:
        self._expire_at = effect.until + LIFETIME_MARGIN
        self._restore()
        self._watch_lifetime()

    def _restore(self) -> None:
        if self._expire_at - LIFETIME_MARGIN > self._machine.clock.now:
            for wanted, component in self._wanted.values():
                if (wanted.interface, wanted.address) not in self.addresses:
                    self._assign(wanted, component, fails=False)

    def _watch_lifetime(self) -> None:
        when, now = self._expire_at, self._machine.clock.now

        def expire() -> None:
            if self._timer_at == when:
                self._timer_at = inf
                if self._expire_at > when:
                    self._watch_lifetime()
                    return
                for key in [key for key, one in self.addresses.items() if one.component]:
                    self._machine.drop(self.addresses.pop(key))

        if when < self._timer_at and self.addresses:
            self._timer_at = when
            self._machine.later(max(when - now, 0.0), expire)
