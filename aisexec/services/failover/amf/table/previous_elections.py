"""Corrects the scores of the `mariadb` agent, which elects the primary while a member runs release 1.13.0.

That agent compares the GTIDs only while no node has a score, and does not know which replicas are stale. So
a score on any node but the primary's either blocks the service, or decides the next failover in advance.

The release after 2.0.0 can delete all modules of this name.
"""

from __future__ import annotations

import re
from collections.abc import Set
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.table.attributes import SCORE_PREFIX, AttributeKey, parse_score
from aisexec.services.failover.amf.table.fitness import Choice
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, STOP_ANNOUNCED
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Presence

GTID_SUFFIX: Final = "-gtid"
"""The suffix that turns a resource's name into the name of the attribute in which the agent publishes."""

PLACEHOLDER_SCORE: Final = "1"
"""The score that the table gives a primary which has none. The agent itself gives 100.

It equals `elections.NEUTRAL_SCORE`, so 1.13.0 deletes that on the standbys when one of its members joins.
"""

_GTID: Final = re.compile(r"([0-9]+)-[0-9]+-([0-9]{1,20})")
"""A GTID: the replication domain, the server's id, and a sequence number of 64 bits."""


def elects_by_gtid(table: Table, group: Group) -> bool:
    """Return True if the group has one primary, which its agent elects by comparing GTIDs."""
    replica = table.cluster.units[group.units[0]].replica if group.units else None
    if replica is None or table.chooses_primary(group):
        return False
    return replica.known_agent.elects_by_gtid and table.guards_replicas(group)


def _key(unit: Unit, prefix: str = "", suffix: str = "") -> AttributeKey:
    assert unit.replica is not None
    return AttributeKey(unit.nodeid, prefix + resource_name(unit.replica.name) + suffix)


def published_gtid(table: Table, unit: Unit) -> str | None:
    """Return the GTID that a unit's replica has published since the last promotion, if any."""
    return table.attributes.value(_key(unit, suffix=GTID_SUFFIX))


def electors(table: Table, group: Group) -> list[Unit]:
    """Return the running replicas that would publish a GTID without the primary. Stale ones do so too."""
    units = (table.cluster.units[number] for number in group.units)
    return [unit for unit in units if _runs_as_standby(table, unit) and not any(table.own_obstacles(unit))]


def election_problem(table: Table, group: Group, lost: Set[int] = frozenset()) -> str:
    """Return why the agent would elect no successor, if the `lost` nodes go with the primary, or else "".

    The agent needs all of its `clone_max` copies but one, because any one replica may have a write that the
    others lack. A smaller `clone_max` would make it elect, and could lose that write.
    """
    needed = min(group.standby, len(group.units) - 1)
    count = sum(unit.nodeid not in lost for unit in electors(table, group))
    return f"the agent needs {needed} running replicas to elect, and has {count}" if count < needed else ""


def too_few_electors(table: Table, group: Group, nodeid: int) -> str:
    """Return why the current replicas that run beside a node's primary would not elect its successor.

    Without such a replica, the outage is no surprise, and the command only warns as for any other service.
    """
    if not elects_by_gtid(table, group) or not table.occupies(group, nodeid):
        return ""
    states = (table.data_state(group, unit.nodeid) for unit in electors(table, group))
    return election_problem(table, group) if DataState.CURRENT in states else ""


def _runs_as_standby(table: Table, unit: Unit) -> bool:
    assignments = table.unit_assignments[unit.number].values()
    is_standby = any(has.role is STANDBY and has.done for has in assignments)
    return is_standby and table.units[unit.number].presence not in STOP_ANNOUNCED


def _passed_over(table: Table, group: Group) -> list[Unit]:
    """Return the current replicas if there is no primary, and the agent has scored only stale ones."""
    if any(map(table.may_be_active, group.units)):
        return []
    units = [table.cluster.units[number] for number in group.units]
    current = [unit for unit in units if table.data_state(group, unit.nodeid) is DataState.CURRENT]
    scored = {unit.number for unit in units if table.score(unit) is not None}
    return current if scored and scored.isdisjoint(unit.number for unit in current) else []


