"""Show and control the cluster's highly available services.

examples:
  aisexec-amf
  aisexec-amf move web beta
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from enum import IntEnum
from typing import NoReturn

from aisexec.version import VERSION
from aisexec_tools.amf.admin_commands import (
    ADMIN_COMMANDS,
    AWAITED_IF_REPEATED,
    COMMAND_TIMEOUT,
    CONNECT_TIMEOUT,
    FENCE_TIMEOUT,
    also_awaited,
    is_done,
    named,
    places_of,
    wait_for,
)
from aisexec_tools.amf.catch_up import lifted_lock, order
from aisexec_tools.amf.deadline import Deadline
from aisexec_tools.amf.history import HISTORY_HEAD, history_table, read_history
from aisexec_tools.amf.kills import Kills
from aisexec_tools.amf.status import ago, as_json, as_text, exit_status, name_of_cluster, role_of
from aisexec_tools.common.health import ClusterHealth, takeover_delay
from aisexec_tools.common.running import advice
from aisexec_tools.common.tables import plain, print_table
from libais import amf_admin
from libais.amf_admin import Entity, Operation, RefusedError, Row
from libais.errors import AccessError, CsError, CsException, InvalidParamError, NotExistError, TryAgainError

OK, FAILED, USAGE, UNAVAILABLE, TEMPORARY, FORBIDDEN = 0, 1, 64, 69, 75, 77
"""Exit statuses. The last four come from sysexits.h."""

REFRESH = 1.0
"""Refresh interval of `status --watch`, in seconds."""

EPILOG = """\
ENTITY is a service, a node, `cluster`, a service on one node (web/alpha), or a distinguished name.

exit status:
  0   success; for status: all services are healthy
  1   refused, timed out or unknown entity; for status: degraded
  2   status only: a service has failed, or its state is unknown from this node
  64  usage error
  69  cannot connect to the daemon
  75  the cluster is busy; try again
  77  permission denied"""


class Parser(argparse.ArgumentParser):
    """An argument parser that exits with 64 on a usage error, because 2 means that a service is down."""

    def error(self, message: str) -> NoReturn:
        self.print_usage(sys.stderr)
        self.exit(USAGE, f"{self.prog}: {message}\n")


def build_parser() -> argparse.ArgumentParser:
    parser = Parser("aisexec-amf", description=__doc__, epilog=EPILOG)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="action", metavar="ACTION")

    def add(name: str, text: str, **arguments: str) -> argparse.ArgumentParser:
        command = commands.add_parser(name, help=text)
        for argument, nargs in arguments.items():
            command.add_argument(argument, metavar=argument.upper(), nargs=nargs or None)
        return command

    status = add("status", "show which services run on which nodes (default)", entity="?")
    status.add_argument("--json", action="store_true", help="print the status as JSON")
    status.add_argument("--watch", action="store_true", help="refresh every second")
    add("why", "explain why a service runs where it does, or why it is not running", entity="")
    add("what-if", "show where services would fail over if these nodes failed, and how soon", node="+")
    add("history", "list recent service events with their node and reason", entity="?")
    add("show", "show the detailed state of an entity", entity="")
    add("check", "validate an amf.conf and print each problem with its line", file="")
    add("import", "convert a Pacemaker or keepalived configuration to an amf.conf", file="")
    add("fence-test", "ask the fence devices about one node or all, without switching anything", node="?")
    add("fence", "fence a node with its fence devices", node="").add_argument(
        "--timeout", type=float, default=FENCE_TIMEOUT, metavar="S", help="seconds to wait (default: 600)"
    )
    for name, admin in ADMIN_COMMANDS.items():
        arguments = {"entity": ""} if admin.entity else {}
        loses_data = admin.operation is Operation.PROMOTE_WITH_DATA_LOSS
        node = {"node": "" if loses_data else "?"} if admin.node else {}
        command = add(name, admin.text, **arguments, **node)
        if loses_data:
            command.allow_abbrev = False
            text = "confirm that all writes which this replica lacks are given up"
            command.add_argument("--accept-data-loss", action="store_true", required=True, help=text)
        if admin.switch:
            command.add_argument("switch", choices=("on", "off"))
            command.add_argument("node", metavar="NODE", nargs="?", help="node name (default: all nodes)")
        command.add_argument(
            "--no-wait", action="store_true", help="return without waiting for the command to complete"
        )
        command.add_argument(
            "--timeout",
            type=float,
            default=COMMAND_TIMEOUT,
            metavar="S",
            help="seconds to wait for completion; the default is 60, not counting a slow stop",
        )
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run aisexec-amf and return its exit status."""
    words = list(sys.argv[1:] if arguments is None else arguments)
    if not words or (words[0].startswith("-") and words[0] not in ("-h", "--help")):
        words.insert(0, "status")
    parsed = build_parser().parse_args(words)
    try:
        if parsed.action == "check":
            return check(parsed.file)
        if parsed.action == "import":
            from aisexec_tools.importing.command import main as import_file

            return import_file(parsed.file)
        if parsed.action == "fence-test":
            from aisexec_tools.amf.fence_commands import TEST_HEAD, device_table, fence_test

            tests, problem = fence_test(parsed.node)
            print_table(TEST_HEAD, device_table(tests))
            return fail(problem) if problem else OK
        with amf_admin.Handle(retry_for=CONNECT_TIMEOUT) as amf:
            return HANDLERS.get(parsed.action, run_admin_command)(amf, parsed)
    except AccessError as error:
        return fail(str(error), FORBIDDEN)
    except NotExistError as error:
        named = error.what if " " in error.what else f"{parsed.entity!r} does not exist"
        return fail(f"{named}; run `aisexec-amf` to list services and nodes")
    except (RefusedError, InvalidParamError) as error:
        return fail(error.what)
    except TryAgainError:
        return fail(
            "another operation is in progress, or the nodes are still synchronising; try again", TEMPORARY
        )
    except CsException as error:
        return fail(str(error), UNAVAILABLE)
    except KeyboardInterrupt:
        return OK
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return FAILED


