"""The state of a simulated machine that node checks see: links, check results and installed units."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.config.types.unit_properties import SHOW_UNIT_TYPE
from aisexec.services.base.programs import Watched
from aisexec.services.failover.amf.drivers.systemd import SHOW_LOAD_STATE

CHECK_PREFIX: Final = "node_check="
NOT_INSTALLED: Final = 5
"""The exit status of systemctl for a unit that does not exist."""


class NodeHealth:
    """Answers the guard requests that test a node. The faults belong to the machine, and survive restarts."""

    def __init__(self, emit: Callable[[Watched], None]) -> None:
        self._emit = emit
        self.failing: set[str] = set()
        """The names of the node checks whose commands fail."""
        self.missing_units: set[str] = set()
        self.oneshot_units: set[str] = set()
        self.fence_metadata: dict[str, tuple[int, str]] = {}
        """The exit status and output of the action `metadata`, by fence agent."""
        self.dead_links: set[str] = set()
        """The links without a carrier, each named by its device or else by its virtual IP."""
        self._watches: dict[int, str] = {}

    def set_carrier(self, link: str, *, is_up: bool) -> None:
        """Plug a link in or pull it out."""
        if is_up is (link in self.dead_links):
            self.dead_links ^= {link}
            for number in [number for number, watched in self._watches.items() if watched == link]:
                self._report(number)

    def watch_link(self, number: int, address: str, device: str) -> None:
        self._watches[number] = device or address
        if self._watches[number] in self.dead_links:
            self._report(number)

    def unwatch(self, number: int) -> None:
        self._watches.pop(number, None)

    def forget_watches(self) -> None:
        self._watches.clear()

    def _report(self, number: int) -> None:
        link = self._watches[number]
        self._emit(Watched(number, f"{link} has no carrier" if link in self.dead_links else ""))

    def answer(self, component: str, argv: tuple[str, ...]) -> tuple[int, str] | None:
        """Return the exit status and the output of a command, or None if it does not concern this class."""
        if component.startswith(CHECK_PREFIX):
            return int(component.removeprefix(CHECK_PREFIX) in self.failing), ""
        if argv[: len(SHOW_LOAD_STATE)] == SHOW_LOAD_STATE:
            units = argv[len(SHOW_LOAD_STATE) :]
            return 0, "\n\n".join("not-found" if one in self.missing_units else "loaded" for one in units)
        if component.startswith("metadata=") and argv[0] in self.fence_metadata:
            return self.fence_metadata[argv[0]]
        if argv[: len(SHOW_UNIT_TYPE)] == SHOW_UNIT_TYPE:
            return 0, "\n\n".join(map(self._properties, argv[len(SHOW_UNIT_TYPE) :]))
        if argv[:2] in (("systemctl", "start"), ("systemctl", "stop")) and argv[-1] in self.missing_units:
            return NOT_INSTALLED, f"Unit {argv[-1]} not found."
        return None

    def _properties(self, unit: str) -> str:
        kind = "oneshot" if unit in self.oneshot_units else "simple"
        return "LoadState=not-found" if unit in self.missing_units else f"Type={kind}\nLoadState=loaded"
