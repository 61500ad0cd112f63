"""The verdict on a service whose current replicas run, but have long lacked a promotion score."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.health.elections import forced_promotions
from aisexec.services.failover.amf.health.replicas import is_standby, read_database_log
from aisexec.services.failover.amf.health.service_facts import ServiceFacts, latest_time
from aisexec.services.failover.amf.health.targets import remedy
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec_ipc.status.advice import Advice
from aisexec_ipc.status.health import Health, abbreviate

SCORE_WAIT: Final = 60.0
"""The seconds for which an agent may compare its replicas before the status offers a way out."""

RISK: Final = "A forced promotion loses the writes that only other replicas have."


def awaits_score(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if only the agent's scores have kept a service without a primary for SCORE_WAIT."""
    table = service.table
    group = service.group
    if not table.has_replicas(group) or group.number in table.maintained:
        return None
    current = [unit for unit in service.units if table.data_state(group, unit.nodeid) is DataState.CURRENT]
    usable = [unit for unit in current if _is_usable(service, unit)]
    # A replica that is still starting may get a score, and may have the newest data.
    if not usable or any(not is_standby(table, unit) or table.score(unit) is not None for unit in usable):
        return None
    ready_at = latest_time(service.assignments[unit.number].since for unit in usable) or 0.0
    since = max(ready_at, service.view.down_since.get(service.instance.name, 0.0))
    if service.view.wall_time < since + SCORE_WAIT:
        return None
    return _describe_wait(service, current, usable, since)


def _is_usable(service: ServiceFacts, unit: Unit) -> bool:
    """Return True if a replica runs or starts, and nothing but its data and score can bar its promotion."""
    table = service.table
    if unit.number not in service.assignments or table.is_stalled(unit):
        return False
    return not (next(table.obstacles(unit), "") or table.lacks_disk_for_promotion(unit))


def _describe_wait(service: ServiceFacts, current: list[Unit], usable: list[Unit], since: float) -> Verdict:
    table = service.table
    group = service.group
    last = table.replica_record(group).primary if table.guards_replicas(group) else 0
    scored = [unit for unit in service.present if table.score(unit) is not None]
    sentences = [
        "It has waited more than a minute for the agent to score a current replica.",
        f"Current: {_describe(service, current, last)}.",
        f"Scored: {_describe(service, scored, last) or 'none'}.",
    ]
    # A stale replica could not be promoted with any score.
    advice = remedy(service.view, [unit for unit in current if not _is_usable(service, unit)])
    if table.guards_replicas(group):
        sentences.append(RISK)
        advice |= forced_promotions(service, usable)
    else:
        advice |= Advice.of(read_database_log(usable[0]))  # `service promote` needs a single primary
    # Commands that wait for the service go on waiting for an agent that may merely be slow.
    return Verdict(Health.FAILED, " ".join(sentences), advice, since=since, in_transition=True)


def _describe(service: ServiceFacts, units: Iterable[Unit], last_primary: int) -> str:
    """List some replicas with the facts by which an operator chooses among them."""
    table = service.table
    parts = []
    for unit in units:
        facts = ["last primary"] * (unit.nodeid == last_primary)
        if table.data_state(service.group, unit.nodeid) is DataState.STALE:
            facts.append("stale")
        if unit.nodeid not in table.present:
            facts.append("absent")
        elif not is_standby(table, unit):
            facts.append("not running")
        elif table.is_barred_by_agent(unit):
            facts.append("negative score")
        parts.append(f"{unit.label} ({', '.join(facts)})" if facts else unit.label)
    return abbreviate(parts)
