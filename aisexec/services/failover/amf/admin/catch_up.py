"""Holds back a command that would demote a sound primary, until the successor has caught up.

It may then still be about two seconds behind. The command is refused if the target does not gain at all for
eight seconds, or if a position is unknown. With the agent `mysql`, an unknown position only warns.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.admin.operations import validate
from aisexec.services.failover.amf.admin.planned_moves import accept_outage, locked_primaries
from aisexec.services.failover.amf.cluster.planned_moves import CatchUp, PlannedMoves, Progress
from aisexec.services.failover.amf.health.following import replica_cause
from aisexec.services.failover.amf.health.replicas import (
    NOT_NOTIFIED,
    is_standby,
    read_database_log,
    repair_replica,
)
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.table.commands import units_to_swap
from aisexec.services.failover.amf.table.fitness import has_lost_link
from aisexec.services.failover.amf.table.forecast import plan_without
from aisexec.services.failover.amf.table.held_moves import planned_primary
from aisexec.services.failover.amf.table.positions import (
    follows,
    report_of,
    reported,
    reports_positions,
    uses_positions,
)
from aisexec.services.failover.amf.table.promotions import awaits_notification
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Entity, Operation
from aisexec_ipc.status.advice import NO_ADVICE, WAIT, Advice, Condition, Fact, aisctl
from aisexec_ipc.status.rolling import CATCHING_UP

_MOVING: Final = (Operation.SI_SWAP, Operation.LOCK, Operation.SHUTDOWN)


class CatchUpWait:
    """The wait of one command."""

    def __init__(self, moves: PlannedMoves) -> None:
        self._moves = moves
        self._catch_ups: dict[int, tuple[CatchUp, list[Unit]]] = {}
        """The measurement and the targets of each primary."""
        self.command: AdminCommand | None = None
        self.progress: list[str] = []
        """A line for each service that the command waits for."""
        self.refusal = ""
        """Why waiting is of no use, or an empty string."""

    def advance(self, table: Table, command: AdminCommand | None) -> None:
        """Compare the positions again. The command may be sent if `progress` is empty."""
        self.command = command
        self.progress = []
        self.refusal = ""
        earlier, self._catch_ups = self._catch_ups, {}
        if command is None or command.operation not in _MOVING:
            return
        for primary, replicas in _moves(table, command):
            catch_up, former = earlier.get(primary.number, (None, []))
            if catch_up is None or catch_up.primary is not primary:  # a reload makes new units
                catch_up, former = self._moves.catch_up(primary), []
            # The loss of the only target during the wait must not turn a move into a stop.
            targets = replicas or former
            if not targets:
                continue
            self._catch_ups[primary.number] = catch_up, targets
            progress = catch_up.advance(targets)
            label = table.cluster.groups[primary.group].label
            if progress is Progress.CAUGHT_UP or _only_warns(table, catch_up, targets, progress):
                continue
            cause, advice = _cause(table, catch_up, targets[0], is_stuck=progress is Progress.STUCK)
            self.progress.append(f"{CATCHING_UP}{label}: {cause}.")
            if progress is Progress.STUCK:
                if command.operation is not Operation.SI_SWAP:
                    advice |= accept_outage(table, primary)
                group = table.cluster.groups[primary.group]
                if has_lost_link(table, primary) and uses_positions(table, group):
                    given = Condition(Fact.DATA_LOST, (primary.node,))
                    words = "service", "promote", label, targets[0].node, "--accept-data-loss"
                    advice |= Advice.of(aisctl(*words, given=given, risky=True))
                self.refusal = f"{label} stays on {primary.label}, because {cause}; {advice.clause}"


def _only_warns(table: Table, catch_up: CatchUp, targets: list[Unit], progress: Progress) -> bool:
    """Return True if a position is unknown, and the service does not depend on its positions."""
    if uses_positions(table, table.cluster.groups[catch_up.primary.group]):
        return False
    units = catch_up.primary, *targets
    is_silent = progress is Progress.STUCK and not all(map(catch_up.is_known, units))
    return is_silent or any(reported(table, unit) is None for unit in units)


def _cause(table: Table, catch_up: CatchUp, target: Unit, *, is_stuck: bool) -> tuple[str, Advice]:
    """Return why a target has not caught up, and what to do if that lasts."""
    for unit in (catch_up.primary, target):
        if not catch_up.is_known(unit):
            report = report_of(table, unit)
            problem = report.problem if report is not None and report.problem else "no answer to the query"
            return f"the position of {unit.label} is unknown ({problem})", Advice.of(read_database_log(unit))
    if awaits_notification(table, target):
        return f"on {target.label}, {NOT_NOTIFIED}", repair_replica(table, target)
    cause = replica_cause(table, target)
    advice = Advice.of(read_database_log(target)) if cause.advice in (NO_ADVICE, WAIT) else cause.advice
    distance = catch_up.distance(target)
    if cause.text and (is_stuck or not (distance and follows(table, target))):
        return f"on {target.label}, {cause.text}", advice
    replica = f"the replica on {target.label}"
    if distance is None:
        return f"{replica} has another history than the primary", advice
    if not distance:
        return f"{replica} is not known to have all acknowledged writes", advice
    units = catch_up.database.distance_unit
    amount = f"{distance} {units.removesuffix('s') if distance == 1 else units} " if units else ""
    behind = f"{replica} is {amount}behind"
    return (f"{behind}, and does not gain" if is_stuck else behind), advice


def _moves(table: Table, command: AdminCommand) -> Iterator[tuple[Unit, list[Unit]]]:
    """Yield each sound primary that a command would demote, and the replicas of which one must catch up."""
    units = table.cluster.units
    is_valid = validate(table, command).error is CsError.OK
    if command.operation is Operation.SI_SWAP and command.target.entity is Entity.INSTANCE:
        source, destination = units_to_swap(table, command)
        if source is None or destination is None or not _is_measurable(table, units[source]):
            return
        # Catching up makes a stale replica promotable. It removes no other cause of a refusal.
        is_promotable = destination in (table.scores(table.cluster.groups[units[source].group]) or ())
        if _could_succeed(table, units[destination]) and (is_valid or not is_promotable):
            yield units[source], [units[destination]]
    for primary in locked_primaries(table, command) if is_valid else ():
        if _is_measurable(table, primary):
            group = table.cluster.groups[primary.group]
            replicas = [units[number] for number in group.units if _could_succeed(table, units[number])]
            chosen = planned_primary(table, plan_without(table, [group], {primary.nodeid}), group)
            yield primary, [unit for unit in replicas if unit is chosen] or replicas


def _is_measurable(table: Table, primary: Unit) -> bool:
    """Return True if a unit is a confirmed primary that reports its position, and could be demoted."""
    group = table.cluster.groups[primary.group]
    is_primary = primary.number in table.actives(group.instances[0])
    return is_primary and reports_positions(table, group) and table.can_stop(primary)


def _could_succeed(table: Table, unit: Unit) -> bool:
    """Return True if a unit runs a replica that only its data can keep from being promoted."""
    if not (is_standby(table, unit) and table.is_in_service(unit)):
        return False
    return not (table.is_stalled(unit) or table.is_barred_by_agent(unit))
