"""Strays: services that already run when the guard starts, started at boot by systemd or by hand.

A node stops all strays before it reports itself idle. A stray that cannot be stopped is reported as active on
this node, and the guard remembers it in case the daemon restarts. copies.py has the later probes.

If a component cannot be probed but has a stop command, that command is run unconditionally. The command might
fail merely because there is nothing to stop, so only a timeout counts as a failed stop.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.stop_time import command_timeout
from aisexec.services.base.programs import Ran, describe_failure
from aisexec.services.failover.amf.drivers.agent import AgentDriver
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.limits import STOP_RETRY_INTERVAL
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.runner.prober import UNITS_PER_QUERY, Finding, Prober, can_be_probed
from aisexec.totem.types import LOG_NOTICE

STRAY_KEY: Final = "stray"
"""The key under which the guard remembers a stray that could not be stopped."""


@dataclass(slots=True)
class _Stray:
    component: Component
    agent: AgentDriver
    finding: Finding | None = None
    """The result of the probe, if there has been one."""
    is_stuck: bool = False
    """True if a stop has failed. It is retried periodically."""


class Strays:
    """Finds and stops strays. Calls `on_changed` when one has stopped or has failed to stop."""

    def __init__(self, host: Host, prober: Prober, on_changed: Callable[[], None]) -> None:
        self._host = host
        self._prober = prober
        self._on_changed = on_changed
        self._strays: dict[str, _Stray] = {}

    @property
    def may_exist(self) -> bool:
        """True while a service runs outside cluster control, or until the search has finished."""
        return bool(self._strays)

    @property
    def possible(self) -> set[str]:
        """The names of the components that are strays, or may yet turn out to be."""
        return set(self._strays)

    @property
    def stuck(self) -> frozenset[str]:
        """The names of the components that could not be stopped."""
        return frozenset(name for name, one in self._strays.items() if one.is_stuck)

    @property
    def is_search_finished(self) -> bool:
        """True once every service found outside cluster control has stopped or has failed to stop."""
        return all(one.is_stuck for one in self._strays.values())

    def search(self, components: Iterable[tuple[Component, AgentDriver]]) -> None:
        """Probe each OCF resource and systemd unit, and run the stop command of each other component."""
        units = []
        for component, agent in components:
            has_stop = command_timeout(component) and not (component.aware or component.kind is Kind.CLEANUP)
            if not (can_be_probed(component) or has_stop):
                continue
            stray = self._strays[component.name] = _Stray(component, agent)
            if component.kind is Kind.AGENT:
                self._prober.probe_agent(component, agent, partial(self._on_agent_probed, stray))
            elif component.systemd_unit:
                units.append(stray)
            else:
                self._stop(stray)
        for first in range(0, len(units), UNITS_PER_QUERY):
            batch = units[first : first + UNITS_PER_QUERY]
            self._prober.probe_units([one.component for one in batch], partial(self._on_probed, batch))

    def on_remembered(self, component: Component, agent: AgentDriver) -> None:
        """Resume stopping a stray that an earlier daemon could not stop."""
        stray = self._strays[component.name] = _Stray(component, agent, is_stuck=True)
        self._stop(stray)

    def on_reload(self, components: Mapping[str, Component]) -> None:
        """Use the new parameters of an agent that has failed its probe, because they may be the remedy."""
        for name, stray in self._strays.items():
            new = components.get(name)
            if stray.finding is Finding.UNCLEAR and new and new.instantiate == stray.component.instantiate:
                stray.component = new

    def forget(self, component: str) -> bool:
        """Stop treating a component as a stray, because it has stopped or AMF is starting it.

        Return True if the component was a stray.
        """
        stray = self._strays.pop(component, None)
        if stray is not None and stray.is_stuck:
            self._host.programs.keep(component, "")
        return stray is not None

    def on_guard_stopped_all(self) -> None:
        """Tell the guard again which strays could not be stopped."""
        for name in sorted(self.stuck):
            self._host.programs.keep(name, STRAY_KEY)

    def _is_current(self, stray: _Stray) -> bool:
        return self._strays.get(stray.component.name) is stray

    def _on_agent_probed(self, stray: _Stray, finding: Finding) -> None:
        self._on_probed([stray], [finding])

    def _on_probed(self, batch: list[_Stray], findings: list[Finding]) -> None:
        for stray, finding in zip(batch, findings, strict=True):
            stray.finding = finding
            if self._is_current(stray) and finding in (Finding.STOPPED, Finding.UNANSWERED):
                self.forget(stray.component.name)
            elif self._is_current(stray):
                self._prober.log_found(stray.component)
                self._stop(stray)
        self._on_changed()

    def _stop(self, stray: _Stray, timer: object = None) -> None:
        if self._is_current(stray):
            self._prober.stop(stray.component, stray.agent, partial(self._on_stopped, stray))

    def _on_stopped(self, stray: _Stray, result: Ran) -> None:
        component = stray.component
        if not self._is_current(stray):
            return
        if not result.timed_out and (not result.status or command_timeout(component)):
            if result.status:
                name, failure = short_name(component.name), describe_failure(result)
                self._host.context.log(LOG_NOTICE, f"Assuming that {name} does not run: its stop {failure}")
            self.forget(component.name)
            self._on_changed()
            return
        if not stray.is_stuck:
            stray.is_stuck = True
            self._prober.log_stuck(component, result.output or f"its stop command {describe_failure(result)}")
            self._host.programs.keep(component.name, STRAY_KEY)
            self._on_changed()
        self._host.dispatcher.call_later(partial(self._stop, stray), STOP_RETRY_INTERVAL)
