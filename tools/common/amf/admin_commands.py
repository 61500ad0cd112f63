"""The timeouts of administrative commands, and how to detect that one has completed."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from aisexec_tools.common.amf.deadline import Deadline, DefaultTimeout
from libais.amf_admin import Admin, Entity, Handle, HaState, Operation, Operational, Presence, Row
from libais.errors import TryAgainError

CONNECT_TIMEOUT = 5.0
"""Seconds to retry while the daemon is starting or answers TRY_AGAIN."""

COMMAND_TIMEOUT = DefaultTimeout(60.0)
"""Default for --timeout: seconds to wait for an administrative command to complete."""

FENCE_TIMEOUT = 600.0
"""Default for --timeout of `fence`, which may have to try several slow devices."""

POLLED_ROWS_PER_SECOND = 10_000
"""A long status is polled less often, because listing it delays the work that the command waits for."""
POLL_INTERVAL = 0.1
"""Seconds between checks whether an administrative command has completed."""

STATES = {
    Operation.UNLOCK: Admin.UNLOCKED,
    Operation.LOCK: Admin.LOCKED,
    Operation.SHUTDOWN: Admin.LOCKED,
    Operation.LOCK_INSTANTIATION: Admin.LOCKED_INSTANTIATION,
    Operation.UNLOCK_INSTANTIATION: Admin.LOCKED,
}
"""The administrative state that each operation results in."""

AWAITED_IF_REPEATED = (Operation.SI_SWAP, Operation.LOCK, Operation.SHUTDOWN)
"""The operations for which "nothing to do" can mean that an earlier command is still being carried out."""

IN_TRANSITION = (Presence.INSTANTIATING, Presence.TERMINATING, Presence.RESTARTING)


def wait_for(amf: Handle, is_reached: Callable[[Sequence[Row]], bool], until: Deadline) -> bool:
    """Poll the status until it satisfies `is_reached`. Return False at the deadline."""
    while not is_reached(rows := amf.entities()):
        if until.has_passed():
            return False
        time.sleep(max(POLL_INTERVAL, len(rows) / POLLED_ROWS_PER_SECOND))
    return True


def also_awaited(amf: Handle, gone: str) -> list[str]:
    """Name the lost nodes other than `gone` that a takeover needs proof about.

    The services of a node that is confirmed off stay assigned to it until those nodes are released, too.
    """
    try:
        nodes = amf.health(services=False).nodes
    except TryAgainError:  # the membership is changing
        return []
    others = (node for node in nodes if gone not in (node.name, str(node.nodeid)))
    return [node.name for node in others if not node.is_member and node.may_lose_data]


def is_done(operation: Operation, before: Sequence[Row], now: Sequence[Row], entity: str, node: str) -> bool:
    """Return True if the rows in `now` show the operation's result and no transition is in progress."""
    own = named(now, entity)
    if operation in STATES and any(row.admin != STATES[operation] for row in own if row.admin):
        return False
    if operation in (Operation.MAINTENANCE_ON, Operation.MAINTENANCE_OFF):
        wanted = operation is Operation.MAINTENANCE_ON
        return all((row.note == "maintenance") is wanted for row in own)
    places = places_of(now, own)
    if operation is Operation.GONE:
        # A node that has no row, such as a voter or a removed node, can still be named by its id.
        gone = {str(row.nodeid) for row in own} or {entity}
        return not any(row.entity is Entity.ASSIGNMENT and str(row.nodeid) in gone for row in now)
    if operation is Operation.PROMOTE_WITH_DATA_LOSS:
        return _active(places) == {row.nodeid for row in named(now, node)}
    if operation is Operation.SI_SWAP:
        nodes = _active(places)
        wanted_node = {row.nodeid for row in named(now, node)} if node else set()
        if not nodes or (nodes != wanted_node if node else nodes == _active(places_of(before, own))):
            return False
    is_lock = operation in (Operation.LOCK, Operation.SHUTDOWN)
    if is_lock and own and own[0].entity in (Entity.NODE, Entity.UNIT) and _may_go_back(now, places):
        return False
    if operation is Operation.RESTART and not _has_restarted(places_of(before, own), places):
        return False
    if operation is Operation.REPAIRED:
        return all(row.operational != Operational.DISABLED for row in [*own, *places])
    return all(
        row.confirmed if row.entity is Entity.ASSIGNMENT else row.presence not in IN_TRANSITION
        for row in places
    )


def named(rows: Sequence[Row], entity: str) -> list[Row]:
    """Return the rows that a name refers to. As in the daemon, a node takes precedence over a service."""
    group, _, unit = entity.partition("/")
    services = {row.of for row in rows if row.entity is Entity.INSTANCE and row.label == group}
    found = [row for row in rows if entity in (row.name, row.label) and row.entity is not Entity.ASSIGNMENT]
    found = found or [
        row for row in rows if row.entity is Entity.UNIT and row.label == unit and row.of in services
    ]
    kinds = [Entity.CLUSTER, Entity.NODE, Entity.INSTANCE, Entity.GROUP, Entity.UNIT]
    first = min((kinds.index(row.entity) for row in found), default=0)
    return [row for row in found if kinds.index(row.entity) == first]


def places_of(rows: Sequence[Row], own: Sequence[Row]) -> list[Row]:
    """Return the assignment and unit rows that belong to the entities in `own`."""
    places = [row for row in rows if row.entity in (Entity.ASSIGNMENT, Entity.UNIT)]
    if not own or own[0].entity is Entity.CLUSTER:
        return places
    if own[0].entity is Entity.NODE:
        return [row for row in places if row.nodeid == own[0].nodeid]
    names, groups = {row.name for row in own}, {row.of for row in own if row.entity is Entity.INSTANCE}
    return [row for row in places if row.name in names or row.of in names | groups]


def _active(places: Sequence[Row]) -> set[int]:
    """Return the ids of the nodes with a confirmed active assignment."""
    return {row.nodeid for row in places if row.role == HaState.ACTIVE and row.confirmed}


def _may_go_back(rows: Sequence[Row], places: Sequence[Row]) -> bool:
    """Return True if a demoted primary keeps its assignment, because its successor is not ready yet."""
    served = {row.name for row in rows if row.role == HaState.ACTIVE and row.confirmed}
    return any(row.role == HaState.QUIESCED and row.name not in served for row in places)


def _has_restarted(before: Sequence[Row], now: Sequence[Row]) -> bool:
    """Return True if every unit that was running in `before` has changed state since."""
    since = {row.name: row.since for row in now}
    running = [row for row in before if row.entity is Entity.UNIT and row.presence == Presence.INSTANTIATED]
    return all(since.get(row.name, 0) > row.since for row in running)
