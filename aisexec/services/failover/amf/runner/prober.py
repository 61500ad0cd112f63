"""Asks whether systemd units and OCF resources run, and stops those that are strays.

lookups.py probes disks and addresses. No other component can be probed, because its check might get its
answer from the copy on another node.

A service whose stray cannot be stopped waits if an earlier `mount` or `agent` step would have to start first.
With such strays on two nodes, it waits until one has stopped.

Before a service starts, its node stops the strays that it has found, and asks systemd for running units, so
that no disk is mounted over one. The start waits if that stop fails or maintenance forbids it.
<!-- promise: amf-copy-before-start --> A running resource that no probe has found yet is left running when
its step starts.

An agent's resource counts as stopped if its probe exits with 7, 2 or 5, as in Pacemaker, or if the agent
cannot be executed. After any other error, the resource is stopped before the service starts. The periodic
probe ignores errors. <!-- promise: amf-probe-status -->
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from enum import Enum, auto
from functools import partial
from typing import Any, Final

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.disks import is_disk, mount_unit_of, source_of
from aisexec.config.types.mount_units import SHOW_MOUNT, parse_mount_devices
from aisexec.config.types.stop_time import command_timeout
from aisexec.config.types.unit_properties import named_units
from aisexec.services.base.machine import MountEntry
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.agent import AgentDriver
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.systemd import SHOW_ACTIVE_STATE
from aisexec.services.failover.amf.names import short_name
from aisexec.totem.types import LOG_ERR, LOG_WARNING
from aisexec_guard.core.unit_members import (
    STOPPED_STATES,
    Properties,
    Query,
    find_members,
    has_other_members,
    parse_properties,
)
from aisexec_guard.protocol import UNMOUNTER

PROBE_TIMEOUT: Final = 30.0

UNITS_PER_QUERY: Final = 26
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
    """Return True for an OCF resource, a systemd unit, a disk or an address."""
    return component.kind in (Kind.AGENT, Kind.ADDRESS) or bool(component.systemd_unit) or is_disk(component)


def is_looked_up(component: Component) -> bool:
    """Return True if a probe of the step reads the kernel's tables instead of running a command."""
    return component.kind in (Kind.MOUNT, Kind.ADDRESS)


def _without_answer(result: Ran) -> Finding:
    return Finding.UNANSWERED if result.timed_out else Finding.STOPPED  # the command fails without systemd