def by_agent_election(table: Table, group: Group, choice: Choice) -> Choice:
    """Offer the last primary in place of a stale choice, if all current replicas have the same GTID."""
    if choice.scores or not elects_by_gtid(table, group):
        return choice
    gtids = {unit.number: published_gtid(table, unit) for unit in _passed_over(table, group)}
    last = table.ties.units.get((group.number, table.replica_record(group).primary))
    if last is None or gtids.get(last.number) is None or len(set(gtids.values())) != 1:
        return choice
    if not _is_promotable(table, last) or replicas_ahead(table, group, last):
        return choice
    return choice._replace(scores={last.number: 0})


def replicas_ahead(table: Table, group: Group, unit: Unit) -> list[Unit]:
    """Return the replicas that have published a higher GTID than a unit's, in any replication domain.

    The record does not show that a current replica has lost data, as by a restore or by the truncation after
    a crash. A stale one may then have the only copy of an acknowledged write.
    """
    own = _sequence_numbers(published_gtid(table, unit))
    ahead = []
    for other in (table.cluster.units[number] for number in group.units):
        numbers = _sequence_numbers(published_gtid(table, other))
        if any(number > own.get(domain, 0) for domain, number in numbers.items()):
            ahead.append(other)
    return ahead


def _sequence_numbers(gtid: str | None) -> dict[str, int]:
    """Return the sequence number of each domain in a list of GTIDs, such as `0-1-42,1-2-7`."""
    return {domain: int(number) for domain, number in _GTID.findall(gtid or "")}


def _awaits_gtid(table: Table, group: Group) -> bool:
    """Return True if the score of a stale replica keeps a current one from publishing its GTID."""
    for unit in _passed_over(table, group):
        runs_or_starts = any(has.role is STANDBY for has in table.unit_assignments[unit.number].values())
        if runs_or_starts and unit.nodeid in table.present and published_gtid(table, unit) is None:
            return True
    return False


def _is_promotable(table: Table, unit: Unit) -> bool:
    """Return True if a current replica lacks only a score for its promotion."""
    is_barred = table.is_barred_by_agent(unit) or table.lacks_disk_for_promotion(unit)
    return _runs_as_standby(table, unit) and not is_barred


def _starts_anew(table: Table, unit: Unit) -> bool:
    """Return True if a replica is about to start or restarts, so that its data may differ from its GTID."""
    presence = table.units[unit.number].presence
    is_due = any(has.role is STANDBY and not has.done for has in table.unit_assignments[unit.number].values())
    return presence is Presence.RESTARTING or (presence is Presence.UNINSTANTIATED and is_due)


def correct_scores(table: Table, group: Group) -> None:
    """Leave the only score to the unit that is assigned ACTIVE, and no GTID to the next election.

    A primary lacks the agent's score if the cluster or an operator has chosen it, and after a restart of all
    daemons. Its placeholder keeps the replicas from electing until it has ceased to be a primary.

    Without a primary, let the agent elect again if it has chosen a stale replica too early.
    """
    attributes = table.attributes
    units = [table.cluster.units[number] for number in group.units]
    if table.chooses_primary(group):
        for unit in units:  # the GTIDs would be outdated when the agent elects again
            attributes.withdraw(_key(unit, suffix=GTID_SUFFIX))
    if not elects_by_gtid(table, group):
        return
    last = table.replica_record(group).primary
    for unit in units:
        # Another replica's GTID stays during a restart, because it may show that the last primary is behind.
        if table.actives(group.instances[0]) or (unit.nodeid == last and _starts_anew(table, unit)):
            attributes.withdraw(_key(unit, suffix=GTID_SUFFIX))
    primaries = {number for number, has in table.assignments_of(group) if has.role is ACTIVE}
    are_scores_void = bool(primaries) or _awaits_gtid(table, group)
    for unit in units:
        key = _key(unit, prefix=SCORE_PREFIX)
        score = attributes.value(key)
        if unit.number in primaries and score is None and not table.is_barred_by_agent(unit):
            attributes.put(key, PLACEHOLDER_SCORE, 0)
        is_void = are_scores_void or score == PLACEHOLDER_SCORE
        # The agent writes no negative score, so that one is an operator's.
        if is_void and parse_score(score or "") >= 0 and not table.may_be_active(unit.number):
            attributes.withdraw(key)
