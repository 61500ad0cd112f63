"""Stops the containers that an engine has started by their restart policy, while their unit is inactive.

systemd runs no ExecStop for such a unit, so aisexec.config.stray_containers asks the engine. It does that
when the daemon starts, and again after each start of an engine.

These strays are not in the inventory, because they must hold up nothing but their own service's start on this
node, and that only for one attempt. A failed stop is a trouble of the unit, and so moves and fences nothing.

Invariant: a step never starts while its containers are being stopped, because Compose would adopt them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Final

from aisexec.config.types.cluster import ALL
from aisexec.config.types.container_claims import RESTARTING_UNITS
from aisexec.services.base.programs import Command, Ran, describe_failure
from aisexec.services.failover.amf.drivers.environment import Host, Mode
from aisexec.services.failover.amf.runner.inventory import Inventory, Record, State
from aisexec.services.failover.amf.runner.prober import PROBE_TIMEOUT, Prober
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.totem.types import LOG_ERR, LOG_WARNING
from aisexec_ipc.status.advice import abbreviate

_ENGINES: Final = tuple(chain.from_iterable(RESTARTING_UNITS.values()))
SHOW_ENGINES: Final = ("systemctl", "show", "--property=ActiveState,InvocationID", *_ENGINES)
"""The output of this command changes with each start of an engine."""

POLL_INTERVAL: Final = 3.0
"""Seconds between two queries of the engines' units."""

RETRY_INTERVAL: Final = 15.0
"""Seconds between two attempts for a container that stays, unless the circumstances change."""

TABLE_WAIT: Final = 10.0
"""Seconds for which a new daemon waits for the table, which may show a maintenance that it has missed."""


@dataclass(slots=True)
class _Search:
    """What is known about the containers of one systemd unit."""

    clean_at: str | None = None
    """The output of SHOW_ENGINES at which the unit had no stray."""
    circumstances: tuple[str, bool, bool] | None = None
    """That output at the latest attempt, whether a maintenance was on, and whether a stop was allowed."""
    retry_at: float = 0.0
    is_running: bool = False
    """True while a command looks for the containers or stops them."""
    is_stopping: bool = False
    is_awaited: bool = False
    """True while a start of the service waits for the end of an attempt."""