class Prober:
    """Runs probes and stops through the guard. They need no lease, and processes they leave are killed."""

    def __init__(self, host: Host, on_members_probed: Callable[[], None]) -> None:
        self._host = host
        self._on_members_probed = on_members_probed
        self._members: dict[str, list[str]] = {}
        """For each systemd unit in `Host.active_members`, all its members in their stop order."""
        self.unanswered: dict[int, float] = {}
        """The timeout of each command that the guard has not answered yet, by request number."""
        self.devices: dict[str, str] = {}
        """The exclusive disk of each mount unit that a probe has found stopped, or an empty string."""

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
        self.run(on_result, component.name, probe, timeout)

    def probe_units(self, components: Sequence[Component], done: Callable[[list[Finding]], None]) -> None:
        """Ask systemd about several units with one command, and then about the other members of each."""
        assert len(components) <= UNITS_PER_QUERY
        units = [component.systemd_unit for component in components]
        had_members = not self._members.keys().isdisjoint(units)

        def on_states(result: Ran) -> None:
            blocks = parse_properties(result.output)
            if result.status or result.timed_out:
                finish([_without_answer(result)] * len(units))
            elif len(blocks) == len(units):
                self._probe_in_turn(list(zip(units, blocks, strict=True)), [], finish)
            else:  # the output does not say which block belongs to which unit
                self._probe_in_turn([(unit, None) for unit in units], [], finish)

        def finish(findings: list[Finding]) -> None:
            results = zip(components, findings, strict=True)
            stopped = [step for step, finding in results if finding is Finding.STOPPED]
            self.find_devices(stopped, partial(done, findings))
            if had_members or not self._members.keys().isdisjoint(units):
                self._on_members_probed()

        self.run(on_states, "systemd", Command((*SHOW_ACTIVE_STATE, *units), {}), PROBE_TIMEOUT)

    def _probe_in_turn(
        self,
        units: Sequence[tuple[str, Properties | None]],
        findings: list[Finding],
        done: Callable[[list[Finding]], None],
    ) -> None:
        """Probe one unit after the other, and pass `findings` followed by theirs to `done`."""
        if not units:
            done(findings)
            return
        (unit, properties), *rest = units
        self._probe_unit(unit, properties, lambda found: self._probe_in_turn(rest, [*findings, found], done))

    def _probe_unit(self, unit: str, properties: Properties | None, done: Callable[[Finding], None]) -> None:
        """Judge a unit by its state, and ask about its members if it may have others."""
        state = properties.get("ActiveState") if properties else None

        def on_members(finding: Finding) -> None:
            # A failed query about the members must not hide a unit that runs.
            done(Finding.RUNNING if state and state not in STOPPED_STATES else finding)

        if properties is None or has_other_members(unit, properties):
            spared = named_units(self._host.table.cluster.units)  # each has a probe of its own
            self._probe_members(unit, spared, [], on_members)
        else:
            self._forget_members(unit)
            done(Finding.STOPPED if state in STOPPED_STATES else Finding.RUNNING)

    def find_devices(self, components: Sequence[Component], done: Callable[[], None]) -> None:
        """Update `devices` for the mount units among these steps, because amf.conf names no such device."""
        names = list(filter(None, map(mount_unit_of, components)))

        def on_result(result: Ran) -> None:
            if not (result.status or result.timed_out):
                self.devices |= parse_mount_devices(names, result.output)
            done()

        if names:
            self.run(on_result, "systemd", Command((*SHOW_MOUNT, *names), {}), PROBE_TIMEOUT)
        else:
            done()

    def _probe_members(
        self, unit: str, spared: Collection[str], outputs: list[str], done: Callable[[Finding], None]
    ) -> None:
        def on_result(result: Ran) -> None:
            if result.status or result.timed_out:
                done(_without_answer(result))
            else:
                self._probe_members(unit, spared, [*outputs, result.output], done)

        found = find_members(unit, spared, outputs)
        if isinstance(found, Query):
            self.run(on_result, "systemd", Command(found.argv, {}), PROBE_TIMEOUT)
        elif active := [member.name for member in found if not member.is_stopped]:
            self._host.active_members[unit] = active
            self._members[unit] = [member.name for member in found]
            done(Finding.RUNNING)
        else:
            self._forget_members(unit)
            done(Finding.STOPPED)

    def _forget_members(self, unit: str) -> None:
        self._members.pop(unit, None)
        self._host.active_members.pop(unit, None)

    def stop(self, component: Component, agent: AgentDriver, done: Callable[[Ran], None]) -> None:
        """Run a component's stop command."""
        command = Command(component.terminate, {})
        timeout = component.times.terminate or ocf.STOP_TIMEOUT
        if component.kind is Kind.AGENT:
            command = agent.stop_stray_command(component, timeout)
        elif members := self._members.get(component.systemd_unit):
            command = Command(("systemctl", "stop", *members), {})
        elif command_timeout(component):
            command = agent.stop_command(component)
            timeout = command_timeout(component)
        self.run(done, component.name, command, timeout)

    def unmount(
        self, component: Component, mounts: Sequence[MountEntry], done: Callable[[Ran], None]
    ) -> None:
        """Unmount the step's directory if it leads to one of `mounts`."""
        argv = (UNMOUNTER, source_of(component).directory, *(entry.reference for entry in mounts))
        self.run(done, component.name, Command(argv, {}), component.times.terminate or ocf.STOP_TIMEOUT)

    def inspect(self, command: Command, done: Callable[[Ran], None]) -> None:
        """Run the disk inspector."""
        self.run(done, "disks", command, PROBE_TIMEOUT)

    def log_found(self, component: Component) -> None:
        """Log that a stray is about to be stopped."""
        text = f"{short_name(component.name)} is already running outside cluster control; stopping it"
        if active := self._host.active_members.get(component.systemd_unit):
            text += f" ({', '.join(active)})"
        if component.systemd_unit:
            text += ". If it was started at boot, disable its unit"
        self._host.context.log(LOG_WARNING, text)

    def log_stuck(self, component: Component, problem: str) -> None:
        """Log that the stop of a stray has failed."""
        name = short_name(component.name)
        text = f"Cannot stop {name}, which is running outside cluster control: {problem}"
        advice = "Remove the cause, or stop it by hand. The cluster starts no second copy meanwhile"
        self._host.context.log(LOG_ERR, f"{text}. {advice}")

    def on_guard_stopped_all(self) -> None:
        """Give the open commands a timeout, because a new guard never answers those of one that has died."""
        for number, timeout in self.unanswered.items():
            self._host.dispatcher.set_timeout(number, timeout)

    def run(self, done: Callable[[Ran], None], name: str, command: Command, timeout: float) -> None:
        """Have the guard run a command. `done` is called exactly once, even if the guard dies."""
        command = command._replace(leased=False, ending=(), keeps=False, last=False)

        def on_answer(event: Any) -> None:
            del self.unanswered[number]
            done(event if isinstance(event, Ran) else Ran(number, 1, True, "the guard did not answer"))

        number = self._host.dispatcher.register(on_answer)
        self.unanswered[number] = timeout
        self._host.programs.run(number, f"copies={name}", command, timeout)
