"""Support for systemd units, which `ProcessDriver` starts and stops with systemctl commands."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import DEFAULT_TIMES, Component
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec_guard.core.time_spans import parse_time_span
from aisexec_guard.core.unit_members import SHOW_START_TIMEOUT, STOPPED_STATES, parse_properties

IS_ACTIVE: Final = ("systemctl", "is-active")

UNIT_NOT_RUNNING: Final = (3, 4)
"""The exit statuses of `systemctl is-active` for a systemd unit that is inactive or does not exist."""

SHOW_ACTIVE_STATE: Final = ("systemctl", "show", "--property=ActiveState,TriggeredBy")

SHOW_LOAD_STATE: Final = ("systemctl", "show", "--property=LoadState", "--value")

SHOW_END: Final = ("systemctl", "show", "--property=ActiveState,Job,Result,Type,TriggeredBy")

END_POLL_INTERVAL: Final = 1.0
"""Seconds between tests of whether a systemd unit has ended, until it passes its first check."""

MISSING_STATES: Final = {"not-found": "is not installed", "masked": "is masked"}
"""The values of LoadState in which a systemd unit cannot be started, with their descriptions."""

SHOW_TIMEOUT: Final = 5.0
"""Seconds for which a start waits for a property of the systemd unit."""

START_TIMEOUT_QUERIES: Final = (SHOW_TIMEOUT, 2 * SHOW_TIMEOUT, 4 * SHOW_TIMEOUT)
"""The timeout of each attempt to read a unit's start timeout. An overloaded node needs that value most."""

UNLIMITED_TIMEOUT: Final = 600.0
"""The start or stop timeout in seconds of a systemd unit that has none. A job that hangs must still end."""


def parse_timeout(output: str) -> float:
    """Return the seconds in a timeout that systemctl shows, such as "1min 30s", or 0 if it has none."""
    return parse_time_span(output, infinity=UNLIMITED_TIMEOUT)


def own_start_timeout(env: UnitEnvironment, component: Component) -> Task:
    """Return the start timeout of a component's systemd unit if amf.conf leaves the default, or else 0.

    The definitions do not tell `start = 30s` from the default.
    """
    is_default = component.times.instantiate == DEFAULT_TIMES.instantiate and env.is_service_block
    if not (component.systemd_unit and is_default):
        return 0.0
    command = Command((*SHOW_START_TIMEOUT, component.systemd_unit), {}, keeps=False)
    for timeout in START_TIMEOUT_QUERIES:
        result = yield from env.run(component, command, timeout)
        if not result.timed_out:
            return 0.0 if result.status else parse_timeout(result.output)
    return 0.0


def find_end(env: UnitEnvironment, component: Component) -> Task:
    """Return how a launched systemd unit has ended, or "" if it may still pass its first check.

    Unlike `watch_systemd_unit`, this needs no D-Bus, and spares a unit that systemd is about to restart.
    """
    return parse_end((yield from env.run(component, end_query(component), SHOW_TIMEOUT)))


def end_query(component: Component) -> Command:
    """Return the command that asks systemd whether a component's systemd unit has ended."""
    return Command((*SHOW_END, component.systemd_unit), {}, keeps=False)


def parse_end(result: Ran) -> str:
    """Return how a systemd unit has ended according to `end_query`, or "" if it may still run."""
    shown = next(iter(parse_properties(result.output)), {})
    if result.status or shown.get("ActiveState") not in STOPPED_STATES or shown.get("Job") not in ("", "0"):
        return ""
    if shown["ActiveState"] == "failed":
        return f"it has ended: {shown.get('Result', 'failed')}"
    may_be_inactive = shown.get("Type") == "oneshot" or shown.get("TriggeredBy")
    return "" if may_be_inactive else "it has ended"


def is_systemd_check(component: Component) -> bool:
    """Return True if a component's check only asks systemd whether its own systemd unit is active."""
    built_in = *IS_ACTIVE, "--quiet", component.systemd_unit
    return component.check is not None and component.check.argv == built_in


def is_inconclusive(argv: tuple[str, ...], result: Ran) -> bool:
    """Return True if a check got no answer from systemd, for example while systemd is being upgraded."""
    return argv[:2] == IS_ACTIVE and (result.timed_out or result.status not in (0, *UNIT_NOT_RUNNING))


def watch_systemd_unit(env: UnitEnvironment, component: Component) -> None:
    """Have the guard report when a component's systemd unit stops."""
    number = env.exit_requests[component.name] = env.host.dispatcher.register(env.waiter)
    env.host.programs.watch_unit(number, component.name, component.systemd_unit)
