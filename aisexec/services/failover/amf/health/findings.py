"""The verdict on a service that comes from the start checks of its nodes."""

from __future__ import annotations

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.health.service_facts import ServiceFacts
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.messages import NO_TROUBLE, TroubleCause
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.status.advice import Act, Advice, act, configure
from aisexec_ipc.status.health import Health


def first_finding(service: ServiceFacts, *, only_hazards: bool = False) -> Verdict | None:
    """Return a verdict if the start checks of a member have found something."""
    for unit in service.present:
        if (finding := service.table.findings.get(unit.number)) and (finding.is_hazard or not only_hazards):
            others = (one for one in service.present if one is not unit)
            disks = {one.label: service.table.findings.get(one.number, NO_TROUBLE).disks for one in others}
            sharing = [name for name, its in disks.items() if set(its.split()) & set(finding.disks.split())]
            if finding.disks and not sharing:
                continue
            proof = f", and {sharing[0]} has the same disk" if sharing else ""
            advice = Advice.of(act(Act.REMOVE_CAUSE, unit.label, subject=finding.remedy))
            if finding.is_hazard:
                advice = configure(finding.remedy)
            return Verdict(Health.DEGRADED, f"On {unit.label}, {finding.description}{proof}.", advice)
    return None


def unless_unsafe(service: ServiceFacts, verdict: Verdict | None) -> Verdict | None:
    """Replace a verdict that an operator may live with by a hazard, which it would hide for ever."""
    return verdict and (first_finding(service, only_hazards=True) or verdict)


def start_doubt(table: Table, unit: Unit) -> str:
    """Return why the start checks expect a unit's start to fail, or ""."""
    finding = table.findings.get(unit.number)
    if finding is None or finding.cause is not TroubleCause.MAY_NOT_START:
        return ""
    return finding.description
