"""Asks systemd two things about the systemd units in amf.conf. In this file, "unit" means a systemd unit.

The first is whether a unit lacks processes whose death would end it, as a oneshot service, a target or
a container's unit does. Only systemd can end such a unit, so a takeover has to wait for its stop timeout.

The second is whether such a unit only groups other units, its "parts". It stays active when they fail, so
the health model reports its service as degraded.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import combinations

from aisexec.config.types.cluster import Component
from aisexec.config.types.unit_groups import SHOW_GROUP, parse_parts
from aisexec.config.types.unit_properties import (
    SHOW_UNIT_TYPE,
    is_service,
    is_truncated,
    named_units,
    parse_containers,
    parse_unit_types,
)
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.prober import PROBE_TIMEOUT, UNITS_PER_QUERY


class UnitTypes:
    """Runs `systemctl show` through the guard. Calls `on_answer` after each answer about types."""

    def __init__(self, local: LocalUnits, on_answer: Callable[[], None]) -> None:
        self._local = local
        self._host = local.host
        self._on_answer = on_answer
        self._lacks_processes: dict[str, bool] = {}
        """Whether each unit lacks processes, by name. A service that is not installed here has no entry."""
        self._type_requests: set[int] = set()
        """The request numbers of the unanswered queries for types."""
        self._parts_queue: dict[str, None] = {}
        """The units whose parts have yet to be queried, as an ordered set."""
        self._parts_request = 0
        """The request number of the unanswered query for parts, or 0. Only one runs at a time."""
        local.neighbours.on_start.append(self._on_start)

    @property
    def is_read(self) -> bool:
        """True if every query for types has been answered. Stop times do not depend on the parts."""
        return not self._type_requests

    @property
    def without_processes(self) -> frozenset[str]:
        """The units that are known to lack processes."""
        return frozenset(name for name, lacks in self._lacks_processes.items() if lacks)

    def alternatives(self, units: Iterable[str]) -> Iterator[frozenset[str]]:
        """Yield each value that `without_processes` may have on a node with these units, smallest first.

        Any of the units that are not installed here may lack processes on that node.
        """
        known = self.without_processes
        unknown = [unit for unit in units if unit not in self._lacks_processes]
        for count in range(len(unknown) + 1):
            for guess in combinations(unknown, count):
                yield known.union(guess)

    def read(self, units: Sequence[str]) -> None:
        """Ask about all units of amf.conf, and ignore the answers to earlier queries."""
        self._host.programs.name_units(named_units(self._host.table.cluster.units))
        self._cancel_queries()
        # Only the type of a service needs a query. All other kinds of unit count as lacking processes.
        services = []
        for name in units:
            if is_service(name):
                services.append(name)
            else:
                self._lacks_processes[name] = True
        self._queue_for_parts(name for name in units if name.endswith(".target"))
        for first in range(0, len(services), UNITS_PER_QUERY):
            self._query_types(services[first : first + UNITS_PER_QUERY])

    def _cancel_queries(self) -> None:
        while self._type_requests:
            self._host.dispatcher.cancel(self._type_requests.pop())
        self._host.dispatcher.cancel(self._parts_request)
        self._parts_request = 0
        self._parts_queue = {}

    def _on_start(self, component: Component) -> None:
        """Ask again about a unit that is being started, because it or its parts may be newly installed."""
        unit = component.systemd_unit
        if unit in self._lacks_processes:
            self._queue_for_parts([unit])
        elif unit:
            self._query_types([unit])

    def _run_query(self, number: int, argv: tuple[str, ...]) -> None:
        # A query changes nothing, so it needs no lease.
        command = Command(argv, {}, keeps=False, leased=False)
        self._host.programs.run(number, "copies=systemd", command, PROBE_TIMEOUT)

    # Types.

    def _query_types(self, services: list[str]) -> None:
        number = self._host.dispatcher.register(partial(self._on_types, services))
        self._type_requests.add(number)
        self._run_query(number, (*SHOW_UNIT_TYPE, *services))

    def _on_types(self, services: list[str], result: Ran) -> None:
        self._type_requests.remove(result.number)
        if result.status or not is_truncated(services, result.output):
            self._lacks_processes |= parse_unit_types(services, result.output)
            self._host.containers.difference_update(services)
            self._host.containers.update(parse_containers(services, result.output))
        elif len(services) == 1:
            self._lacks_processes[services[0]] = True  # a wait is safe for any kind of unit
        else:
            self._query_types(services[::2])
            self._query_types(services[1::2])
        self._queue_for_parts(services)
        self._on_answer()

    # Parts.

    def _queue_for_parts(self, units: Iterable[str]) -> None:
        for name in units:
            # A unit with processes does work of its own, and so is no mere group.
            if self._lacks_processes.get(name):
                self._parts_queue[name] = None
        self._query_next_parts()

    def _query_next_parts(self) -> None:
        if self._parts_request or not self._parts_queue:
            return
        unit, _ = self._parts_queue.popitem()
        self._parts_request = self._host.dispatcher.register(partial(self._on_parts, unit))
        self._run_query(self._parts_request, (*SHOW_GROUP, unit))

    def _on_parts(self, unit: str, result: Ran) -> None:
        assert result.number == self._parts_request, "a cancelled query gets no answer"
        self._parts_request = 0
        known = self._local.neighbours.parts
        parts = parse_parts(unit, result.output)
        has_succeeded = not result.status
        if has_succeeded and parts != known.get(unit, []):
            known[unit] = parts
            self._local.report_troubles()
        self._query_next_parts()
