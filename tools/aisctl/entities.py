"""Finds the services and nodes that an operator names, and sends administrative commands about them.

The daemon takes any name for any command, and prefers a node to a service of the same name. aisctl resolves
the name first, so that `service stop alpha` cannot put the node alpha on standby.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import suppress
from difflib import get_close_matches
from shlex import quote
from typing import Final

import click

from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.moves import MoveWatch
from aisexec_tools.aisctl.output import CommandError, F
from aisexec_tools.aisctl.ranges import Seconds
from aisexec_tools.common.amf.admin_commands import (
    AWAITED_IF_REPEATED,
    COMMAND_TIMEOUT,
    CONNECT_TIMEOUT,
    is_done,
    places_of,
    wait_for,
)
from aisexec_tools.common.amf.catch_up import lifted_lock, order
from aisexec_tools.common.amf.deadline import Deadline, DefaultTimeout
from aisexec_tools.common.health import NodeHealth, read_health
from libais import amf_admin
from libais.amf_admin import Admin, Entity, HaState, Operation, RefusedError, Row
from libais.errors import AccessError, CsError, CsException, NotExistError, TryAgainError

COMPLETION_TIMEOUT: Final = 1.0
"""Seconds that a press of the tab key waits for the daemon."""

NO_FAILURE: Final = "There is no failure to clear."

Condition = Callable[[Sequence[Row]], bool]


def connect() -> amf_admin.Handle:
    """Connect to the daemon, and wait for one that is starting."""
    return amf_admin.Handle(retry_for=CONNECT_TIMEOUT)


def require_quorum() -> None:
    """Fail without quorum. A command that finds nothing to do may then be looking at a stale state."""
    if not read_health(services=False).quorate:
        raise CommandError("this node has no quorum; run the command on a node that has")


def short_name(dn: str) -> str:
    """Return the name in amf.conf for a distinguished name: `web` for `safSg=web,safApp=web`."""
    return dn.partition(",")[0].rpartition("=")[2]


def no_such(kind: str, name: str, known: Iterable[str]) -> CommandError:
    """Return the error for an unknown name, with the most similar known one."""
    similar = "".join(f"did you mean {match}? " for match in get_close_matches(name, list(known), 1))
    return CommandError(f"there is no {kind} {name!r}; {similar}`aisctl {kind} list` shows all of them")


def find_service(rows: Sequence[Row], name: str) -> list[Row]:
    """Return the instances of a service. It has several if each of its copies has its own address."""
    services = [row for row in rows if row.entity is Entity.INSTANCE]
    found = [row for row in services if name in (row.label, row.name)]
    if len(found) > 1:
        raise CommandError(f"{name!r} is ambiguous; write one of: {' '.join(row.name for row in found)}")
    found = found or [row for row in services if name in (short_name(row.of), row.of)]
    if not found:
        raise no_such("service", name, (row.label for row in services))
    return found


def find_targets(rows: Sequence[Row], name: str) -> list[Row]:
    """Return the instances for SERVICE, or the unit for SERVICE/NODE or for its distinguished name."""
    if named := [row for row in rows if row.entity is Entity.UNIT and row.name == name]:
        return named
    service, _, node = name.rpartition("/")
    if not service or any(row.entity is Entity.INSTANCE and row.label == name for row in rows):
        return find_service(rows, name)
    groups = {row.of for row in find_service(rows, service)}
    units = [row for row in rows if row.entity is Entity.UNIT and row.of in groups]
    nodeids = {row.nodeid for row in rows if row.entity is Entity.NODE and row.label == node}
    found = [row for row in units if row.label == node] or [row for row in units if row.nodeid in nodeids]
    if not found:
        raise CommandError(
            f"{service} cannot run on {node!r}, only on {', '.join(row.label for row in units)}"
        )
    return found


def find_subjects(rows: Sequence[Row], name: str) -> list[Row]:
    """Like `find_targets`, for a command that only reads. Another name may be a node, or `cluster`."""
    try:
        return find_targets(rows, name)
    except CommandError:
        others = (row for row in rows if row.entity in (Entity.CLUSTER, Entity.NODE))
        if found := [row for row in others if name in (row.name, row.label)]:
            return found[:1]
        raise


def find_node(name: str) -> NodeHealth:
    """Return the node with this name or id. It need not be one on which services can run."""
    nodes = read_health(services=False).nodes
    found = [node for node in nodes if node.name == name] or [
        node for node in nodes if str(node.nodeid) == name
    ]
    if not found:
        raise no_such("node", name, (node.name for node in nodes))
    return found[0]


def find_host(rows: Sequence[Row], name: str) -> Row:
    """Return the row of a node on which services can run."""
    node = find_node(name)
    found = next((row for row in rows if row.entity is Entity.NODE and row.nodeid == node.nodeid), None)
    if found is None:
        raise CommandError(f"no service in amf.conf can run on {node.name}")
    return found


def can_run_nothing(rows: Sequence[Row], node: NodeHealth) -> bool:
    """Return True if the local daemon knows that no service can run on a node."""
    if any(row.entity is Entity.NODE and row.nodeid == node.nodeid for row in rows):
        return False
    health = read_health(services=False)
    if node.name == health.here:
        return True
    # A daemon without the cluster's amf.conf knows this only of itself. A unit with node id 0 runs anywhere.
    may_differ = any(one.has_fault for one in health.nodes if one.name == health.here)
    hosts = {row.nodeid for row in rows if row.entity is Entity.UNIT}
    return bool(hosts) and 0 not in hosts and not may_differ


def active_nodes(rows: Sequence[Row], services: Sequence[Row]) -> dict[str, list[str]]:
    """Return the nodes that have confirmed that they run each service, by the service's label."""
    labels = {row.nodeid: row.label for row in rows if row.entity is Entity.NODE}
    nodes: dict[str, list[str]] = {}
    for row in rows:
        if row.entity is Entity.ASSIGNMENT and row.role == HaState.ACTIVE and row.confirmed:
            nodes.setdefault(row.name, []).append(labels.get(row.nodeid, str(row.nodeid)))
    return {service.label: nodes.get(service.name, []) for service in services}


