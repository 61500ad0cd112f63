"""The verdicts on a service that come from its `leader_check` and its `takeover_check`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.targets import end_service_maintenance, remedy
from aisexec.services.failover.amf.health.view import Verdict, View
from aisexec.services.failover.amf.table.role_checks import (
    leader_problem,
    leaders,
    takeover_doubt,
    with_needed,
)
from aisexec_ipc.status.advice import Act, Advice, act, look
from aisexec_ipc.status.health import NAMED_MAX, Health, abbreviate

ELECTION_TIME: Final = 15.0
"""The seconds for which an outage counts as a change of the leader, for which commands and alerts wait."""

NO_ROOM_TO_ELECT: Final = "the key-value store is too full to elect a leader"

_CHECK_ELECTION: Final = Advice.of(act(Act.REMOVE_CAUSE, subject="repair the program that elects the leader"))


def without_leader(view: View, own: Group) -> Verdict | None:
    """Return the verdict for a stopped service if it, or one that it needs, has no usable leader."""
    table = view.table
    for group in (group for group in with_needed(table, own) if group.leader_check):
        units = [table.cluster.units[number] for number in group.units]
        elected = leaders(table, group)
        has_other_cause = table.missing_dependencies(group) or not any(map(table.is_in_service, units))
        if has_other_cause or any(map(table.is_in_service, elected)):
            continue
        if group is not own:
            cause = f"it needs {group.label}, which waits for a leader"
            advice = look("service", "why", group.label)
        elif elected:
            cause = f"the leader {elected[0].label} cannot run it ({next(table.obstacles(elected[0]))})"
            advice = remedy(view, elected) or look("service", "why", group.label)
        else:
            results = [
                f"{unit.label}: {next(table.obstacles(unit), leader_problem(table, unit))}"
                for unit in units[:NAMED_MAX]
            ]
            cause = f"no node is the leader ({'; '.join(results)})"
            advice = remedy(view, (unit for unit in units if not table.is_in_service(unit))) | _CHECK_ELECTION
        since = view.down_since.get(table.cluster.instances[group.instances[0]].name)
        is_recent = since is not None and view.wall_time < since + ELECTION_TIME
        return Verdict(Health.FAILED, f"It is not running: {cause}.", advice, since, is_recent)
    return None


def wrong_leader(view: View, group: Group, active: Sequence[Unit]) -> Verdict | None:
    """Return the verdict for a running service whose node is not the only leader."""
    for unit in active:
        if problem := leader_problem(view.table, unit):
            reason = f"It still runs on {unit.label}, which is not the leader ({problem})."
            for other in (view.table.cluster.groups[number] for number in sorted(view.table.maintained)):
                if group in with_needed(view.table, other):
                    reason += f" The maintenance of {other.label} keeps it there."
                    return Verdict(Health.FAILED, reason, end_service_maintenance(other))
            return Verdict(Health.FAILED, reason, look("service", "why", group.label), in_transition=True)
    elected = [unit for unit in leaders(view.table, group) if not _is_resigning(view, group, unit)]
    if len(elected) > 1:
        reason = f"Several nodes claim to be the leader: {abbreviate([unit.label for unit in elected])}."
        return Verdict(Health.DEGRADED, reason, _CHECK_ELECTION)
    return None


def _is_resigning(view: View, group: Group, unit: Unit) -> bool:
    """Return True while the cluster stops a service that the group runs `with` on the unit's node.

    A program that shuts down may leave its check unanswered, so the last result there is no claim.
    """
    table = view.table
    for number in group.beside:
        other = table.ties.units.get((number, unit.nodeid))
        if other is None:
            continue
        for instance, assignment in table.unit_assignments[other.number].items():
            if assignment.may_be_active and other.number not in table.plan[instance]:
                return True
    return False


def blocked_election(view: View, group: Group) -> Verdict | None:
    """Return the verdict if a service follows a leader whose successor could not write its key."""
    if not (view.is_leader_key_blocked and any(one.leader_check for one in with_needed(view.table, group))):
        return None
    advice = Advice.of(act(Act.REMOVE_CAUSE, subject="free space in the key-value store"))
    return Verdict(Health.DEGRADED, f"It cannot fail over: {NO_ROOM_TO_ELECT}.", advice)


def doubted_successor(view: View, group: Group, spares: Sequence[Unit]) -> Verdict | None:
    """Return the verdict if a failover, which ignores takeover checks, could choose a node that fails one."""
    if group.takeover_check is None or group.leader_check is not None:
        return None
    table = view.table
    scores = table.scores(group)
    for unit in spares:
        is_eligible = not any(table.own_obstacles(unit)) and (scores is None or unit.number in scores)
        if is_eligible and (doubt := takeover_doubt(table, unit)):
            return Verdict(Health.DEGRADED, f"{unit.label} cannot take over ({doubt}).", remedy(view, [unit]))
    return None
