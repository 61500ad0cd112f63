"""`aisctl node` and `aisctl maintenance`. Adding and removing nodes is in membership.py."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import click

from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.entities import (
    NO_FAILURE,
    Condition,
    Request,
    active_nodes,
    can_run_nothing,
    complete_node,
    complete_service,
    connect,
    drain_option,
    find_host,
    find_node,
    find_service,
    idle_option,
    require_quorum,
    short_name,
    waiting_options,
)
from aisexec_tools.aisctl.kills import naming_kills
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.aisctl.ranges import Seconds
from aisexec_tools.aisctl.rolling import rolling_command
from aisexec_tools.aisctl.rolling_standby import move_in_batches
from aisexec_tools.aisctl.status import node_lines, print_lines
from aisexec_tools.aisctl.unmounts import naming_unmounts
from aisexec_tools.common.amf.admin_commands import FENCE_TIMEOUT, also_awaited
from aisexec_tools.common.health import (
    HealthUnavailable,
    NodeState,
    NoticeKind,
    Release,
    abbreviate,
    read_health,
    takeover_delay,
)
from libais.amf_admin import Admin, Entity, Handle, HaState, Operation, RefusedError, Row
from libais.errors import AccessError

MAINTENANCE_NOTE: Final = "maintenance"
"""The note that the daemon puts on the cluster, a node or a service in maintenance mode."""

NOT_COVERED: Final = (
    "if the node is lost or cut off, it stops the service's units and agents, and another node takes over."
    " Programs that you start by hand are not covered: they keep running, so the service could run twice"
)

node_argument = click.argument("node", shell_complete=complete_node)
optional_node = click.argument("node", required=False, shell_complete=complete_node)


@click.command()
@output.json_option
def list_() -> None:
    """List all nodes: online, standby, maintenance, lost, off, or unknown from this node."""
    nodes = read_health(services=False).nodes
    if output.wants_json():
        output.result({"nodes": [node.as_json() for node in nodes]})
    else:
        print_lines(node_lines(nodes))


@click.command()
@node_argument
@click.option("--rolling", is_flag=True, help="Move a few services at a time, so that each is down briefly.")
@drain_option
@click.option("--terminate", is_flag=True, help="Also stop idle AMF-aware processes.")
@waiting_options
def standby(node: str, rolling: bool, drain: bool, terminate: bool, no_wait: bool, timeout: float) -> int:
    """Move all services off a node, and keep them off until `aisctl node unstandby`.

    The node keeps its vote. A service that no other node can run stops, and the command warns of that.
    The command refuses to leave a service to a node on which its takeover_check fails. With the agents
    mariadb, mysql, redis and valkey, it first waits until a replica is nearly level, and is refused if none
    follows and gains.

    With --rolling, services that `with` or `after` connect move together, and --timeout applies to each
    batch. Services with failback, apart or prefer_apart, and those that cannot be moved, leave last and all
    at once. If a move fails or you interrupt the moves, the node is not on standby; repeat the command.
    """
    if terminate and no_wait:
        raise click.UsageError("--terminate cannot be used with --no-wait.", click.get_current_context())
    if drain and rolling:
        raise click.UsageError("Use either --drain or --rolling.", click.get_current_context())
    with connect() as amf, naming_unmounts(amf, no_wait), naming_kills(amf, no_wait):
        rows = amf.entities()
        _warn_of_catching_up(amf)
        if can_run_nothing(rows, named := find_node(node)):
            return _needs_no_standby(Request(amf, named.name, no_wait, timeout), named.name, active={})
        host = find_host(rows, node)
        moving = [row for row in _assignments(rows, host) if row.role == HaState.ACTIVE]
        if rolling:
            with rolling_command(host.label, no_wait):
                if host.admin == Admin.UNLOCKED:
                    move_in_batches(amf, host, timeout)
        request = Request(amf, host.label, no_wait, timeout)
        if host.admin == Admin.LOCKED_INSTANTIATION:
            request.confirm_locked(host)
        else:
            drains = drain and host.admin == Admin.UNLOCKED
            request.send(Operation.SHUTDOWN if drains else Operation.LOCK, host.name)
        if no_wait:
            return request.finish(f"{host.label} is on standby.")
        request.wait_until_stopped([host])
        request.wait_until_active(moving)
        rows = amf.entities()
        if left := _assignments(rows, host):
            text = f"{host.label} is on standby, but {left[0].label} has not left it."
            raise CommandError(f"{text}\n{amf.why(left[0].name)}", details={"changed": request.changed})
        if terminate:
            request.send(Operation.LOCK_INSTANTIATION, host.name)
        nodes = active_nodes(rows, moving)
        for label in (label for label, where in nodes.items() if not where):
            output.warn(f"{label} is not running any more; see `aisctl service why {label}`")
        moved = [f"{label} runs on {', '.join(where)}." for label, where in nodes.items() if where]
        return request.finish("\n".join([f"{host.label} is on standby.", *moved]), active=nodes)


def _needs_no_standby(request: Request, name: str, **details: object) -> int:
    require_quorum()
    return request.finish(f"No service in amf.conf can run on {name}, so nothing was changed.", **details)


def _warn_of_catching_up(amf: Handle) -> None:
    """Warn an operator who may be about to stop a node. The command itself takes no copy of the data away."""
    with suppress(HealthUnavailable):
        for notice in read_health(amf, services=False).notices:
            if notice.kind is NoticeKind.CATCHING_UP:
                output.warn(f"{notice.reason} {notice.advice.caution} Wait until `aisctl status` is healthy.")


def _assignments(rows: Sequence[Row], host: Row) -> list[Row]:
    return [row for row in rows if row.entity is Entity.ASSIGNMENT and row.nodeid == host.nodeid]


@click.command()
@node_argument
@idle_option
@waiting_options
def unstandby(node: str, idle: bool, no_wait: bool, timeout: float) -> int:
    """Let a node run services again. Running services move back only if they have failback."""
    with connect() as amf, naming_kills(amf, no_wait):
        rows = amf.entities()
        if can_run_nothing(rows, named := find_node(node)):
            return _needs_no_standby(Request(amf, named.name, no_wait, timeout), named.name)
        host = find_host(rows, node)
        request = Request(amf, host.label, no_wait, timeout)
        request.unlock(host, idle=idle)
        if idle:
            return request.finish(f"{host.label} stays on standby, but its idle processes may run.")
        return request.finish(f"{host.label} may run services.")


@click.command()
@node_argument
@waiting_options
def clear(node: str, no_wait: bool, timeout: float) -> int:
    """Clear the failures of a node and of all services on it. Fix the cause first."""
    with connect() as amf:
        host = find_host(amf.entities(), node)
        request = Request(amf, host.label, no_wait, timeout)
        request.send(Operation.REPAIRED, host.name)
        return request.finish(f"The failures on {host.label} are cleared." if request.changed else NO_FAILURE)


@click.command()
@click.argument("nodes", metavar="NODE...", nargs=-1, required=True, shell_complete=complete_node)
@output.json_option
def what_if(nodes: Sequence[str]) -> None:
    """Show where services would go if these nodes failed together, and how soon. Nothing is changed."""
    nodeids = list(dict.fromkeys(find_node(name).nodeid for name in nodes))
    with connect() as amf:
        rows = amf.what_if(nodeids)
        _warn_of_catching_up(amf)
    moves = [
        {
            "service": row.label,
            "from": row.of,
            "to": row.note if row.nodeid else None,
            "seconds": row.after / 1000 if row.nodeid else None,
            "waits_for": Release(row.presence).name.lower(),
            **({"needs_election": True} if row.role == HaState.STANDBY else {}),
            "note": "" if row.nodeid else row.note,
        }
        for row in rows
    ]
    output.result({"moves": moves}, _table_of_moves(rows) or "No service would have to move.")


def _table_of_moves(rows: Sequence[Row]) -> str:
    """Return the table of `what-if`. A reason stands below its row, so that the columns stay narrow."""
    table = []
    reasons = []
    for row in rows:
        # Without a target, the note begins with "nobody" or "unknown".
        target, _, reason = (row.note, "", "") if row.nodeid else row.note.partition(" ")
        table.append((row.label, row.of, target.removesuffix(":"), takeover_delay(row)))
        reasons.append(f"\n  {output.cell(reason)}" if reason else "")
    head, *lines = output.table(("SERVICE", "FROM", "TO", "AFTER AT MOST"), table).split("\n")
    return "\n".join([head, *(line + reason for line, reason in zip(lines, reasons, strict=True))])


@click.command()
@node_argument
@click.option(
    "--timeout", type=Seconds(), default=FENCE_TIMEOUT, metavar="S",
    help=f"Seconds to wait for the result (default: {FENCE_TIMEOUT:g}).",
)  # fmt: skip
@output.yes_option
@output.json_option
def fence(node: str, timeout: float) -> None:
    """Switch another node off with its fence devices. This needs root and quorum, and can lose data.

    To configure a device, put its fence agent in corosync.conf as shown here. Give each node of `nodelist`
    its own options, such as `fence: ip=192.0.2.101`. Then run `aisctl config apply` and `aisctl node
    fence-test`.

    \b
        amf {
            fence: fence_ipmilan username=admin password_script=/etc/corosync/ipmi
        }
    """
    from aisexec_tools.common.amf import fence_commands

    name = find_node(node).name
    output.confirm(f"{name} will be switched off without a shutdown, and loses unsaved data. Fence it?")
    with connect() as amf:
        try:
            problem = fence_commands.fence(amf, name, timeout)
        except AccessError:
            raise
        except RefusedError as error:
            problem = f"{name}: {error.what}"
    if problem:
        raise CommandError(problem)
    output.result({"name": name, "fenced": True}, f"{name} is fenced.")


@click.command()
@optional_node
@output.json_option
def fence_test(node: str | None) -> None:
    """Ask the fence devices about one node or all, without switching anything. The daemon need not run.

    The exit status is 1 if a device fails or reports a member as off, or if the named node has no device.
    `ready` means that the agent has no status, but its action `monitor` has succeeded. `untested` marks a
    custom command, which cannot be tested.
    """
    from aisexec_tools.common.amf import fence_commands

    tests, problem = fence_commands.fence_test(node)
    document = {"tests": [test.as_json() for test in tests]}
    if not (problem and output.wants_json()):
        output.result(document, output.table(fence_commands.TEST_HEAD, fence_commands.device_table(tests)))
    if problem:
        raise CommandError(problem, details=document)


@click.command()
@node_argument
@output.yes_option
@waiting_options
def confirm_off(node: str, no_wait: bool, timeout: float) -> int:
    """Confirm that a lost node is powered off (manual fencing). This can lose data.

    Its services fail over and its locks are released at once. If it is in fact still running, its services
    run twice (split brain), so check its power first. A replica that may lack its writes is not promoted.
    """
    found = find_node(node)
    output.confirm(
        f"If {found.name} is still running, its services will run twice and can corrupt their data."
        " Have you checked that it is powered off?"
    )
    with connect() as amf:
        request = Request(amf, found.name, no_wait, timeout)
        others = also_awaited(amf, found.name)
        is_complete = (lambda rows: True) if others else _released(found.nodeid)
        request.send(Operation.GONE, str(found.nodeid), is_complete=is_complete)
        request.changed &= found.state is not NodeState.OFF  # the daemon accepts every confirmation
        rest = f" A takeover still waits for {abbreviate(others)}; see `aisctl status`." if others else ""
        return request.finish(f"{found.name} counts as powered off.{rest}")


def _released(nodeid: int) -> Condition:
    return lambda rows: not any(row.entity is Entity.ASSIGNMENT and row.nodeid == nodeid for row in rows)


@click.command()
@click.argument("switch", metavar="[on|off]", type=click.Choice(["on", "off"]), required=False)
@optional_node
@click.option("--service", metavar="SERVICE", shell_complete=complete_service, help="For this service only.")
@waiting_options
def maintenance(
    switch: str | None, node: str | None, service: str | None, no_wait: bool, timeout: float
) -> int:
    """Turn maintenance mode on or off, for the cluster, a node or a service. Without arguments, show it.

    In maintenance mode nothing is started, stopped or moved, so you can work on services by hand. It cannot
    be turned on if absent nodes could get quorum without knowing of it. When it is turned off, running
    services keep running.

    With --service, the cluster only stops checking and restarting that service. It still fails over from a
    lost node, which stops its units and agents first. Programs that you start by hand are not covered.
    """
    if service is not None and (node is not None or switch is None):
        raise click.UsageError("--service needs on or off, and no node.", click.get_current_context())
    with connect() as amf:
        rows = amf.entities()
        found = [row for row in rows if row.note == MAINTENANCE_NOTE]
        is_on = any(row.entity is Entity.CLUSTER for row in found)
        if switch is None:
            nodes = [row.label for row in found if row.entity is Entity.NODE]
            services = sorted({short_name(row.of) for row in found if row.entity is Entity.INSTANCE})
            where = ", ".join(
                ["the cluster"] * is_on + nodes + [f"the service {service_name}" for service_name in services]
            )
            text = f"Maintenance mode is on for {where}." if where else "Maintenance mode is off."
            output.result({"cluster": is_on, "nodes": nodes, "services": services}, text)
            return output.OK
        if service is not None:
            instance = find_service(rows, service)[0]
            name, label = instance.name, short_name(instance.of)
        else:
            name = label = "cluster" if node is None else find_host(rows, node).name
        request = Request(amf, label, no_wait, timeout)
        request.send(Operation.MAINTENANCE_ON if switch == "on" else Operation.MAINTENANCE_OFF, name)
        if switch == "off" and is_on and (node or service):
            text = f"{label} stays in maintenance with the whole cluster, until `aisctl maintenance off`"
            raise CommandError(text, details={"changed": request.changed})
        if service is not None and switch == "on":
            output.warn(NOT_COVERED)
        elif service is None:
            _warn_of_catching_up(amf)
        where = label if node or service else "the cluster"
        return request.finish(f"Maintenance mode is {switch} for {where}.")
