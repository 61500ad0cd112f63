"""The latest promotions of a service, and which of them each replica was notified of.

Each node publishes the `ReplicaView` of its replica as a persistent cluster attribute, so the view outlasts a
restart of any daemon.

A notification can be missed or can fail, so the nodes compare these views instead of relying on events. The
primary's node makes a replica current only once it was notified. A node without a view counts as notified,
which covers the agents without a `notify` action.
"""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, STOP_ANNOUNCED
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Presence
from aisexec_ipc.structure import NamedTuple

VIEW_PREFIX: Final = "aisexec-told-"

VIEW_CACHE_SIZE: Final = 1024
"""The number of parsed views that are cached, because views are read after each delivered message."""

NO_STAMP: Final = 0
"""The stamp of a promotion that its node has not published, such as one from before release 1.11.0."""


class Promotion(NamedTuple):
    """A successful promote action. The stamp tells the promotions of one node apart."""

    nodeid: int
    stamp: int


class ReplicaView(NamedTuple):
    """What a node knows about the replica of an agent that gets notifications."""

    promoted: int = NO_STAMP
    """The stamp of the replica's own promotion, from the end of that action to the end of the demotion."""
    notified: frozenset[Promotion] = frozenset()
    """The promotions that a successful start or notification has named, at most one for each node."""

    @property
    def text(self) -> str:
        """The value of the view's attribute."""
        return json.dumps([self.promoted, sorted(self.notified)])


def view_key(group: Group, nodeid: int) -> AttributeKey:
    """Return the key of the attribute that holds a node's view."""
    return AttributeKey(0, f"{VIEW_PREFIX}{nodeid}-{group.label}", persistent=True)


def stored_view(table: Table, unit: Unit) -> ReplicaView | None:
    """Return the view that a unit's node has published last, or None if it has published none."""
    return parse_view(table.attributes.value(view_key(table.cluster.groups[unit.group], unit.nodeid)))


@lru_cache(maxsize=VIEW_CACHE_SIZE)
def parse_view(value: str | None) -> ReplicaView | None:
    """Return the view in an attribute's value, or None if it has none."""
    try:
        promoted, notified = json.loads(value or "")
        promotions = frozenset(Promotion(int(nodeid), int(stamp)) for nodeid, stamp in notified)
        return ReplicaView(int(promoted), promotions)
    except (ValueError, TypeError, OverflowError):
        return None


def may_hide_promotion(table: Table, unit: Unit) -> bool:
    """Return True if a unit may be promoted although its node has not published that."""
    return stored_view(table, unit) is None


def promotions(table: Table, group: Group) -> set[Promotion]:
    """Return the latest promotion of each member that is still a primary, whatever its later steps do."""
    return {promotion for promotion in _unended_promotions(table, group) if promotion.nodeid in table.present}


def possible_primaries(table: Table, group: Group) -> set[int]:
    """Return the members that are a primary, and the lost nodes that were one and have not been released."""
    return {promotion.nodeid for promotion in _unended_promotions(table, group)}


def is_demoted(table: Table, unit: Unit) -> bool:
    """Return True if a unit's replica is known to be no primary.

    A unit keeps its confirmed role while it restarts in place, and while it stops after a failure.
    """
    view = stored_view(table, unit) if unit.replica is not None else None
    return view is not None and not view.promoted


def _unended_promotions(table: Table, group: Group) -> set[Promotion]:
    found = set()
    for number, assignment in table.assignments_of(group):
        unit = table.cluster.units[number]
        if not assignment.may_be_active:
            continue
        view = stored_view(table, unit)
        if view is not None and view.promoted:
            found.add(Promotion(unit.nodeid, view.promoted))
        elif assignment.role is ACTIVE and assignment.done and may_hide_promotion(table, unit):
            found.add(Promotion(unit.nodeid, NO_STAMP))
    return found


def _binding_view(table: Table, unit: Unit) -> ReplicaView | None:
    """Return a member's view if the cluster may base decisions on it."""
    if unit.replica is None or unit.nodeid not in table.present:
        return None
    return stored_view(table, unit)


def _runs_unpromoted(table: Table, unit: Unit) -> bool:
    """Return True if a unit's replica is no primary, and is neither starting nor stopping."""
    assignments = table.unit_assignments[unit.number].values()
    has_role = any(has.done and not has.may_be_active and has.role is not NONE for has in assignments)
    return has_role and table.units[unit.number].presence not in STOP_ANNOUNCED


def awaits_notification(table: Table, unit: Unit) -> bool:
    """Return True if a unit runs a standby replica that has yet to be notified of a primary."""
    view = _binding_view(table, unit)
    if view is None or not _runs_unpromoted(table, unit):
        return False
    return not promotions(table, table.cluster.groups[unit.group]) <= view.notified


def lacks_primary(table: Table, unit: Unit) -> bool:
    """Return True if a unit's replica depends on notifications, and has had none of a running primary.

    Unlike `awaits_notification`, this also holds before the promotion.
    """
    view = _binding_view(table, unit)
    return view is not None and view.notified.isdisjoint(promotions(table, table.cluster.groups[unit.group]))


def is_notified(table: Table, unit: Unit) -> bool:
    """Return True if a unit's replica runs, and was notified of a running primary.

    A former primary follows from then on, although it becomes a standby only when the new one's steps run.
    """
    if _binding_view(table, unit) is None or lacks_primary(table, unit):
        return False
    # A view outlasts a reboot and a stop by the guard, and the next start may be slow to clear it.
    if table.units[unit.number].presence is not Presence.INSTANTIATED:
        return False
    assignments = table.unit_assignments[unit.number].values()
    return any(has.role is not NONE and not has.may_be_active for has in assignments)


def is_joining(table: Table, unit: Unit) -> bool:
    """Return True if a replica was notified of the primary, but is not recorded as current yet."""
    if not is_notified(table, unit) or table.is_barred_by_agent(unit):
        return False
    return table.data_state(table.cluster.groups[unit.group], unit.nodeid) is DataState.STALE
