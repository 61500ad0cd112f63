"""Build the JSON that the status page displays, with the same texts as aisexec-top."""

from __future__ import annotations

import json
import time
from collections import deque
from collections.abc import Iterable
from typing import Final

from aisexec_tools.common.health import NodeHealth, ServiceHealth, abbreviate
from aisexec_tools.monitoring.top import text as top_text
from aisexec_tools.monitoring.top.kinds import Kind
from aisexec_tools.monitoring.top.state import Client, Reading
from aisexec_tools.monitoring.top.text import printable
from aisexec_tools.monitoring.top.timeline import CRITICAL, Event, Timeline, collapse_repeats, trim_events

EVENTS_MAX: Final = 300
"""Maximum number of events in the page's timeline."""


def of_health(reading: Reading) -> str:
    """Return the cluster's health as JSON. It is sent apart from the statistics, which change more often."""
    health = reading.health
    return json.dumps(
        {
            "name": printable(health.name),
            "state": health.shown_state,
            "summary": printable(health.shown_summary),
            "notes": top_text.notes(reading),
            "counts": top_text.counts(health),
            "services": [_entry(each, _place(each)) for each in top_text.worst_first(health)],
            "nodes": [_entry(each, _identity(each, reading)) for each in health.nodes],
        }
    )


def _entry(entry: ServiceHealth | NodeHealth, place: str) -> dict[str, object]:
    return {
        "name": printable(entry.name),
        "state": entry.shown_state if isinstance(entry, ServiceHealth) else entry.state.value,
        "place": printable(place),
        "reason": printable(entry.reason),
        "next_step": printable(entry.next_step),
        "may_lose_data": entry.may_lose_data,
        "since": entry.since,
    }


def _place(service: ServiceHealth) -> str:
    roles = (("active", service.active), ("standby", service.standby))
    places = [f"{role} on {', '.join(nodes)}" for role, nodes in roles if nodes]
    return " · ".join(filter(None, (abbreviate(service.addresses), *places)))


def _identity(node: NodeHealth, reading: Reading) -> str:
    parts = ["this node"] * (node.name == reading.health.here) + [f"id {node.nodeid}"]
    for known in (each for each in reading.nodes if each.nodeid == node.nodeid):
        parts += [", ".join(known.addresses), "" if known.votes in (None, 1) else f"{known.votes} votes"]
    return " · ".join(filter(None, parts))


def of_cluster(timeline: Timeline, reading: Reading) -> str:
    """Return the ring, the links, the clients and the token statistics as JSON."""
    facts = top_text.traffic_facts(reading, timeline.rates())
    return json.dumps(
        {
            "time": reading.clock,
            "headline": top_text.headline(reading),
            "quorum": f"Quorum: {top_text.quorum_fact(reading).text}".replace("  ", " · "),
            "facts": [{"label": fact.label, "text": fact.text, "grave": fact.critical} for fact in facts],
            "ring": _ring(reading),
            "tables": [_table(table) for table in _tables(timeline, reading)],
        }
    )


def _ring(reading: Reading) -> dict[str, object]:
    return {
        "nodes": [
            {
                "id": node.nodeid,
                "name": printable(node.label),
                "state": node.status,
                "local": node.local,
            }
            for node in reading.nodes
        ],
        "links": [
            {"to": link.nodeid, "number": link.number, "up": link.connected, "ms": f"{link.latency:.2f}"}
            for link in reading.links
        ],
    }


def _tables(timeline: Timeline, reading: Reading) -> Iterable[top_text.Table]:
    yield from top_text.more_tables(reading)
    yield top_text.Table("links", top_text.LINK_COLUMNS, top_text.link_rows(timeline))
    yield top_text.Table("programs", top_text.CLIENT_COLUMNS, _program_rows(timeline))


def _program_rows(timeline: Timeline) -> list[tuple[str, ...]]:
    """Return one row for each of the busiest processes, with the sums over the services that it uses."""
    by_pid: dict[int, list[tuple[Client, float]]] = {}
    for client, rate in timeline.busiest():
        by_pid.setdefault(client.pid, []).append((client, rate))
    rows = []
    for pid, used in sorted(by_pid.items(), key=lambda item: -sum(rate for _, rate in item[1])):
        counts = ((rate, one.requests, one.events, one.queued, one.refused) for one, rate in used)
        sums = (f"{sum(column):.0f}" for column in zip(*counts, strict=True))
        services = ", ".join(sorted(one.service for one, _ in used))
        rows.append((printable(used[0][0].program), str(pid), services, *sums))
    return rows[:PROGRAMS_MAX]


PROGRAMS_MAX: Final = 20
"""The page lists this many of the busiest clients."""


def _table(table: top_text.Table) -> dict[str, object]:
    numeric = [column in top_text.NUMERIC for column in table.columns]
    return {**table._asdict(), "numeric": numeric}


def of_events(events: Iterable[Event]) -> str:
    """Return the events, newest first, and the explanation of each kind as JSON."""
    latest = deque(collapse_repeats(events, time.time()))
    trim_events(latest, EVENTS_MAX)
    return json.dumps(
        {
            "kinds": {
                kind.name: {"meaning": kind.meaning, "advice": kind.advice, "grave": kind in CRITICAL}
                for kind in Kind
            },
            "events": [
                {"time": each.clock, "kind": each.kind.name, "text": printable(each.text)}
                for each in reversed(latest)
            ],
        }
    )
