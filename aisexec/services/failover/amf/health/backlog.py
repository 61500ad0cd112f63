"""The verdict on a service whose successor has not applied all that it can get."""

from __future__ import annotations

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.health.elections import forced_promotions, ready_replicas
from aisexec.services.failover.amf.health.service_facts import ServiceFacts, list_units
from aisexec.services.failover.amf.health.targets import remedy, restore_last_primary
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.table.last_position import (
    has_backlog,
    includes,
    last_position,
    may_lack_last_position,
)
from aisexec.services.failover.amf.table.positions import (
    final,
    has_reported_final,
    primary_of,
    uses_positions,
)
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec_ipc.status.advice import WAIT, Act, Advice, Condition, Fact, act
from aisexec_ipc.status.health import Health


def awaits_receipt(service: ServiceFacts, unit: Unit) -> Verdict | None:
    """Return a verdict if a demoted primary waits for its replicas."""
    table = service.table
    if primary_of(table, service.group) is not unit or last_position(table, service.group) is None:
        return None
    reason = f"It is read-only on {unit.label}, and waits until the replicas have received its last writes."
    return Verdict(Health.FAILED, reason, WAIT, in_transition=True)


def awaits_backlog(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the promotion waits for a relay log, or for the last primary's last writes."""
    table = service.table
    group = service.group
    if not uses_positions(table, group):
        return None
    current = (unit for unit in service.present if table.data_state(group, unit.nodeid) is DataState.CURRENT)
    usable = [unit for unit in current if table.is_in_service(unit) and has_reported_final(table, unit)]
    complete = [unit for unit in usable if not may_lack_last_position(table, unit)]
    if usable and not complete:
        return _lacks_last_writes(service, usable)
    states = {unit.number: state for unit in complete if (state := final(table, unit))}
    for unit in complete:
        state = states.get(unit.number)
        if state is None or not has_backlog(table, unit):
            continue
        if all(includes(unit, state.received, other.received) for other in states.values()):
            return _applies(service, unit)
    return None


def _last_primary(service: ServiceFacts) -> list[Unit]:
    last = service.table.replica_record(service.group).primary
    return [unit for unit in service.units if unit.nodeid == last]


def _applies(service: ServiceFacts, unit: Unit) -> Verdict:
    state = final(service.table, unit)
    assert state is not None
    reason = f"Its promotion on {unit.label} waits until that replica has applied its relay log."
    if state.is_applying:
        cure = "if this lasts, end what holds up the replica, such as a backup's lock"
    else:
        reason += f" Its SQL thread has stopped{': ' * bool(state.error)}{state.error.rstrip('.')}."
        # Once both threads are stopped, starting one of them deletes the relay log.
        cure = "remove the cause and run START SLAVE SQL_THREAD, but neither STOP SLAVE nor a restart"
    # The agent's `promote` runs STOP SLAVE, which waits for the statement that is being applied.
    reason += " A forced promotion loses the rest of that log, and still waits for a locked table."
    advice = Advice.of(act(Act.REMOVE_CAUSE, unit.label, subject=cure))
    advice |= remedy(service.view, _last_primary(service))
    advice |= forced_promotions(service, ready_replicas(service) or [unit])
    return Verdict(Health.FAILED, reason, advice, in_transition=state.is_applying)


def _lacks_last_writes(service: ServiceFacts, units: list[Unit]) -> Verdict:
    last = _last_primary(service)
    name = service.view.named([service.table.replica_record(service.group).primary])
    reason = f"No replica is promoted, because {list_units(units)} may lack the last writes of {name}."
    is_coming = any(unit in service.present and service.table.is_in_service(unit) for unit in last)
    advice = remedy(service.view, last) | restore_last_primary(service.view, service.group)
    advice |= forced_promotions(service, ready_replicas(service) or units, Condition(Fact.DATA_LOST, (name,)))
    return Verdict(Health.FAILED, reason, advice, in_transition=is_coming)
