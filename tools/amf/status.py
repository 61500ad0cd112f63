"""Format the state of all services as a table or as JSON.

The verdicts come from the daemon's health model. The rows show only where services run.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence

from aisexec_tools.common.health import ClusterHealth, Health, NodeState, abbreviate
from aisexec_tools.common.tables import aligned, cell, plain
from libais import cmap
from libais.amf_admin import Admin, Entity, HaState, Operational, Presence, Row
from libais.errors import CsException

FINE, DEGRADED, DOWN = 0, 1, 2
"""Exit statuses of `aisexec-amf status`."""

VERBS: Mapping[int, str] = {Presence.INSTANTIATING: "starting", Presence.TERMINATING: "stopping"}

HEAD = ("SERVICE", "NODE", "ROLE", "SINCE", "NOTE")

UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))

ABSENT_NOTE = "not there"
"""The note that the daemon puts on a node that is lost or has not joined yet."""

FAILED_PRESENCE = (Presence.INSTANTIATION_FAILED, Presence.TERMINATION_FAILED)


def name_of_cluster() -> str:
    """Return totem.cluster_name, or "cluster" if it cannot be read."""
    try:
        with cmap.Handle() as keys:
            return str(keys.get("totem.cluster_name").plain)
    except CsException:
        return "cluster"


def exit_status(model: ClusterHealth) -> int:
    """Return FINE, DEGRADED or DOWN. An unknown service is DOWN: it is not active on any reachable node."""
    return min(model.exit_status, DOWN) if model.services else FINE


def _lacks_quorum(rows: Sequence[Row]) -> bool:
    return any(row.entity is Entity.CLUSTER and row.operational != Operational.ENABLED for row in rows)


def _lost(rows: Sequence[Row]) -> set[int]:
    """Return the ids of absent nodes. Their services may keep running for a while before they fail over."""
    return {row.nodeid for row in rows if row.entity is Entity.NODE and row.note == ABSENT_NOTE}


def _has_failed(row: Row) -> bool:
    return row.entity is Entity.UNIT and (
        row.operational == Operational.DISABLED or row.presence in FAILED_PRESENCE
    )


def as_text(cluster: str, rows: Sequence[Row], now: float, model: ClusterHealth) -> str:
    """Format the status table. `now` is a Unix time."""
    warned = [f"Warning: {warning}" for warning in model.warnings]
    warned += [f"{one.reason} {one.next_step}" for one in model.problems]
    if not any(row.entity is Entity.NODE for row in rows):
        head = f"{cluster}: no services are configured (amf.conf is missing or defines none)"
        return plain("\n".join([head, *warned]))
    present = [node.is_member for node in model.nodes]
    head = f"{cluster}: {'quorate' if model.quorate else 'no quorum'}, {sum(present)} of {len(present)} nodes"
    table = aligned(HEAD, (list(map(cell, row)) for row in service_rows(rows, now, model)))
    lines = [f"{head:<54}  {model.summary}", *warned, *_node_notes(model), *table, *_advice(model)]
    return plain("\n".join(lines))


def _node_notes(model: ClusterHealth) -> Iterator[str]:
    for node in model.nodes:
        if node.reason or node.state is not NodeState.ONLINE:
            yield f"{node.name}: {node.state}. {node.reason}"


def _advice(model: ClusterHealth) -> Iterator[str]:
    """Yield the reason and the next step of each service that needs attention. Equal ones share an entry."""
    grouped: dict[tuple[Health, str, str], list[str]] = {}
    for one in sorted(model.services, key=lambda one: -one.state.severity):
        if one.state.exit_status:
            grouped.setdefault((one.state, one.reason, one.next_step), []).append(one.name)
    for (state, reason, step), names in grouped.items():
        yield from ("", f"{abbreviate(names)}: {state}. {reason}", *[f"  {step}"] * bool(step))


def service_rows(
    rows: Sequence[Row], now: float, model: ClusterHealth
) -> Iterator[tuple[str, str, str, str, str]]:
    """Yield table rows matching HEAD, unhealthy services first. Only a service's first row has its name."""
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
            yield name, "", role, "", "" if locked else f"aisexec-amf why {name}"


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


def as_json(cluster: str, rows: Sequence[Row], model: ClusterHealth) -> str:
    """Format the status as JSON, with Unix times."""
    labels = {row.nodeid: row.label for row in rows if row.entity is Entity.NODE}
    lost, places = _lost(rows), _places(rows)
    services = [
        {
            "name": service.label,
            "dn": service.name,
            "admin": Admin(service.admin).name.lower(),
            "nodes": [
                {
                    "node": labels.get(row.nodeid, str(row.nodeid)),
                    "role": role_of(row, lost),
                    "since": row.since / 1e9,
                    "note": row.note,
                }
                for row in places[service.name]
            ],
        }
        for service in rows
        if service.entity is Entity.INSTANCE
    ]
    nodes = [
        {
            "name": row.label,
            "id": row.nodeid,
            "works": row.operational == Operational.ENABLED,
            "note": row.note,
        }
        for row in rows
        if row.entity is Entity.NODE
    ]
    nodes += [
        {
            "name": one.name,
            "id": one.nodeid,
            "works": one.is_member,
            "note": "" if one.is_member else ABSENT_NOTE,
        }
        for one in (model.nodes if labels else ())
        if one.nodeid not in labels
    ]
    word = ("fine", "degraded", "down")[exit_status(model)]
    status = {"cluster": cluster, "state": word, "nodes": nodes, "services": services}
    return json.dumps({**status, "warnings": model.warnings, "health": model.as_json()}, indent=2)
