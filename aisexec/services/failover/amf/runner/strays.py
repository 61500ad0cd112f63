"""Strays: services that already run outside cluster control, started at boot by systemd or by hand.

A node looks for strays once, when its guard starts with nothing running. The node stops all strays before it
reports itself idle. A stray that cannot be stopped is reported as active on this node, and the guard
remembers it in case the daemon restarts.

Only OCF resources and systemd units can be probed. The check of any other component might get its answer from
the copy on another node. If such a component has a stop command, that command is run unconditionally. The
command might fail merely because there is nothing to stop, so only a timeout counts as a failed stop.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Any, Final

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.stop_time import command_timeout
from aisexec.services.base.programs import Command, Ran, describe_failure
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.agent import AgentDriver
from aisexec.services.failover.amf.drivers.dispatcher import Handler
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.ocf import Action
from aisexec.services.failover.amf.drivers.systemd import SHOW_ACTIVE_STATE, STOPPED_STATES
from aisexec.services.failover.amf.limits import STOP_RETRY_INTERVAL
from aisexec.services.failover.amf.names import short_name
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING

PROBE_TIMEOUT: Final = 30.0

STRAY_KEY: Final = "stray"
"""The key under which the guard remembers a stray that could not be stopped."""

UNITS_PER_QUERY: Final = 50
"""The maximum number of systemd units in one query, because the guard truncates long output."""


class StrayState(Enum):
    """The state of a stray: a service that may be running outside cluster control."""

    PROBING = auto()
    """The OCF agent is being asked whether the service is running."""
    STOPPING = auto()
    STUCK = auto()
    """A stop has failed, and is retried periodically."""


@dataclass(slots=True)
class _Stray:
    component: Component
    agent: AgentDriver
    state: StrayState


class Strays:
    """Finds and stops strays: services that run on this node outside cluster control.

    Calls `on_changed` when a stray has stopped or has failed to stop.
    """

    def __init__(self, host: Host, on_changed: Callable[[], None]) -> None:
        self._host = host
        self._on_changed = on_changed
        self._strays: dict[str, _Stray] = {}
        self._open_queries: list[list[_Stray]] = []
        self._unanswered: dict[int, float] = {}
        """The timeout of each command that the guard has not answered yet, by request number."""

    @property
    def may_exist(self) -> bool:
        """True while a service runs outside cluster control, or until the search has finished."""
        return bool(self._strays or self._open_queries)

    @property
    def possible(self) -> set[str]:
        """The names of the components that are strays, or may yet turn out to be."""
        return {*self._strays, *(one.component.name for batch in self._open_queries for one in batch)}

    @property
    def stuck(self) -> frozenset[str]:
        """The names of the components that could not be stopped."""
        return frozenset(name for name, one in self._strays.items() if one.state is StrayState.STUCK)

    @property
    def is_search_finished(self) -> bool:
        """True once every service found outside cluster control has stopped or has failed to stop."""
        return not self._open_queries and len(self.stuck) == len(self._strays)

    def search(self, components: Iterable[tuple[Component, AgentDriver]]) -> None:
        """Probe each OCF resource and systemd unit, and run the stop command of each other component."""
        units = []
        for component, agent in components:
            if component.kind is Kind.AGENT:
                stray = self._strays[component.name] = _Stray(component, agent, StrayState.PROBING)
                timeout = (component.check and component.check.duration) or PROBE_TIMEOUT
                probe = agent.action_command(component, Action("monitor", timeout))
                self._run(partial(self._on_event, stray), component.name, probe, timeout)
            elif component.systemd_unit:
                units.append(_Stray(component, agent, StrayState.PROBING))
            elif command_timeout(component) and not (component.aware or component.kind is Kind.CLEANUP):
                stray = self._strays[component.name] = _Stray(component, agent, StrayState.STOPPING)
                self._stop(stray)
        for first in range(0, len(units), UNITS_PER_QUERY):
            batch = units[first : first + UNITS_PER_QUERY]
            query = Command((*SHOW_ACTIVE_STATE, *(one.component.systemd_unit for one in batch)), {})
            self._open_queries.append(batch)
            self._run(partial(self._on_unit_states, batch), "systemd", query, PROBE_TIMEOUT)

    def on_remembered(self, component: Component, agent: AgentDriver) -> None:
        """Resume stopping a stray that an earlier daemon could not stop."""
        stray = self._strays[component.name] = _Stray(component, agent, StrayState.STUCK)
        self._stop(stray)

    def forget(self, component: str) -> bool:
        """Stop treating a component as a stray, because it has stopped or AMF is starting it.

        Return True if the component was a stray.
        """
        stray = self._strays.pop(component, None)
        if stray is not None and stray.state is StrayState.STUCK:
            self._host.programs.keep(component, "")
        return stray is not None

    def on_guard_stopped_all(self) -> None:
        """Handle the guard's report that it has stopped everything.

        The report may come from a new guard, which never answers the commands sent to the one that died.
        Those commands therefore get a timeout in this daemon. The guard is also told again which strays could
        not be stopped.
        """
        for number, timeout in self._unanswered.items():
            self._host.dispatcher.set_timeout(number, timeout)
        for name in sorted(self.stuck):
            self._host.programs.keep(name, STRAY_KEY)

    def _on_unit_states(self, batch: list[_Stray], result: Ran) -> None:
        states = result.output.split() if result.status == 0 else []  # the command fails without systemd
        for stray, state in zip(batch, states, strict=False):
            if state not in STOPPED_STATES:
                self._strays[stray.component.name] = stray
                self._on_found(stray)
        self._open_queries = [one for one in self._open_queries if one is not batch]
        self._on_changed()

    def _on_found(self, stray: _Stray) -> None:
        text = f"{short_name(stray.component.name)} is already running outside cluster control; stopping it"
        self._host.context.log(LOG_WARNING, text)
        stray.state = StrayState.STOPPING
        self._stop(stray)

    def _stop(self, stray: _Stray) -> None:
        component = stray.component
        command, timeout = Command(component.terminate, {}), component.times.terminate or ocf.STOP_TIMEOUT
        if component.kind is Kind.AGENT:
            command = stray.agent.stop_remains_command(component, timeout)
        elif command_timeout(component):
            command, timeout = stray.agent.stop_command(component), command_timeout(component)
        self._run(partial(self._on_event, stray), component.name, command, timeout)

    def _on_event(self, stray: _Stray, event: Any) -> None:
        if self._strays.get(stray.component.name) is not stray:
            return
        if not isinstance(event, Ran):  # the retry timer
            self._stop(stray)
        elif stray.state is StrayState.PROBING and event.status not in (ocf.NOT_RUNNING, *ocf.HARD_ERRORS):
            self._on_found(stray)
        elif stray.state is not StrayState.PROBING and _has_failed(stray.component, event):
            self._on_stop_failed(stray, event.output or f"its stop command {describe_failure(event)}")
        else:
            if event.status and command_timeout(stray.component):
                name, failure = short_name(stray.component.name), describe_failure(event)
                self._host.context.log(LOG_NOTICE, f"Assuming that {name} does not run: its stop {failure}")
            self.forget(stray.component.name)
            self._on_changed()

    def _on_stop_failed(self, stray: _Stray, output: str) -> None:
        if stray.state is not StrayState.STUCK:
            stray.state, name = StrayState.STUCK, short_name(stray.component.name)
            text = f"Cannot stop {name}, which is running outside cluster control: {output}"
            self._host.context.log(LOG_ERR, text)
            self._host.programs.keep(stray.component.name, STRAY_KEY)
            self._on_changed()
        self._host.dispatcher.call_later(partial(self._on_event, stray), STOP_RETRY_INTERVAL)

    def _run(self, handler: Handler, name: str, command: Command, timeout: float) -> None:
        """Run a one-off command through the guard. It needs no lease, and processes it leaves are killed."""
        command = command._replace(leased=False, ending=(), keeps=False, last=False)

        def on_answer(event: Any) -> None:
            del self._unanswered[number]
            handler(event if isinstance(event, Ran) else Ran(number, 1, True, "the guard did not answer"))

        number = self._host.dispatcher.register(on_answer)
        self._unanswered[number] = timeout
        self._host.programs.run(number, f"copies={name}", command, timeout)


def _has_failed(component: Component, stop: Ran) -> bool:
    return stop.timed_out or bool(stop.status and not command_timeout(component))
