"""`aisctl status`, and the tables that it shares with `service list` and `node list`."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import click

from aisexec_ipc.status.health import Problem
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.ranges import Seconds
from aisexec_tools.aisctl.settling import wait_until_settled
from aisexec_tools.common.amf.admin_commands import COMMAND_TIMEOUT
from aisexec_tools.common.amf.status import ago
from aisexec_tools.common.health import (
    ClusterHealth,
    DurableHealth,
    Health,
    HealthUnavailable,
    NodeHealth,
    ServiceHealth,
    read_health,
)

if TYPE_CHECKING:
    from rich.text import Text

REFRESH: Final = 1.0
"""Seconds between two updates of --watch."""

STYLES: Final = {
    "healthy": "green", "online": "green", "degraded": "yellow", "standby": "yellow", "maintenance": "yellow",
    "failed": "bold red", "lost": "bold red", "off": "red", "unknown": "magenta", "stopped": "dim",
    "starting": "yellow", "moving": "yellow",
}  # fmt: skip
"""The colour of each state of a service or a node."""


class Line(NamedTuple):
    """A line of output. On a terminal, `state` gives it its colour."""

    text: str
    state: str = ""


@click.command()
@click.argument("service", required=False)
@click.option(
    "--watch", is_flag=True, help="Refresh every second. With --json, print a line for each change."
)
@click.option(
    "--wait",
    is_flag=True,
    help="First wait until all nodes have joined and caught up, and no service is changing.",
)
@click.option(
    "--timeout",
    type=Seconds(),
    metavar="S",
    help=f"Seconds to wait with --wait (default: {COMMAND_TIMEOUT:g}).",
)
@output.json_option
def status(service: str | None, watch: bool, wait: bool, timeout: float | None) -> int:
    """Show the health of the cluster, its nodes and its services, as this node knows it.

    A service is healthy, degraded, failed, stopped (on purpose) or unknown (from this node). One that is not
    healthy comes first, with the reason and the next step. Never start a service by hand because its state is
    unknown: it may be running on a node that this one cannot reach. A service that is not up yet is shown as
    starting or moving until something fails, and counts as failed in the exit status.

    With SERVICE, the other services are left out, also from the exit status.

    \b
    Exit status:
      0   every service is healthy, or stopped on purpose
      1   degraded
      2   a service has failed, or is starting or moving
      3   unknown: this node has no quorum, or cannot tell the state of a service
      69  the daemon is not running on this node
      75  the daemon is busy, or --wait has timed out
    """
    if wait and watch:
        raise click.UsageError("Use either --wait or --watch.", click.get_current_context())
    if timeout is not None and not wait:
        raise click.UsageError("--timeout needs --wait.", click.get_current_context())
    if watch:
        return _watch(service)
    seconds = COMMAND_TIMEOUT if timeout is None else timeout
    awaited: list[str] = []
    if wait:
        health, awaited = wait_until_settled(seconds)
    else:
        health = read_health()
    health = _only(service, health)
    if not output.wants_json():
        print_lines(status_lines(health, time.time()))
    if awaited:
        text = f"after {seconds:g} s (--timeout), still waiting for {', and for '.join(awaited)}"
        raise output.CommandError(text, output.TEMPORARY, health.as_json())
    output.result(health.as_json())
    return health.exit_status


def _only(name: str | None, health: ClusterHealth) -> ClusterHealth:
    """Return the health without the services that have another name, or all of it for None."""
    if name is None:
        return health
    services = tuple(service for service in health.services if service.name == name)
    if not services:
        raise output.CommandError(f"there is no service {name!r}; `aisctl service list` shows all of them")
    return replace(health, services=services)


def status_lines(health: ClusterHealth, now: float) -> list[Line]:
    """Return the whole status: headline, warnings, services and nodes."""
    members = f"{sum(node.is_member for node in health.nodes)} of {len(health.nodes)} nodes"
    head = f"{health.name}: {health.shown_summary} ({members}, seen from {health.here})"
    lines = [Line(output.cell(head), health.shown_state)]
    lines += [Line(output.cell(f"Warning: {warning}"), "degraded") for warning in health.warnings]
    lines += [line for problem in health.problems for line in advice_lines(problem)]
    if health.quorate and health.durable.state.exit_status:
        lines += advice_lines(health.durable)
    return [*lines, Line(""), *service_lines(health.services, now), Line(""), *node_lines(health.nodes)]


def service_lines(services: Sequence[ServiceHealth], now: float) -> list[Line]:
    """Return the table of services, those that need attention first."""
    if not services:
        return [Line("No services are configured. See `aisctl config apply --help`.")]
    ordered = sorted(services, key=lambda service: -service.state.severity)
    rows = [
        (
            service.name,
            service.shown_state,
            ",".join(service.active) or "-",
            ",".join(service.standby) or "-",
            ago(now - service.since) if service.since else "",
        )
        for service in ordered
    ]
    return list(_explained(("SERVICE", "STATE", "ACTIVE", "STANDBY", "SINCE"), rows, ordered, now))


def node_lines(nodes: Sequence[NodeHealth]) -> list[Line]:
    """Return the table of nodes."""
    rows = [(node.name, node.state.value, str(node.nodeid)) for node in nodes]
    return list(_explained(("NODE", "STATE", "ID"), rows, nodes)) if rows else []


def _explained(
    head: Sequence[str],
    rows: Sequence[Sequence[str]],
    subjects: Sequence[ServiceHealth | NodeHealth],
    now: float = 0.0,
) -> Iterator[Line]:
    """Yield a table in which each row is followed by its reason and its next step."""
    first, *rest = output.table(head, rows).split("\n")
    yield Line(first)
    for text, subject in zip(rest, subjects, strict=True):
        yield Line(text, subject.shown_state if isinstance(subject, ServiceHealth) else subject.state.value)
        if subject.state is not Health.HEALTHY:
            yield from advice_lines(subject, "    ")
        if isinstance(subject, ServiceHealth) and subject.failures:
            counts = ", ".join(f"{count} on {node}" for node, count in subject.failures.items())
            yield Line(f"    Failures: {output.cell(counts)}")
        if isinstance(subject, ServiceHealth):
            yield from (Line("    " + output.cell(detail)) for detail in _details(subject, now))


def _details(service: ServiceHealth, now: float) -> Iterator[str]:
    for action in service.actions:
        yield f"Running for {ago(now - action.since)} on {action.node}: {action.action} of step {action.step}"
    for node, values in service.attributes.items():
        yield f"Attributes on {node}: " + ", ".join(f"{name}={value}" for name, value in values.items())


def advice_lines(
    subject: ServiceHealth | NodeHealth | DurableHealth | Problem, indent: str = ""
) -> Iterator[Line]:
    """Yield the reason for a state and the next step, if there are any."""
    if subject.reason:
        yield Line(indent + output.cell(subject.reason))
    if subject.next_step:
        label = "Next step (can lose data)" if subject.may_lose_data else "Next step"
        yield Line(f"{indent}{label}: {output.cell(subject.next_step)}")


def print_lines(lines: Sequence[Line]) -> None:
    """Print lines, in colour on a terminal. Scripts do not pay for the import of rich."""
    if not sys.stdout.isatty():
        print("\n".join(line.text for line in lines), flush=True)
        return
    from rich.console import Console

    Console().print(_coloured(lines), soft_wrap=True)


def _coloured(lines: Sequence[Line]) -> Text:
    """Return the lines as rich text. Text.append() interprets no markup, so names and notes stay as is."""
    from rich.text import Text

    text = Text()
    for number, line in enumerate(lines):
        text.append("\n" * bool(number) + line.text, STYLES.get(line.state))
    return text


def _watch(service: str | None) -> int:
    """Show the status until the operator interrupts. A daemon that goes away is a state to show."""
    if output.wants_json() or not sys.stdout.isatty():
        previous = None
        for health in _readings(service):
            document = {"error": health} if isinstance(health, str) else health.as_json()
            if document != previous and output.wants_json():
                print(json.dumps(document), flush=True)
            elif document != previous:
                print_lines([*_screen(health), Line("")])
            previous = document
        return output.OK
    from rich.live import Live

    with Live(screen=True, auto_refresh=False) as live:
        for health in _readings(service):
            live.update(_coloured(_screen(health)[: live.console.height]), refresh=True)
    return output.OK


def _screen(health: ClusterHealth | str) -> list[Line]:
    clock = Line(time.strftime("%Y-%m-%d %H:%M:%S"))
    if isinstance(health, str):
        return [clock, Line(output.cell(health), "unknown")]
    return [clock, *status_lines(health, time.time())]


def _readings(service: str | None) -> Iterator[ClusterHealth | str]:
    """Yield the health every REFRESH seconds, or why it cannot be read."""
    while True:
        try:
            health: ClusterHealth | str = _only(service, read_health())
        except HealthUnavailable as error:
            health = f"The state is unknown: {error}"
        yield health
        time.sleep(REFRESH)