def fail(text: str, status: int = FAILED) -> int:
    """Print an error message and return the exit status."""
    print(plain(f"aisexec-amf: {text}{advice(VERSION)}"), file=sys.stderr)
    return status


# Queries.


def status(amf: amf_admin.Handle, parsed: argparse.Namespace) -> int:
    """Print the status table and return the health of the services as the exit status."""
    cluster = name_of_cluster()
    while True:
        rows = amf.entities()
        shown = of_entity(rows, parsed.entity) if parsed.entity else rows
        model = _read_model(amf, shown)
        text = as_json(cluster, shown, model) if parsed.json else as_text(cluster, shown, time.time(), model)
        if not parsed.watch:
            print(text)
            return exit_status(model)
        # Clear the screen first.
        print(f"\x1b[H\x1b[J{text}" if sys.stdout.isatty() else text, flush=True)
        time.sleep(REFRESH)


def _read_model(amf: amf_admin.Handle, shown: Sequence[Row]) -> ClusterHealth:
    """Return the cluster's health with only the services in `shown`."""
    model = amf.health()
    names = {row.label for row in shown if row.entity is Entity.INSTANCE}
    return replace(model, services=tuple(service for service in model.services if service.name in names))


def of_entity(rows: Sequence[Row], entity: str) -> list[Row]:
    """Return an entity's rows, plus the cluster and node rows. Raise NotExistError if it is unknown."""
    own = named(rows, entity)
    if not own:
        raise NotExistError(f"{entity!r} does not exist")
    if own[0].entity is Entity.CLUSTER:
        return list(rows)
    places = places_of(rows, own)
    services = {row.name for row in places if row.entity is Entity.ASSIGNMENT}
    groups = {row.of for row in places if row.entity is Entity.UNIT and own[0].entity is not Entity.NODE}
    units = {row.name for row in places if row.entity is Entity.UNIT}

    def concerns(row: Row) -> bool:
        match row.entity:
            case Entity.CLUSTER | Entity.NODE:
                return True
            case Entity.INSTANCE:
                return row.name in services or row.of in groups
        return row in places or (row.entity is Entity.COMPONENT and row.of in units)

    return [row for row in rows if concerns(row)]


def why(amf: amf_admin.Handle, parsed: argparse.Namespace) -> int:
    """Print the daemon's explanation of an entity's placement."""
    print(plain(amf.why(parsed.entity)))
    return OK


def what_if(amf: amf_admin.Handle, parsed: argparse.Namespace) -> int:
    """Print a row for each service that would move if the given nodes failed."""
    known = {row.label: row.nodeid for row in amf.entities() if row.entity is Entity.NODE}
    if (model := _read_model(amf, ())) is not None:
        known |= {node.name: node.nodeid for node in model.nodes}
    known |= {str(nodeid): nodeid for nodeid in known.values()}
    unknown = [node for node in parsed.node if node not in known]
    if unknown:
        return fail(f"unknown node {unknown[0]}; known nodes: {', '.join(dict.fromkeys(known))}")
    rows = amf.what_if([known[node] for node in parsed.node])
    table = [(row.label, row.of, row.note, takeover_delay(row)) for row in rows]
    print_table(("SERVICE", "FROM", "TO", "AFTER AT MOST"), table)
    if not rows:
        print("No service would have to move.")
    return OK


