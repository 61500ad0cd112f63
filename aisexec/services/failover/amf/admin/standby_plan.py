"""Divides the moves of a node's standby into batches, for `aisctl node standby --rolling`."""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.admin.operations import validate_request
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.forecast import plan_without
from aisexec.services.failover.amf.table.preferences import is_pinned_by_move
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.services.failover.amf.table.state import Table, has_single_active
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Entity, Operation
from aisexec_ipc.status.rolling import Move, StandbyPlan

BATCH_SIZE: Final = 5
"""A batch takes no further set of connected services once it has this many services."""

CONNECTED_MAX: Final = 64
"""A larger set of connected services is left to the plain standby, which moves them together too."""


def standby_plan(table: Table, nodeid: int, first_group: int) -> StandbyPlan:
    """Plan one batch, beginning at a group number. Planning all of them could delay the token."""
    batch: list[tuple[Move, ...]] = []
    size = 0
    for numbers in _connected_sets(table, nodeid):
        if numbers[0] < first_group or len(numbers) > CONNECTED_MAX:
            continue
        if size >= BATCH_SIZE:
            return StandbyPlan(batch=tuple(batch), resume_at=numbers[0])
        size += len(numbers)
        if moves := _moves(table, nodeid, [table.cluster.groups[number] for number in numbers]):
            batch.append(moves)
    return StandbyPlan(batch=tuple(batch))


def _connected_sets(table: Table, nodeid: int) -> list[list[int]]:
    """Return the groups that must leave the node, in sets that `with` and `after` connect.

    A dependent on another node connects the groups that it needs, because each batch would restart it again.
    Two groups are not connected merely because both need a service that continues to run elsewhere.
    """
    leaving = (group for group in table.cluster.groups if table.occupies(group, nodeid))
    sets = {group.number: {group.number} for group in leaving if has_single_active(group)}
    for group in table.cluster.groups:
        connected = [number for number in with_dependencies(table.cluster, [group.number]) if number in sets]
        for first, second in pairwise(connected):
            if sets[first] is not sets[second]:
                sets[first] |= sets[second]
                sets.update(dict.fromkeys(sets[second], sets[first]))
    return sorted(map(sorted, {id(numbers): numbers for numbers in sets.values()}.values()))


def _moves(table: Table, nodeid: int, groups: list[Group]) -> tuple[Move, ...]:
    """Return the moves of connected groups, or none if one of them has to wait for the plain standby."""
    cluster = table.cluster
    numbers = {group.number for group in groups}
    groups = sorted(groups, key=lambda group: len(with_dependencies(cluster, [group.number])))
    then = plan_without(table, groups, {nodeid})
    moves = []
    # Dependents come first: the move of what they need stops them, and a stopping service cannot be moved.
    for group in reversed(groups):
        source = table.ties.units[group.number, nodeid].number
        number = next(number for number in group.instances if table.plan[number].get(source) is ACTIVE)
        target = next((cluster.units[unit] for unit, role in then[number].items() if role is ACTIVE), None)
        if target is None or table.occupies(group, target.nodeid) or table.missing_dependencies(group):
            return ()
        follows = not numbers.isdisjoint(group.beside)
        if not follows:
            command = AdminCommand(Operation.SI_SWAP, EntityRef(Entity.INSTANCE, number), target.nodeid)
            is_refused = validate_request(table, command).error not in (CsError.OK, CsError.TRY_AGAIN)
            if is_refused or is_pinned_by_move(table, group):
                return ()
        instance = cluster.instances[number]
        moves.append(Move(instance.name, instance.label, target.node, follows))
    return tuple(moves)
