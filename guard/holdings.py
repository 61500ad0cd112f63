"""What is held for each component, as an executive has to know it that takes it up again."""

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


class Holdings:
    """By what was asked for."""

    def __init__(self) -> None:
        self._keys: dict[str, str] = {}
        """Of those that may go on without an executive."""
        self._numbers: dict[str, int] = {}
        self._ended: dict[str, Ended] = {}
        """What has ended by itself: an executive may have heard of it, and gone before it did anything."""
        self.addresses: dict[str, str] = {}
        self.directories: dict[str, str] = {}
        """By component."""

    def hear(self, request: Request) -> None:
        """It is about to be carried out."""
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

    def ended(self, component: str, report: Ended) -> None:
        """Its program has, or its address is lost."""
        self._ended[component] = report

    def released(self, component: str) -> None:
        """Nothing of it is left."""
        for known in (self._keys, self._numbers, self._ended, self.addresses, self.directories):
            known.pop(component, None)

    def clear(self) -> None:
        """Nothing is left at all."""
        for known in (self._keys, self._numbers, self._ended, self.addresses, self.directories):
            known.clear()

    @property
    def kept(self) -> set[str]:
        """Components that may go on."""
        return {*self._keys}

    def all(self, others: Iterable[str]) -> set[str]:
        """With `others`: components of which there are processes or ending commands."""
        return {*self._keys, *self.addresses, *self.directories, *others} - {""}

    def report(self, others: Iterable[str]) -> Iterator[Held | AllHeld | Ended]:
        """For an executive that has come anew."""
        for component in sorted(self.all(others)):
            yield Held(component, self._keys.get(component, ""), self._numbers.get(component, 0))
        yield AllHeld(VERSION)
        yield from (report for component, report in self._ended.items() if component in self._keys)
