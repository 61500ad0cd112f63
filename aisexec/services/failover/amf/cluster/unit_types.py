"""Which systemd units work without processes, so that a takeover waits for their stop timeouts."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import combinations

from aisexec.config.types.unit_properties import SHOW_UNIT_TYPE, is_service, parse_unit_types
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.runner.strays import PROBE_TIMEOUT, UNITS_PER_QUERY


class UnitTypes:
    """Asks this node's systemd about units. Calls `on_answer` after each answer."""

    def __init__(self, host: Host, on_answer: Callable[[], None]) -> None:
        self._host = host
        self._on_answer = on_answer
        self._lacks_processes: dict[str, bool] = {}
        """The answers for the units that are installed here, by name."""
        self._requests: set[int] = set()

    @property
    def is_read(self) -> bool:
        """True if every query has been answered."""
        return not self._requests

    def read(self, units: Sequence[str]) -> None:
        """Ask about all units of amf.conf, and ignore the answers to earlier queries."""
        while self._requests:
            self._host.dispatcher.cancel(self._requests.pop())
        self._lacks_processes |= {name: True for name in units if not is_service(name)}
        services = list(filter(is_service, units))
        for first in range(0, len(services), UNITS_PER_QUERY):
            self._query(services[first : first + UNITS_PER_QUERY])

    def on_start(self, unit: str) -> None:
        """Ask again about an unknown unit that is being started, because it may have been installed since."""
        if unit not in self._lacks_processes:
            self._query([unit])

    def _query(self, services: list[str]) -> None:
        number = self._host.dispatcher.register(partial(self._on_types, services))
        self._requests.add(number)
        command = Command((*SHOW_UNIT_TYPE, *services), {}, keeps=False, leased=False)
        self._host.programs.run(number, "copies=systemd", command, PROBE_TIMEOUT)

    def _on_types(self, services: list[str], result: Ran) -> None:
        self._requests.remove(result.number)
        self._lacks_processes |= parse_unit_types(services, result.output)
        self._on_answer()

    @property
    def without_processes(self) -> frozenset[str]:
        """The units that are known to have no processes."""
        return frozenset(name for name, lacks in self._lacks_processes.items() if lacks)

    def alternatives(self, units: Iterable[str]) -> Iterator[frozenset[str]]:
        """Yield what `without_processes` may be on a node that has these units installed, smallest first."""
        known, unknown = self.without_processes, [one for one in units if one not in self._lacks_processes]
        for count in range(len(unknown) + 1):
            yield from map(known.union, combinations(unknown, count))