def is_settled(rows: Sequence[Row]) -> bool:
    """Return True if no start or stop is in progress anywhere."""
    return all(row.confirmed for row in rows if row.entity is Entity.ASSIGNMENT)


drain_option = click.option(
    "--drain", is_flag=True, help="Let an AMF-aware application finish its current work first."
)
idle_option = click.option(
    "--idle", is_flag=True, help="Only undo --terminate: AMF-aware processes start, but get no work."
)


def waiting_options(command: F) -> F:
    """Add --no-wait, --timeout and --json to an administrative command."""
    timeout = click.option(
        "--timeout", type=Seconds(), metavar="S",
        callback=lambda context, option, seconds: COMMAND_TIMEOUT if seconds is None else seconds,
        help=f"Seconds to wait for completion. The default is {COMMAND_TIMEOUT:g}, not counting a slow stop.",
    )  # fmt: skip
    no_wait = click.option("--no-wait", is_flag=True, help="Return as soon as the command is accepted.")
    return no_wait(timeout(output.json_option(command)))


class Request:
    """The administrative operations of one command line, which share its timeout."""

    def __init__(self, amf: amf_admin.Handle, subject: str, no_wait: bool, timeout: float) -> None:
        self._amf = amf
        self._subject = subject
        self._timeout = timeout
        self._until = Deadline(amf, timeout)
        self._is_move = False
        self.waits = not no_wait
        self.changed = False
        """True once the daemon has accepted an operation that changes something."""

    def send(
        self, operation: Operation, entity: str, node: str = "", is_complete: Condition | None = None
    ) -> None:
        """Send an operation and, without --no-wait, wait until it has completed."""
        before = self._amf.entities()
        try:
            is_change = order(self._amf, operation, entity, node, self._timeout)
        except AccessError:
            raise
        except (RefusedError, NotExistError) as error:
            status = output.TEMPORARY if error.code == CsError.TRY_AGAIN else output.FAILED
            raise CommandError(f"{self._subject}: {error.what}", status) from None
        except KeyboardInterrupt:
            raise CommandError(
                f"{self._subject}: interrupted. If the cluster has received the command, it continues with"
                " it; see `aisctl status`",
                output.INTERRUPTED,
            ) from None
        self.changed |= is_change
        if operation in AWAITED_IF_REPEATED and isinstance(self._timeout, DefaultTimeout):
            self._until = Deadline(self._amf, self._timeout)  # the wait for a replica does not count

        def is_over(rows: Sequence[Row]) -> bool:
            if cause := lifted_lock(self._amf, operation, before, rows, entity):
                raise CommandError(f"{self._subject}: {cause}", details={"changed": True})
            return is_done(operation, before, rows, entity, node)

        self._is_move = operation is Operation.SI_SWAP
        if self._is_move:
            watch = MoveWatch(self._amf, before, entity, node)
            self.wait(lambda rows: watch.has_arrived(rows) and is_over(rows))
        elif is_change or operation in AWAITED_IF_REPEATED:
            self.wait(is_complete or is_over)

    def unlock(self, row: Row, *, idle: bool) -> None:
        """Let an entity's processes run. Unless it is to stay `idle`, let it have assignments, too."""
        if row.admin == Admin.LOCKED_INSTANTIATION:
            self.send(Operation.UNLOCK_INSTANTIATION, row.name)
        elif idle and row.admin == Admin.LOCKED:
            self.confirm_locked(row)
        elif idle:
            raise CommandError(f"{self._subject} is not stopped, so --idle has nothing to undo")
        if not idle:
            self.send(Operation.UNLOCK, row.name)

    def confirm_locked(self, row: Row) -> None:
        """Repeat an entity's lock. A daemon without quorum refuses that, because its status may be stale."""
        operation = Operation.LOCK if row.admin == Admin.LOCKED else Operation.LOCK_INSTANTIATION
        self.send(operation, row.name, is_complete=lambda rows: True)

    def wait(self, is_reached: Condition) -> None:
        """Wait until the status satisfies a condition, unless --no-wait was given."""
        if self.waits and not self._poll(is_reached):
            raise CommandError(
                f"{self._subject}: the command was accepted, but is not complete after {self._timeout:g} s"
                " (--timeout). The cluster continues with it; see `aisctl status`",
                details={"changed": self.changed},
            )

    def wait_until_active(self, services: Sequence[Row]) -> None:
        """Wait until the services run, or the cluster has nothing more to do for those that do not.

        No action runs while replicas compare their data, so only the health shows that a promotion is coming.
        """

        def is_over(rows: Sequence[Row]) -> bool:
            down = {label for label, nodes in active_nodes(rows, services).items() if not nodes}
            return not down or (is_settled(rows) and not self._is_in_transition(down))

        if self.waits and not self._poll(is_over):
            self.wait(is_settled)  # The caller explains a service for which nothing happens.

    def wait_until_stopped(self, entities: Sequence[Row]) -> None:
        """Wait until the entities have no assignment, or the cluster is idle. Their dependents stop first."""

        def is_over(rows: Sequence[Row]) -> bool:
            return is_settled(rows) or all(row.entity is Entity.UNIT for row in places_of(rows, entities))

        if self.waits:
            self._poll(is_over)  # The caller explains what is left.

    def _poll(self, is_reached: Condition) -> bool:
        """Wait for a condition, and return False at the timeout. Ctrl-C ends only the wait, and says so."""
        try:
            return wait_for(self._amf, is_reached, self._until)
        except KeyboardInterrupt:
            # Other commands can consist of several operations, of which some have not been sent yet.
            work = "the move" if self._is_move else "what it has accepted so far"
            raise CommandError(
                f"{self._subject}: interrupted. The cluster continues with {work}; see `aisctl status`",
                output.INTERRUPTED,
                {"changed": self.changed},
            ) from None

    def _is_in_transition(self, labels: Container[str]) -> bool:
        try:
            return any(
                service.in_transition for service in self._amf.health().services if service.name in labels
            )
        except TryAgainError:
            return True

    def finish(self, text: str, **details: object) -> int:
        """Print the result. `text` describes the state that the command has led to."""
        if self.changed and not self.waits:
            text = f"{self._subject}: the command was accepted."
        output.result({"name": self._subject, "changed": self.changed, "waited": self.waits, **details}, text)
        return output.OK


def complete_service(_context: click.Context, _parameter: click.Parameter, begun: str) -> list[str]:
    """Return the names of services for shell completion."""
    return _complete(Entity.INSTANCE, begun)


def complete_node(_context: click.Context, _parameter: click.Parameter, begun: str) -> list[str]:
    """Return the names of nodes for shell completion."""
    return _complete(Entity.NODE, begun)


def _complete(entity: Entity, begun: str) -> list[str]:
    with suppress(CsException), amf_admin.Handle(connect_timeout=COMPLETION_TIMEOUT) as amf:
        names = (row.label for row in amf.entities() if row.entity is entity)
        # The shells' scripts insert a name unquoted.
        return [name for name in names if name.startswith(begun) and quote(name) == name]
    return []
