"""Asks whether systemd units and OCF resources run, and stops copies that the cluster has not started.

Only these two kinds of component can be probed. The check of any other component might get its answer from
the copy on another node.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Any, Final

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.stop_time import command_timeout
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.agent import AgentDriver
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.systemd import SHOW_ACTIVE_STATE, STOPPED_STATES
from aisexec.services.failover.amf.names import short_name
from aisexec.totem.types import LOG_ERR, LOG_WARNING

PROBE_TIMEOUT: Final = 30.0

UNITS_PER_QUERY: Final = 50
"""The maximum number of systemd units in one query, because the guard truncates long output."""


class Finding(Enum):
    """The result of a probe."""

    STOPPED = auto()
    RUNNING = auto()
    UNCLEAR = auto()
    """The agent has failed or has timed out, so its resource might be running."""
    UNANSWERED = auto()
    """systemd has not answered in time."""


def can_be_probed(component: Component) -> bool:
    """Return True for an OCF resource or a systemd unit."""
    return component.kind is Kind.AGENT or bool(component.systemd_unit)


class Prober:
    """Runs probes and stops through the guard. They need no lease, and processes they leave are killed."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.unanswered: dict[int, float] = {}
        """The timeout of each command that the guard has not answered yet, by request number."""

    def probe_agent(
        self, component: Component, agent: AgentDriver, done: Callable[[list[Finding]], None]
    ) -> None:
        """Run an agent's monitor action as a probe."""

        def on_result(result: Ran) -> None:
            if result.status in (ocf.NOT_RUNNING, *ocf.CANNOT_RUN):
                done([Finding.STOPPED])
            else:
                done([Finding.RUNNING if result.status in (*ocf.RUNNING, *ocf.PROMOTED) else Finding.UNCLEAR])

        timeout = (component.check and component.check.duration) or PROBE_TIMEOUT
        probe = agent.action_command(component, ocf.Action("monitor", timeout))
        self._run(on_result, component.name, probe, timeout)

    def probe_units(self, components: Sequence[Component], done: Callable[[list[Finding]], None]) -> None:
        """Ask systemd about several units with one command."""
        assert len(components) <= UNITS_PER_QUERY

        def on_result(result: Ran) -> None:
            states = result.output.split() if result.status == 0 else []  # the command fails without systemd
            found = [Finding.STOPPED if one in STOPPED_STATES else Finding.RUNNING for one in states]
            rest = Finding.UNANSWERED if result.timed_out else Finding.STOPPED
            done((found + [rest] * len(components))[: len(components)])

        query = Command((*SHOW_ACTIVE_STATE, *(one.systemd_unit for one in components)), {})
        self._run(on_result, "systemd", query, PROBE_TIMEOUT)

    def stop(self, component: Component, agent: AgentDriver, done: Callable[[Ran], None]) -> None:
        """Run a component's stop command."""
        command, timeout = Command(component.terminate, {}), component.times.terminate or ocf.STOP_TIMEOUT
        if component.kind is Kind.AGENT:
            command = agent.stop_remains_command(component, timeout)
        elif command_timeout(component):
            command, timeout = agent.stop_command(component), command_timeout(component)
        self._run(done, component.name, command, timeout)

    def log_found(self, component: Component) -> None:
        """Log that a copy is about to be stopped."""
        text = f"{short_name(component.name)} is already running outside cluster control; stopping it"
        self._host.context.log(LOG_WARNING, text)

    def log_stuck(self, component: Component, problem: str) -> None:
        """Log that the stop of a copy has failed."""
        name = short_name(component.name)
        text = f"Cannot stop {name}, which is running outside cluster control: {problem}"
        self._host.context.log(LOG_ERR, text)

    def on_guard_stopped_all(self) -> None:
        """Give the open commands a timeout, because a new guard never answers those of one that has died."""
        for number, timeout in self.unanswered.items():
            self._host.dispatcher.set_timeout(number, timeout)

    def _run(self, done: Callable[[Ran], None], name: str, command: Command, timeout: float) -> None:
        command = command._replace(leased=False, ending=(), keeps=False, last=False)

        def on_answer(event: Any) -> None:
            del self.unanswered[number]
            done(event if isinstance(event, Ran) else Ran(number, 1, True, "the guard did not answer"))

        number = self._host.dispatcher.register(on_answer)
        self.unanswered[number] = timeout
        self._host.programs.run(number, f"copies={name}", command, timeout)
