"""Says why a replica cannot take over, and whether that is the agent's verdict or the cluster's."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.following import following_problem, has_diverged, replica_cause
from aisexec.services.failover.amf.messages import TroubleCause
from aisexec.services.failover.amf.table.positions import report_of
from aisexec.services.failover.amf.table.promotions import awaits_notification
from aisexec.services.failover.amf.table.records import STANDBY
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.status.advice import NO_ADVICE, Act, Advice, Step, act, aisctl
from aisexec_ipc.status.health import abbreviate

BARRED: Final = "the agent bars its replica with a negative score"
NO_DISK: Final = "the node cannot store a promotion in its state directory"
NOT_NOTIFIED: Final = "its replica has not been told of the primary yet"
UNSCORED: Final = "the agent has not scored its replica"


def has_trouble(table: Table, unit: Unit, cause: TroubleCause) -> bool:
    """Return True if a member's unit reports a trouble with this cause."""
    trouble = table.troubles.get(unit.number)
    return unit.nodeid in table.present and trouble is not None and trouble.cause is cause


def is_standby(table: Table, unit: Unit) -> bool:
    """Return True if a unit has confirmed the standby role."""
    return any(given.role is STANDBY and given.done for given in table.unit_assignments[unit.number].values())


def is_barred(table: Table, unit: Unit) -> bool:
    """Return True if a unit runs a standby replica whose score is negative."""
    return unit.replica is not None and is_standby(table, unit) and table.is_barred_by_agent(unit)


def replica_problem(table: Table, unit: Unit) -> str:
    """Return why a unit's replica could not be promoted now, or "" if it could."""
    group = table.cluster.groups[unit.group]
    is_late = awaits_notification(table, unit) and not has_diverged(table, unit)
    if is_late and table.data_state(group, unit.nodeid) is DataState.STALE:
        return NOT_NOTIFIED
    if is_standby(table, unit) and not is_barred(table, unit) and (problem := following_problem(table, unit)):
        return NOT_NOTIFIED if is_late else with_staleness(table, unit, problem)
    if unit.number in (table.scores(group) or ()):
        return ""
    if is_barred(table, unit):
        return BARRED
    if (data := table.data_state(group, unit.nodeid)) is not DataState.CURRENT:
        return f"its data {'is' if data is DataState.STALE else 'may be'} out of date"
    if table.lacks_disk_for_promotion(unit):
        return NO_DISK
    is_unscored = is_standby(table, unit) and table.score(unit) is None
    return UNSCORED if is_unscored else "its replica cannot be promoted yet"


def with_staleness(table: Table, unit: Unit, problem: str) -> str:
    """Add to the problem of a replica's server that the replica is stale, if it is."""
    is_stale = table.data_state(table.cluster.groups[unit.group], unit.nodeid) is DataState.STALE
    return f"{problem}, and its data is out of date" if is_stale else problem


def repair_replica(table: Table, unit: Unit) -> Advice:
    """Return the advice for a replica that runs but may not take over. It is empty for other units."""
    if table.lacks_disk_for_promotion(unit):
        return Advice.of(act(Act.REPAIR_DISK, unit.label))
    is_late = has_trouble(table, unit, TroubleCause.NOT_FOLLOWING) or awaits_notification(table, unit)
    if unit.replica is None or has_diverged(table, unit) or not (is_late or is_barred(table, unit)):
        return replica_cause(table, unit).advice if is_standby(table, unit) else NO_ADVICE
    read = read_database_log(unit)
    restart = aisctl("service", "restart", f"{table.cluster.groups[unit.group].label}/{unit.label}")
    return Advice.of(read, restart) if is_late else Advice.of(read)


def read_database_log(unit: Unit) -> Step:
    """Return the step to look for the cause of a replica's problem in its own log."""
    assert unit.replica is not None
    parameters = dict(unit.replica.env)
    log = parameters.get("OCF_RESKEY_logfile") or parameters.get("OCF_RESKEY_log") or "the database's own log"
    return act(Act.REMOVE_CAUSE, unit.label, subject=f"if this lasts, look for the cause in {log}")


def switchover_by_hand(table: Table, group: Group) -> tuple[str, Advice] | None:
    """Describe the replicas that seem promoted during a service's maintenance, and say what to do."""
    units = [table.cluster.units[number] for number in group.units]
    suspects = [unit for unit in units if has_trouble(table, unit, TroubleCause.PROMOTED_BY_HAND)]
    if not suspects:
        return None
    promoted = [unit.label for unit in suspects if not _refuses_agent(table, unit)]
    if not promoted:
        names = abbreviate([unit.label for unit in suspects])
        what = f"agent's login to the replica on {names} fails, and the cluster would stop that replica"
        subject = (
            "if you have changed the agent's password, let the servers accept the old one too (ALTER USER"
            " ... IDENTIFIED VIA ... OR ...) until they have restarted after the maintenance, or else repair"
            " that login"
        )
        return what, Advice.of(act(Act.REMOVE_CAUSE, subject=subject))
    primary = abbreviate([unit.label for unit in units if unit.number in table.actives(group.instances[0])])
    what = f"replica on {abbreviate(promoted)} has been promoted by hand, and the cluster would stop it"
    subject = f"switch back by hand, so that {primary or 'the former primary'} is the primary with all data"
    return what, Advice.of(act(Act.REMOVE_CAUSE, subject=subject))


def _refuses_agent(table: Table, unit: Unit) -> bool:
    """Return True if MariaDB is not known to be writable. Its agent takes a failed login for a primary."""
    report = report_of(table, unit) if table.chooses_primary(table.cluster.groups[unit.group]) else None
    return report is not None and not any(state.is_writable for state in report.state)