def history(amf: amf_admin.Handle, parsed: argparse.Namespace) -> int:
    """Print recent service events, oldest first."""
    print_table(HISTORY_HEAD, history_table(read_history(amf, [parsed.entity or ""])))
    return OK


def show(amf: amf_admin.Handle, parsed: argparse.Namespace) -> int:
    """Print the distinguished names and states of an entity and its children."""
    rows, now = of_entity(amf.entities(components=True), parsed.entity), time.time()
    for row in rows:
        if row.entity in (Entity.CLUSTER, Entity.NODE) and parsed.entity not in (row.name, row.label):
            continue
        print(plain(f"{row.entity.name.lower()} {row.name}" + (f" of {row.of}" if row.of else "")))
        for name, value in states(row, now):
            print(f"    {name:<9}{plain(value)}")
    return OK


def states(row: Row, now: float) -> Iterator[tuple[str, str]]:
    """Yield (label, value) for each state that applies to the row."""
    if row.admin:
        yield "admin", words(amf_admin.Admin(row.admin))
    if row.operational:
        yield "state", words(amf_admin.Operational(row.operational))
    if row.entity in (Entity.UNIT, Entity.COMPONENT):
        yield "presence", words(amf_admin.Presence(row.presence))
    if row.entity is Entity.ASSIGNMENT:
        yield "role", role_of(row)
    if row.since:
        yield "since", ago(now - row.since / 1e9)
    if row.note:
        yield "note", row.note


def words(state: IntEnum) -> str:
    """Format a state for display: LOCKED_INSTANTIATION becomes "locked instantiation"."""
    return state.name.lower().replace("_", " ")


def check(file: str) -> int:
    """Validate an amf.conf at any path against the nodes of corosync.conf, as `aisexec -t` does."""
    from aisexec.config.effective import effective
    from aisexec.config.load import load
    from aisexec.config.machine import this_machine

    path = os.path.abspath(file)
    loaded = load(environ={**os.environ, "COROSYNC_AMF_CONFIG_FILE": path})
    if not loaded.readable:
        return fail(f"cannot load the node list from {loaded.path}: {loaded.errors[0]}")
    effective(loaded, this_machine(()))
    found = [problem for problem in loaded.problems.found if problem.where.file == path]
    for problem in found:
        print(plain(str(problem)))
    return OK if all(problem.warning for problem in found) else FAILED


# Administrative commands.


def run_admin_command(amf: amf_admin.Handle, parsed: argparse.Namespace) -> int:
    """Send an administrative command and, without --no-wait, wait until it has completed."""
    admin = ADMIN_COMMANDS[parsed.action]
    entity = parsed.entity if admin.entity else parsed.node or "cluster"
    node = parsed.node or "" if admin.node else ""
    operation = admin.operation
    if admin.switch and parsed.switch == "off":
        operation = Operation.MAINTENANCE_OFF
    before = amf.entities()
    kills = None if parsed.no_wait else Kills(amf)
    if not order(amf, operation, entity, node, parsed.timeout) and (
        operation not in AWAITED_IF_REPEATED or is_done(operation, before, amf.entities(), entity, node)
    ):
        print(f"{entity}: already in the requested state, nothing to do")
        return OK
    if kills is None or (operation is Operation.GONE and also_awaited(amf, entity)):
        return OK
    until = Deadline(amf, parsed.timeout)

    def is_over(rows: Sequence[Row]) -> bool:
        if cause := lifted_lock(amf, operation, before, rows, entity):
            raise RefusedError(cause, code=CsError.BAD_OPERATION)
        return is_done(operation, before, rows, entity, node)

    is_complete = wait_for(amf, is_over, until)
    for warning in kills.warnings():
        print(f"Warning: {plain(warning)}", file=sys.stderr)
    if is_complete:
        return OK
    text = f"command accepted, but not complete after {parsed.timeout:g} s (--timeout)"
    return fail(f"{text}; see `aisexec-amf why {entity}`")


def fence(amf: amf_admin.Handle, parsed: argparse.Namespace) -> int:
    """Fence a node, and wait until that has succeeded or failed."""
    from aisexec_tools.amf import fence_commands

    return fail(problem) if (problem := fence_commands.fence(amf, parsed.node, parsed.timeout)) else OK


HANDLERS: dict[str, Callable[[amf_admin.Handle, argparse.Namespace], int]] = {
    "status": status,
    "why": why,
    "what-if": what_if,
    "history": history,
    "show": show,
    "fence": fence,
}


if __name__ == "__main__":
    sys.exit(main())
