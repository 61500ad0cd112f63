"""The inventory of what the guard holds for each component, which a restarted executive needs to adopt it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec_guard.protocol import (
    VERSION,
    AddAddress,
    AllHeld,
    Ended,
    Held,
    Keep,
    Mount,
    RemoveAddress,
    Request,
    Start,
    Stop,
    Unmount,
)


class Inventory:
    """Tracks the resources of each component, based on the requests that the guard executes."""

    def __init__(self) -> None:
        self._keys: dict[str, str] = {}
        """The Keep key of each component that may run on without an executive."""
        self._numbers: dict[str, int] = {}
        self._ended: dict[str, Ended] = {}
        """Unexpected exits, to be reported again in case the executive died before acting on them."""
        self.addresses: dict[str, str] = {}
        self.directories: dict[str, str] = {}
        """The mount point of each component that has one."""

    def on_request(self, request: Request) -> None:
        """Update the inventory for a request that is about to be executed."""
        match request:
            case Keep(component, key):
                if key:
                    self._keys[component] = key
                else:
                    self._keys.pop(component, None)
            case Start(number, component):
                self._numbers[component] = number
                self._ended.pop(component, None)
            case AddAddress(number, component, address):
                self._numbers[component], self.addresses[component] = number, address
                self._ended.pop(component, None)
            case Mount(_, component, _, directory):
                self.directories[component] = directory
            case Stop(_, component) | RemoveAddress(_, component) | Unmount(_, component):
                self._keys.pop(component, None)

    def on_exit(self, component: str, report: Ended) -> None:
        """Remember that a component's process exited or that its address was lost."""
        self._ended[component] = report

    def released(self, component: str) -> None:
        """Forget a component whose resources have all been released."""
        for known in (self._keys, self._numbers, self._ended, self.addresses, self.directories):
            known.pop(component, None)

    def clear(self) -> None:
        for known in (self._keys, self._numbers, self._ended, self.addresses, self.directories):
            known.clear()

    @property
    def kept(self) -> set[str]:
        """The components that may run on without an executive."""
        return {*self._keys}

    def all(self, others: Iterable[str]) -> set[str]:
        """Return all components with resources, plus `others`, which have processes or cleanup commands."""
        return {*self._keys, *self.addresses, *self.directories, *others} - {""}

    def report(self, others: Iterable[str]) -> Iterator[Held | AllHeld | Ended]:
        """Yield the reports that tell a restarted executive what the guard holds."""
        for component in sorted(self.all(others)):
            yield Held(component, self._keys.get(component, ""), self._numbers.get(component, 0))
        yield AllHeld(VERSION)
        yield from (report for component, report in self._ended.items() if component in self._keys)