class ContainerWatch:
    """Polls the engines' units while a container's unit should be inactive on this node."""

    def __init__(
        self,
        host: Host,
        prober: Prober,
        inventory: Inventory,
        units: Mapping[int, LocalUnit],
        wake: Callable[[Iterable[int]], None],
    ) -> None:
        """`wake` gets the units whose wait or trouble may have changed."""
        self._host = host
        self._prober = prober
        self._inventory = inventory
        self._units = units
        self._wake = wake
        self._searches: dict[str, _Search] = {}
        """By the name of the systemd unit, which outlasts a reload."""
        self._is_polling = False
        self._timer = 0
        self._table_due_at = host.context.now + TABLE_WAIT

    def _steps(self, units: Iterable[LocalUnit]) -> Iterator[tuple[LocalUnit, Record]]:
        """Yield the stopped steps that have containers. One with `standby` runs on every node."""
        for unit in units:
            for record in unit.records.configured.values():
                step = record.component
                if step.systemd_unit in self._host.containers and self._is_idle(record) and not step.standby:
                    yield unit, record

    def _is_idle(self, record: Record) -> bool:
        is_stopped = record.state in (State.STOPPED, State.UNCHECKED)
        return is_stopped and not self._inventory.holders(record.key)

    def _search(self, record: Record) -> _Search:
        return self._searches.setdefault(record.component.systemd_unit, _Search())

    # Starts.

    def before_start(self, unit: LocalUnit) -> None:
        """Make a service's first step wait for an attempt. A stray would not see the disks mounted later."""
        if self._host.containers and not (unit.running or unit.held) and _moves(unit):
            for _, record in self._steps([unit]):
                self._search(record).is_awaited = True
                self._poll()

    def delays_start(self, unit: LocalUnit) -> bool:
        """Return True while no step of a unit may start."""
        steps = unit.config.components if self._searches else ()
        searches = filter(None, (self._searches.get(step.systemd_unit) for step in steps))
        return any(search.is_awaited or search.is_stopping for search in searches)

    # The engines.

    def update(self) -> None:
        """Begin to poll once a unit is known to have containers."""
        if self._host.containers and not self._timer:
            self._on_timer(None)

    def _on_timer(self, timer: object) -> None:
        self._timer = self._host.dispatcher.call_later(self._on_timer, POLL_INTERVAL)
        if self._host.has_guard_report and any(self._steps(self._units.values())):
            self._poll()

    def _poll(self) -> None:
        if not self._is_polling:
            self._is_polling = True
            self._prober.run(self._on_engines, "systemd", Command(SHOW_ENGINES, {}), PROBE_TIMEOUT)

    def _on_engines(self, result: Ran) -> None:
        self._is_polling = False
        if not _has_failed(result):
            for unit, record in self._steps(self._units.values()):
                self._attempt(unit, record, result.output)
        for name, search in self._searches.items():
            if search.is_awaited and not search.is_running:
                self._finish(name, self._host.container_troubles.get(name, ""))

    # The containers.

    def _attempt(self, unit: LocalUnit, record: Record, engines: str) -> None:
        """Look for a step's containers, if that is due."""
        search = self._search(record)
        if search.is_running or search.clean_at == engines:
            return
        circumstances = engines, self._is_in_maintenance(unit), self._may_stop(unit)
        is_due = circumstances != search.circumstances or self._host.context.now >= search.retry_at
        if is_due or search.is_awaited:
            search.is_running = True
            search.clean_at = None
            search.circumstances = circumstances
            self._run("find", record, partial(self._on_found, record, engines), PROBE_TIMEOUT)

    def _run(self, verb: str, record: Record, done: Callable[[str, Ran], None], timeout: float) -> None:
        step = record.component
        others = sorted(self._host.containers - {step.systemd_unit})
        argv = (*self._host.context.machine.container_sweeper, verb, step.systemd_unit, *others)
        self._prober.run(partial(done, step.systemd_unit), step.name, Command(argv, {}), timeout)

    def _on_found(self, record: Record, engines: str, name: str, result: Ran) -> None:
        search = self._searches[name]
        steps = self._steps(self._units.values())
        unit = next((unit for unit, other in steps if other is record), None)
        if unit is None or record.component.systemd_unit != name:  # it has started, or has been edited
            self._finish(name, "")
        elif _has_failed(result):
            self._finish(name, f"the engine does not list the containers of {name}: {_reason(result)}")
        elif not (found := abbreviate(result.output.split())):
            search.clean_at = engines
            self._finish(name, "")
        elif self._is_in_maintenance(unit):
            self._finish(name, f"{_describe(found)}, and maintenance suspends its stop")
        elif not self._may_stop(unit):
            self._finish(name, "")
        else:
            if name not in self._host.container_troubles:
                text = f"Container {found} of {name} is running outside cluster control; stopping it"
                self._host.context.log(LOG_WARNING, f"{text}. Its restart policy has probably started it")
            search.is_stopping = True
            timeout = max(record.component.times.terminate, PROBE_TIMEOUT)
            self._run("stop", record, partial(self._on_stopped, found), timeout)

    def _on_stopped(self, found: str, name: str, result: Ran) -> None:
        """End the attempt. A later one confirms the stop, because `clean_at` is not set."""
        problem = f"{_describe(found)}, and its stop has failed: {_reason(result)}"
        self._finish(name, problem if _has_failed(result) else "")

    def _finish(self, name: str, trouble: str) -> None:
        search = self._searches[name]
        search.is_running = search.is_stopping = search.is_awaited = False
        search.retry_at = self._host.context.now + RETRY_INTERVAL
        troubles = self._host.container_troubles
        if trouble and trouble != troubles.get(name):
            self._host.context.log(LOG_ERR, f"On this node, {trouble}")
        troubles.pop(name, None)
        if trouble:
            troubles[name] = trouble
        units = (unit.config for unit in self._units.values())
        self._wake([unit.number for unit in units if name in (step.systemd_unit for step in unit.components)])

    def _is_in_maintenance(self, unit: LocalUnit) -> bool:
        host = self._host
        is_stored = host.is_maintenance_stored or unit.group.name in host.stored_maintenance
        return unit.may_be_run_by_hand or (is_stored and host.mode is not Mode.RUN)

    def _may_stop(self, unit: LocalUnit) -> bool:
        """Return True if the container is a second copy, or one more than the service is to have."""
        host = self._host
        if _moves(unit):  # without quorum, too, because the other nodes run the service then
            return host.mode is Mode.RUN or host.context.now >= self._table_due_at
        group = unit.group
        copies = sum(assignment.role is ACTIVE for _, assignment in host.table.assignments_of(group))
        return host.mode is Mode.RUN and not unit.assignments and ALL < group.active <= copies


def _moves(unit: LocalUnit) -> bool:
    return unit.group.is_single_copy and len(unit.group.units) > 1


def _describe(found: str) -> str:
    return f"the container {found} runs outside cluster control"


def _has_failed(result: Ran) -> bool:
    return bool(result.status or result.timed_out)


def _reason(result: Ran) -> str:
    return result.output.strip().rpartition("\n")[2] or f"it {describe_failure(result)}"
