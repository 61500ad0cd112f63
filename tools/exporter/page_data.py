"""Build the JSON that the status page displays, with the same texts as aisexec-top."""

from __future__ import annotations

import json
import time
from collections import deque
from collections.abc import Iterable
from typing import Final

from ..top import text as top_text
from ..top.kinds import Kind
from ..top.state import Reading
from ..top.timeline import CRITICAL, Event, Timeline, collapse_repeats, trim_events

EVENTS_MAX: Final = 300
"""Maximum number of events in the page's timeline."""


def of_cluster(timeline: Timeline) -> str:
    """Return the current cluster status as JSON."""
    state = top_text.state(timeline)
    picture: dict[str, object] = {"level": state.level, "state": state.text}
    reading = timeline.now
    if reading is not None:
        _, *facts = top_text.facts(timeline, reading)
        picture |= {
            "headline": top_text.headline(reading),
            "facts": [{"label": fact.label, "text": fact.text, "grave": fact.critical} for fact in facts],
            "ring": _ring(reading),
            "tables": [_table(table) for table in _tables(timeline, reading)],
        }
    return json.dumps(picture)


def _ring(reading: Reading) -> dict[str, object]:
    return {
        "nodes": [
            {
                "id": node.nodeid,
                "name": top_text.printable(node.label),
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
    yield top_text.Table("nodes", top_text.NODE_COLUMNS, top_text.node_rows(timeline))
    yield top_text.Table("links", top_text.LINK_COLUMNS, top_text.link_rows(timeline))
    yield top_text.Table("programs", top_text.CLIENT_COLUMNS, top_text.client_rows(timeline, PROGRAMS_MAX))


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
                {"time": each.clock, "kind": each.kind.name, "text": top_text.printable(each.text)}
                for each in reversed(latest)
            ],
        }
    )
