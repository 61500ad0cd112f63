"""The work that the cluster is doing, or is about to begin, without an operator and without a timer.

The health of a service names only its worst problem, and so cannot show whether that will pass by itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.following import is_settling
from aisexec.services.failover.amf.health.view import View
from aisexec.services.failover.amf.table.fitness import is_unreported
from aisexec.services.failover.amf.table.promotions import awaits_notification
from aisexec.services.failover.amf.table.records import Phase
from aisexec_ipc.layouts.amf import Presence
from aisexec_ipc.status.advice import WAIT
from aisexec_ipc.status.health import Health, ServiceHealth, abbreviate

_CHANGING: Final = (Presence.INSTANTIATING, Presence.TERMINATING, Presence.RESTARTING)
_FAILED: Final = (Presence.INSTANTIATION_FAILED, Presence.TERMINATION_FAILED)


def pending_work(
    view: View, services: Iterable[tuple[Group, ServiceHealth]], loading: Set[int]
) -> Iterator[str]:
    """Yield phrases that follow "waiting for". The members in `loading` are getting the cluster's files."""
    if not view.is_synchronised:
        yield view.sync_wait or "the new membership"
        return
    if loading:
        yield f"{view.named(loading)} to load the configuration"
    if not (view.participates and view.quorate):
        return
    if joining := {nodeid for nodeid, advice in view.unadmitted.items() if advice == WAIT}:
        yield f"the cluster to add {view.named(joining)}"
    table = view.table
    if table.cluster.units and (unreported := table.unreported - view.stuck.keys()):
        yield f"{view.named(unreported)} to report what runs there"
    others = ((group, health) for group, health in services if not health.in_transition)
    if names := [health.name for group, health in others if _has_work(view, group, health)]:
        yield f"{abbreviate(names)} to settle on all nodes"


def _has_work(view: View, group: Group, health: ServiceHealth) -> bool:
    table = view.table
    if table.may_assign and table.phase is Phase.WORKING and group.number in table.dirty_groups:
        return True
    all_units = (table.cluster.units[number] for number in group.units)
    units = [unit for unit in all_units if table.hosts(unit) <= table.present]
    if any(table.units[unit.number].presence in _CHANGING for unit in units):
        return True
    # The health rules have already decided that such a service does not recover by itself.
    is_blocked = health.state in (Health.FAILED, Health.UNKNOWN)
    return not is_blocked and any(_is_awaited(view, unit) for unit in units)


def _is_awaited(view: View, unit: Unit) -> bool:
    """Return True if the scheduler waits for an answer that the unit's node is able to give."""
    table = view.table
    state = table.units[unit.number]
    has_fault = state.fault or state.presence in _FAILED or unit.number in table.troubles
    is_frozen = table.is_in_maintenance(unit.nodeid) or unit.group in table.maintained
    if has_fault or is_frozen or table.is_stuck(unit.nodeid):
        return False
    if not all(assignment.done for assignment in table.unit_assignments[unit.number].values()):
        return True
    if awaits_notification(table, unit) or is_settling(table, unit, view.bad_disks):
        return True
    return is_unreported(table, unit) and table.is_in_service(unit)
