"""Format the state of all services as the rows of a table.

The verdicts come from the daemon's health model. The rows show only where services run.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from aisexec_tools.common.health import ClusterHealth, Health
from libais.amf_admin import Admin, Entity, HaState, Operational, Presence, Row

VERBS: Mapping[int, str] = {Presence.INSTANTIATING: "starting", Presence.TERMINATING: "stopping"}

UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))

ABSENT_NOTE = "not there"
"""The note that the daemon puts on a node that is lost or has not joined yet."""

FAILED_PRESENCE = (Presence.INSTANTIATION_FAILED, Presence.TERMINATION_FAILED)


def _lacks_quorum(rows: Sequence[Row]) -> bool:
    return any(row.entity is Entity.CLUSTER and row.operational != Operational.ENABLED for row in rows)


def _lost(rows: Sequence[Row]) -> set[int]:
    """Return the ids of absent nodes. Their services may keep running for a while before they fail over."""
    return {row.nodeid for row in rows if row.entity is Entity.NODE and row.note == ABSENT_NOTE}


def _has_failed(row: Row) -> bool:
    return row.entity is Entity.UNIT and (
        row.operational == Operational.DISABLED or row.presence in FAILED_PRESENCE
    )


def service_rows(
    rows: Sequence[Row], now: float, model: ClusterHealth
) -> Iterator[tuple[str, str, str, str, str]]:
    """Yield (service, node, role, since, note), unhealthy services first. Only a first row has the name."""
    labels = {row.nodeid: row.label for row in rows if row.entity is Entity.NODE}
    lost = _lost(rows)
    services = (row for row in rows if row.entity is Entity.INSTANCE)
    places, waits = _places(rows), awaited(rows)
    verdicts = {one.name: one.state for one in model.services}

    def severity(service: Row) -> int:
        return verdicts[service.label].severity if service.label in verdicts else 0

    for service in sorted(services, key=severity, reverse=True):
        name = service.label
        for row in places[service.name]:
            since = ago(now - row.since / 1e9) if row.since else ""
            note = "; ".join(filter(None, (_waits(waits.get((row.of, row.nodeid)), now), row.note)))
            yield name, labels.get(row.nodeid, str(row.nodeid)), role_of(row, lost), since, note
            name = ""
        if name:
            admin = max([service.admin, *(row.admin for row in rows if row.entity is Entity.CLUSTER)])
            locked = Admin(admin).name.lower().replace("_", " ") if admin > Admin.UNLOCKED else ""
            locked = service.note or locked  # the note says that amf.conf disables the service
            role = locked or ("unknown" if _lacks_quorum(rows) else "nowhere")
            if verdicts.get(name) is Health.UNKNOWN or (verdicts.get(name) is Health.STOPPED and not locked):
                role = locked = verdicts[name].value
            yield name, "", role, "", "" if locked else f"aisctl service why {name}"


def awaited(rows: Sequence[Row]) -> dict[tuple[str, int], Row]:
    """Return the components that are starting or stopping, keyed by (unit name, node id)."""
    found = (row for row in rows if row.entity is Entity.COMPONENT and row.presence in VERBS)
    return {(row.of, row.nodeid): row for row in found}


def _waits(component: Row | None, now: float) -> str:
    if component is None:
        return ""
    return f"{VERBS[component.presence]} {component.label} for {ago(now - component.since / 1e9)}"


def _places(rows: Sequence[Row]) -> dict[str, list[Row]]:
    """Map each service's name to its assignments, the active one first, followed by its failed units."""
    assigned: dict[str, list[Row]] = {row.name: [] for row in rows if row.entity is Entity.INSTANCE}
    failed: dict[str, list[Row]] = {}
    for row in rows:
        if row.entity is Entity.ASSIGNMENT and row.name in assigned:
            assigned[row.name].append(row)
        elif _has_failed(row):
            failed.setdefault(row.of, []).append(row)
    for service in (row for row in rows if row.entity is Entity.INSTANCE):
        own = assigned[service.name]
        used = {row.nodeid for row in own}
        own.sort(key=lambda row: row.role)
        own += [row for row in failed.get(service.of, ()) if row.nodeid not in used]
    return assigned


def role_of(row: Row, lost: Collection[int] = ()) -> str:
    """Return the text of the ROLE column for a row. `lost` holds the ids of absent nodes."""
    if row.entity is Entity.UNIT:
        return "failed"
    if row.nodeid in lost:
        return "lost"
    if row.operational == Operational.DISABLED:
        return "failed" if row.presence else "unknown"
    if row.role == HaState.NONE:
        return "ending"
    name = HaState(row.role).name.lower()
    return name if row.confirmed else {"active": "starting"}.get(name, f"to be {name}")


def ago(seconds: float) -> str:
    """Format a duration with its two largest units, such as "3 d 4 h"."""
    left = max(0, int(seconds))
    parts: list[str] = []
    for length, unit in UNITS:
        if left >= length or parts or length == 1:
            parts.append(f"{left // length} {unit}")
            left %= length
        if len(parts) == 2:
            break
    return " ".join(part for part in parts if not (part.startswith("0 ") and len(parts) > 1))
