"""`aisctl service`: list, explain, start, stop and move services."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import click

from aisexec_ipc.status.rolling import LAG_UNKNOWN
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.entities import (
    NO_FAILURE,
    Request,
    active_nodes,
    complete_node,
    complete_service,
    connect,
    drain_option,
    find_host,
    find_service,
    find_subjects,
    find_targets,
    idle_option,
    is_settled,
    short_name,
    waiting_options,
)
from aisexec_tools.aisctl.kills import naming_kills
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.aisctl.rolling import rolling_command
from aisexec_tools.aisctl.rolling_restart import RollingRestart
from aisexec_tools.aisctl.status import Line, print_lines, service_lines
from aisexec_tools.aisctl.unmounts import naming_unmounts
from aisexec_tools.common.amf.admin_commands import places_of
from aisexec_tools.common.amf.history import HISTORY_HEAD, event_json, history_table, read_history
from aisexec_tools.common.amf.status import ABSENT_NOTE, role_of
from aisexec_tools.common.health import read_health
from libais.amf_admin import Admin, Entity, Handle, Operation, Presence, Row

STATES: Final = {
    Presence.UNINSTANTIATED: "stopped",
    Presence.INSTANTIATING: "starting",
    Presence.INSTANTIATED: "running",
    Presence.TERMINATING: "stopping",
    Presence.RESTARTING: "restarting",
    Presence.INSTANTIATION_FAILED: "failed to start",
    Presence.TERMINATION_FAILED: "failed to stop",
}

service_argument = click.argument("service", shell_complete=complete_service)
optional_service = click.argument("service", required=False, shell_complete=complete_service)


@click.command()
@output.json_option
def list_() -> None:
    """List the services, with their health and the nodes on which they run."""
    services = read_health().services
    if output.wants_json():
        output.result({"services": [service.as_json() for service in services]})
    else:
        print_lines(service_lines(services, time.time()))


@click.command()
@service_argument
@output.json_option
def show(service: str) -> None:
    """Show a service's health, and its role and steps on each of its nodes.

    Root also sees the URLs of its checks and node checks, without their login and query.

    With --json, the result also has the distinguished names that AMF-aware applications use.
    """
    with connect() as amf:
        rows = amf.entities(components=True)
    instances = find_service(rows, service)
    health = [
        verdict for verdict in read_health().services if verdict.name in {row.label for row in instances}
    ]
    units = list(_units(rows, instances))
    from aisexec_tools.aisctl.check_urls import check_urls  # only this command parses amf.conf

    checks = check_urls(short_name(instances[0].of))
    if output.wants_json():
        verdicts = [verdict.as_json() for verdict in health]
        output.result({"services": verdicts, "nodes": units, "checks": [one._asdict() for one in checks]})
        return
    table = [
        (
            unit["node"],
            unit["role"],
            ", ".join(f"{step['name']} {step['state']}" for step in unit["steps"]) or unit["state"],
            unit["note"],
        )
        for unit in units
    ]
    lines = output.table(("NODE", "ROLE", "STEPS", "NOTE"), table).split("\n")
    lines += [""] * bool(checks) + [check.line for check in checks]
    if lags := [_lag_row(node, lag) for verdict in health for node, lag in verdict.lag.items()]:
        lines += ["", *output.table(("REPLICA", "RECEIVE LAG", "APPLY LAG"), lags).split("\n")]
    print_lines([*service_lines(health, time.time()), Line(""), *map(Line, lines)])


def _lag_row(node: str, lag: Mapping[str, int]) -> tuple[str, str, str]:
    return node, f"{lag['received']} s", f"{lag['applied']} s"


def _units(rows: Sequence[Row], instances: Sequence[Row]) -> Iterator[dict[str, Any]]:
    """Describe each unit of a service. What a node last reported before it was lost is not shown."""
    nodes = {row.nodeid: row for row in rows if row.entity is Entity.NODE}
    names, groups = {row.name for row in instances}, {row.of for row in instances}
    roles = {row.of: row for row in rows if row.entity is Entity.ASSIGNMENT and row.name in names}
    for unit in (row for row in rows if row.entity is Entity.UNIT and row.of in groups):
        node, role = nodes.get(unit.nodeid), roles.get(unit.name)
        is_known = node is None or node.note != ABSENT_NOTE
        steps = (row for row in rows if row.entity is Entity.COMPONENT and row.of == unit.name and is_known)
        stopped = "stopped here by an operator" if unit.admin > Admin.UNLOCKED else ""
        word = "unknown" if not is_known else role_of(role) if role else "-"
        is_doubted = word == "unknown" or (word == "failed" and unit.presence == Presence.INSTANTIATED)
        yield {
            "node": unit.label if node is None else node.label,
            "dn": unit.name,
            "role": word,
            "state": word if is_doubted else STATES[Presence(unit.presence)],
            "admin": Admin(unit.admin).name.lower(),
            "since": (role or unit).since / 1e9 or None,
            "steps": [
                {"name": step.label, "dn": step.name, "state": STATES[Presence(step.presence)]}
                for step in steps
            ],
            "note": "; ".join(filter(None, (stopped, (role or unit).note))) if is_known else "not reachable",
        }


@click.command()
@service_argument
@output.json_option
def why(service: str) -> None:
    """Explain why a service runs where it does, or why it does not run, with a reason for each node.

    With the name of a node, or `cluster`, it explains the state of each service there.
    """
    with connect() as amf:
        texts = [amf.why(row.name) for row in find_subjects(amf.entities(), service)]
    text = "\n".join(texts)
    output.result({"name": service, "lines": text.split("\n")}, text)


@click.command()
@optional_service
@output.json_option
def history(service: str | None) -> None:
    """List the recent events of one service or node, or all of them, oldest first.

    The events are the changes of role, the actions of steps with their duration and last output, operators'
    commands with their user, and the nodes that have left, joined or been fenced.
    """
    with connect() as amf:
        names = [""] if service is None else [row.name for row in find_subjects(amf.entities(), service)]
        events = read_history(amf, names)
    text = output.table(HISTORY_HEAD, history_table(events))
    output.result({"events": list(map(event_json, events))}, text or "There are no events yet.")


def _chosen(rows: Sequence[Row], service: str | None, everything: bool) -> str | None:
    """Return the named service, or None for all. As in the daemon, the name `cluster` means all."""
    if everything == (service is not None):
        raise click.UsageError("Name one service, or use --all.", click.get_current_context())
    is_service = any(row.entity is Entity.INSTANCE and row.label == service for row in rows)
    return None if service == "cluster" and not is_service else service


def _targets(rows: Sequence[Row], service: str | None) -> list[Row]:
    if service is None:
        return [row for row in rows if row.entity is Entity.CLUSTER]
    return find_targets(rows, service)


def _unlock_group(request: Request, group: str) -> None:
    """Undo a lock of a whole group, which `libais.amf_admin` can set. The status has no row for a group."""
    try:
        request.send(Operation.UNLOCK, group, is_complete=lambda rows: True)
    except CommandError as error:
        if error.status != output.FAILED:
            raise
        # Its instantiation may be locked. Any other cause of the refusal applies to this operation, too.
        request.send(Operation.UNLOCK_INSTANTIATION, group, is_complete=lambda rows: True)
        request.send(Operation.UNLOCK, group, is_complete=lambda rows: True)


def _finish_running(amf: Handle, request: Request, services: Sequence[Row]) -> int:
    """Report where the services run. Fail if the cluster has nothing more to do and one does not run."""
    if not request.waits:
        return request.finish("Nothing had to be done.")
    request.wait_until_active(services)
    rows = amf.entities()
    nodes = active_nodes(rows, services)
    for service in services:
        if not nodes[service.label]:
            raise CommandError(
                f"{service.label} is not running.\n{amf.why(service.name)}", details={"active": nodes}
            )
    text = "\n".join(f"{name} runs on {', '.join(where)}." for name, where in nodes.items())
    return request.finish(text, active=nodes)


@click.command()
@optional_service
@click.option("--all", "everything", is_flag=True, help="Undo `stop --all`, as does the name `cluster`.")
@idle_option
@waiting_options
def start(service: str | None, everything: bool, idle: bool, no_wait: bool, timeout: float) -> int:
    """Start a service that was stopped, and wait until it runs.

    SERVICE/NODE allows the service on that node again. If the service cannot run, the command explains why
    and exits with status 1; the cluster still starts it as soon as it can.
    """
    with connect() as amf, naming_kills(amf, no_wait):
        rows = amf.entities()
        service = _chosen(rows, service, everything)
        targets = _targets(rows, service)
        request = Request(amf, service or "all services", no_wait, timeout)
        for row in targets:
            request.unlock(row, idle=idle)
        if idle:
            return request.finish(f"The processes of {service or 'all services'} may run, but get no work.")
        if targets[0].entity is Entity.INSTANCE and service not in (targets[0].label, targets[0].name):
            _unlock_group(request, targets[0].of)
        if service is None:
            request.wait(is_settled)
            return request.finish("Services may run. See `aisctl status`.")
        if targets[0].entity is Entity.UNIT:
            return request.finish(f"{short_name(targets[0].of)} may run on {targets[0].label}.")
        return _finish_running(amf, request, targets)


@click.command()
@optional_service
@click.option("--all", "everything", is_flag=True, help="Stop all services of the cluster.")
@drain_option
@click.option(
    "--terminate", is_flag=True, help="With SERVICE/NODE or --all: also stop idle AMF-aware processes."
)
@waiting_options
def stop(
    service: str | None, everything: bool, drain: bool, terminate: bool, no_wait: bool, timeout: float
) -> int:
    """Stop a service, and keep it stopped until `aisctl service start`, even if all nodes restart.

    Services that must run with it or after it stop too. SERVICE/NODE keeps the service off that node only,
    so it moves to another one.
    """
    with connect() as amf, naming_unmounts(amf, no_wait), naming_kills(amf, no_wait):
        rows = amf.entities()
        service = _chosen(rows, service, everything)
        targets = _targets(rows, service)
        if terminate and (no_wait or targets[0].entity is Entity.INSTANCE):
            text = "--terminate needs SERVICE/NODE or --all, and cannot be used with --no-wait."
            raise click.UsageError(text, click.get_current_context())
        request = Request(amf, service or "all services", no_wait, timeout)
        for row in targets:
            if row.admin in (Admin.UNLOCKED, Admin.SHUTTING_DOWN):
                drains = drain and row.admin == Admin.UNLOCKED
                request.send(Operation.SHUTDOWN if drains else Operation.LOCK, row.name)
            else:
                request.confirm_locked(row)
            if terminate:
                request.send(Operation.LOCK_INSTANTIATION, row.name)
        request.wait_until_stopped(targets)
        left = [row for row in places_of(amf.entities(), targets) if row.entity is Entity.ASSIGNMENT]
        if request.waits and left:
            text = f"{left[0].label} has not stopped; the cluster stops it as soon as it can."
            raise CommandError(f"{text}\n{amf.why(left[0].name)}", details={"changed": request.changed})
        if targets[0].entity is Entity.UNIT:
            return request.finish(f"{short_name(targets[0].of)} stays off {targets[0].label}.")
        return request.finish(f"{service} is stopped." if service else "All services are stopped.")


@click.command()
@service_argument
@click.option("--rolling", is_flag=True, help="Restart one node at a time, and stop at the first failure.")
@waiting_options
def restart(service: str, rolling: bool, no_wait: bool, timeout: float) -> int:
    """Restart a service where it runs. SERVICE/NODE restarts it on that node only.

    --rolling needs a warm standby, copies or replicas. It restarts the spares and standbys, and then moves
    the service. If the successor stays healthy for a check interval, it restarts the old active program;
    otherwise it moves back. A service with failback ends where it began. Copies restart one after another.
    --timeout applies to each step. After a failure or an interruption, you can repeat the command.
    """
    with connect() as amf, naming_unmounts(amf, no_wait), naming_kills(amf, no_wait):
        rows = amf.entities()
        targets = find_targets(rows, service)
        if rolling:
            with rolling_command(service, no_wait):
                return _restart_rolling(amf, rows, targets, service, timeout)
        units = [row.of for row in places_of(rows, targets) if row.entity is Entity.ASSIGNMENT]
        is_running_unit = targets[0].presence in (Presence.INSTANTIATED, Presence.RESTARTING)
        if not (units or is_running_unit):  # a spare runs without an assignment
            raise CommandError(f"{service} is not running; see `aisctl service why {service}`")
        request = Request(amf, service, no_wait, timeout)
        # The daemon restarts all copies for the name of one, so a single copy is addressed by its units.
        copies = [row for row in rows if row.entity is Entity.INSTANCE and row.of == targets[0].of]
        is_one_copy = targets[0] in copies and len(targets) < len(copies)
        for name in units if is_one_copy else [targets[0].name]:
            request.send(Operation.RESTART, name)
        if targets[0].entity is Entity.UNIT:
            unit = find_targets(amf.entities(), service)[0]
            if request.waits and unit.presence != Presence.INSTANTIATED:
                text = f"{service} is not running after its restart.\n{amf.why(unit.name)}"
                raise CommandError(text, details={"changed": request.changed})
            return request.finish(f"{service} was restarted.")
        return _finish_running(amf, request, targets)


def _restart_rolling(
    amf: Handle, rows: Sequence[Row], targets: Sequence[Row], service: str, timeout: float
) -> int:
    group = targets[0].of
    if targets != [row for row in rows if row.entity is Entity.INSTANCE and row.of == group]:
        text = f"--rolling restarts a whole service, so name {short_name(group)}."
        raise click.UsageError(text, click.get_current_context())
    restarted = RollingRestart(amf, group, service, timeout).run()
    nodes = active_nodes(amf.entities(), targets)
    lines = [f"{service} was restarted on {', '.join(restarted)}."]
    lines += (f"{name} runs on {', '.join(where)}." for name, where in nodes.items() if where)
    document = {"name": service, "changed": True, "waited": True, "active": nodes, "restarted": restarted}
    output.result(document, "\n".join(lines))
    return output.OK


def _one_instance(rows: Sequence[Row], service: str) -> Row:
    first, *more = found = find_service(rows, service)
    if more:
        raise CommandError(
            f"{service} has several copies; name one of {', '.join(row.label for row in found)}"
        )
    return first


@click.command()
@service_argument
@click.argument("node", required=False, shell_complete=complete_node)
@waiting_options
def move(service: str, node: str | None, no_wait: bool, timeout: float) -> int:
    """Move a service to NODE, or to its standby node.

    This leaves no constraint behind: if that node fails, the service fails over as usual. Until then the move
    overrules failback and prefer_apart. It is refused if a service that must run with this one cannot follow.

    With the agents mariadb, mysql, redis and valkey, it first waits until the replica is nearly level, and is
    refused unless that gains. The cluster does not measure the lag of other agents, so check it yourself.

    Once the move has begun, Ctrl-C ends only the wait: the cluster continues with the move.
    """
    with connect() as amf, naming_unmounts(amf, no_wait), naming_kills(amf, no_wait):
        rows = amf.entities()
        instance = _one_instance(rows, service)
        for warning in amf.health(services=False).warnings:
            if warning.startswith(f"{LAG_UNKNOWN}{instance.label}:"):
                output.warn(warning)
        request = Request(amf, service, no_wait, timeout)
        request.send(Operation.SI_SWAP, instance.name, "" if node is None else find_host(rows, node).name)
        return _finish_running(amf, request, [instance])


@click.command()
@service_argument
@waiting_options
def clear(service: str, no_wait: bool, timeout: float) -> int:
    """Clear a service's failures, so that it may run again on the nodes where it has failed.

    Its failure counts return to zero. Fix the cause first. SERVICE/NODE clears them on that node only.
    """
    with connect() as amf:
        request = Request(amf, service, no_wait, timeout)
        for row in find_targets(amf.entities(), service):
            request.send(Operation.REPAIRED, row.name)
        return request.finish(f"The failures of {service} are cleared." if request.changed else NO_FAILURE)


@click.command()
@service_argument
@click.argument("node", shell_complete=complete_node)
@click.option(
    "--accept-data-loss", is_flag=True, help="Required: give up all writes that this replica lacks."
)
@output.yes_option
@waiting_options
def promote(service: str, node: str, accept_data_loss: bool, no_wait: bool, timeout: float) -> int:
    """Promote the replica on NODE although it may be out of date. This can lose data.

    Use it only if the node with the newest data will not return, or if the agent scores no current replica.
    It is refused while the service may be active on another node. Afterwards, start the former primary only
    while the new one runs. For a planned switchover, use `aisctl service move`.
    """
    if not accept_data_loss:
        text = "This can lose data, so it needs --accept-data-loss. `aisctl service move` is a switchover."
        raise click.UsageError(text, click.get_current_context())
    with connect() as amf:
        rows = amf.entities()
        instance, host = _one_instance(rows, service), find_host(rows, node)
        output.confirm(f"Every write to {service} that {host.label} lacks will be lost. Promote it?")
        request = Request(amf, service, no_wait, timeout)
        request.send(Operation.PROMOTE_WITH_DATA_LOSS, instance.name, host.name)
        return _finish_running(amf, request, [instance])
