"""Support for systemd units, which `ProcessDriver` starts and stops with systemctl commands."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.programs import Ran
from aisexec.services.failover.amf.drivers.environment import UnitEnvironment

UNIT_NOT_RUNNING: Final = (3, 4)
"""The exit statuses of `systemctl is-active` for a systemd unit that is inactive or does not exist."""

SHOW_ACTIVE_STATE: Final = ("systemctl", "show", "--property=ActiveState", "--value")

SHOW_LOAD_STATE: Final = ("systemctl", "show", "--property=LoadState", "--value")

MISSING_STATES: Final = {"not-found": "is not installed", "masked": "is masked"}
"""The values of LoadState in which a systemd unit cannot be started, with their descriptions."""

STOPPED_STATES: Final = ("inactive", "failed")
"""The values of ActiveState in which a systemd unit neither runs nor is about to."""


def is_systemd_check(argv: tuple[str, ...]) -> bool:
    """Return True if a check command only asks systemd whether a systemd unit is active."""
    return argv[:2] == ("systemctl", "is-active")


def is_inconclusive(argv: tuple[str, ...], result: Ran) -> bool:
    """Return True if a check got no answer from systemd, for example while systemd is being upgraded."""
    return is_systemd_check(argv) and (result.timed_out or result.status not in (0, *UNIT_NOT_RUNNING))


def watch_systemd_unit(env: UnitEnvironment, component: Component) -> None:
    """Have the guard report when a component's systemd unit stops."""
    number = env.exit_requests[component.name] = env.host.dispatcher.register(env.waiter)
    env.host.programs.watch_unit(number, component.name, component.systemd_unit)
