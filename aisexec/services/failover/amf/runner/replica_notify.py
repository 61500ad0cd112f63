"""Runs the notify action of a unit's agent."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.programs import Ran
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.replicas import Notification
from aisexec.services.failover.amf.drivers.serial_actions import INTERRUPTIBLE_PREFIX
from aisexec.services.failover.amf.runner.action_results import without_secrets
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.totem.types import LOG_WARNING


def run_notify_action(
    unit: LocalUnit,
    notification: Notification,
    on_result: Callable[[Ran], None] = lambda result: None,
    *,
    is_interruptible: bool = False,
    logs_failure: bool = True,
) -> int:
    """Queue the action of the unit's copy, which must have one, and return the request's number."""
    host = unit.env.host
    copy = next(filter(unit.agent.has_notify_action, unit.components))

    def on_ran(result: Ran) -> None:
        if logs_failure:
            _log_failure(unit, notification, result)
        if notification.name == "pre-demote" and notification.node == unit.config.node:
            unit.agent.is_prepared_for_demotion = has_succeeded(result)
        on_result(result)

    if notification.name == "pre-promote":
        unit.agent.awaits_first_promotion = False
    request = host.dispatcher.register(on_ran)
    name = (INTERRUPTIBLE_PREFIX if is_interruptible else "") + copy.name
    host.programs.run(request, name, *unit.agent.notify_command(copy, notification))
    return request


def has_succeeded(result: Ran) -> bool:
    """Return True unless a notify action has failed. An agent that does not implement it cannot need it."""
    return not result.timed_out and result.status in (0, ocf.UNIMPLEMENTED)


def _log_failure(unit: LocalUnit, notification: Notification, result: Ran) -> None:
    """Log a failed action, unless the resource has stopped. As in Pacemaker, nothing is recovered."""
    if result.timed_out or result.status not in (0, ocf.NOT_RUNNING):
        problem = without_secrets(unit, ocf.describe_result(result))
        text = f"The {notification.name} notify action of {unit.group.label} has not succeeded ({problem})"
        unit.env.host.context.log(LOG_WARNING, f"{text}; check that the copy on this node works")
