"""Which systemd units only systemd can end, and which of those only group other units.

A takeover waits for the stop timeouts of the former, and the latter make their services degraded.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import combinations

from aisexec.config.types.cluster import Component
from aisexec.config.types.unit_groups import SHOW_GROUP, parse_parts
from aisexec.config.types.unit_properties import SHOW_UNIT_TYPE, is_service, named_units, parse_unit_types
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.prober import PROBE_TIMEOUT, UNITS_PER_QUERY


class UnitTypes:
    """Asks this node's systemd about units. Calls `on_answer` after each answer."""

    def __init__(self, local: LocalUnits, on_answer: Callable[[], None]) -> None:
        self._local, self._host = local, local.host
        local.neighbours.on_start.append(self._on_start)
        self._on_answer = on_answer
        self._lacks_processes: dict[str, bool] = {}
        """The answers for the units that are installed here, by name."""
        self._requests: set[int] = set()
        self._unexamined: dict[str, None] = {}
        """The units without processes whose parts have yet to be asked for, one unit at a time."""
        self._group_request = 0

    @property
    def is_read(self) -> bool:
        """True if every query has been answered."""
        return not self._requests

    def read(self, units: Sequence[str]) -> None:
        """Ask about all units of amf.conf, and ignore the answers to earlier queries."""
        self._host.programs.name_units(named_units(self._host.table.cluster.units))
        while self._requests:
            self._host.dispatcher.cancel(self._requests.pop())
        self._host.dispatcher.cancel(self._group_request)
        self._unexamined, self._group_request = {}, 0
        self._lacks_processes |= {name: True for name in units if not is_service(name)}
        self._examine(name for name in units if name.endswith(".target"))
        services = list(filter(is_service, units))
        for first in range(0, len(services), UNITS_PER_QUERY):
            self._query(services[first : first + UNITS_PER_QUERY])

    def _on_start(self, component: Component) -> None:
        """Ask again about a unit that is being started, because it or its parts may be newly installed."""
        if (unit := component.systemd_unit) in self._lacks_processes:
            self._examine([unit])
        elif unit:
            self._query([unit])

    def _query(self, services: list[str]) -> None:
        number = self._host.dispatcher.register(partial(self._on_types, services))
        self._requests.add(number)
        command = Command((*SHOW_UNIT_TYPE, *services), {}, keeps=False, leased=False)
        self._host.programs.run(number, "copies=systemd", command, PROBE_TIMEOUT)

    def _on_types(self, services: list[str], result: Ran) -> None:
        self._requests.remove(result.number)
        self._lacks_processes |= parse_unit_types(services, result.output)
        self._examine(services)
        self._on_answer()

    def _examine(self, units: Iterable[str]) -> None:
        self._unexamined |= {name: None for name in units if self._lacks_processes.get(name)}
        if self._unexamined and not self._group_request:
            unit, _ = self._unexamined.popitem()
            self._group_request = number = self._host.dispatcher.register(partial(self._on_parts, unit))
            command = Command((*SHOW_GROUP, unit), {}, keeps=False, leased=False)
            self._host.programs.run(number, "copies=systemd", command, PROBE_TIMEOUT)

    def _on_parts(self, unit: str, result: Ran) -> None:
        self._group_request, known, parts = 0, self._local.neighbours.parts, parse_parts(unit, result.output)
        if not result.status and parts != known.get(unit, []):
            known[unit] = parts
            self._local.report_troubles()
        self._examine(())

    @property
    def without_processes(self) -> frozenset[str]:
        """The units that are known not to end with their processes."""
        return frozenset(name for name, lacks in self._lacks_processes.items() if lacks)

    def alternatives(self, units: Iterable[str]) -> Iterator[frozenset[str]]:
        """Yield what `without_processes` may be on a node that has these units installed, smallest first."""
        known, unknown = self.without_processes, [unit for unit in units if unit not in self._lacks_processes]
        for count in range(len(unknown) + 1):
            yield from map(known.union, combinations(unknown, count))
