"""aisexec-exporter report: the history as text or JSON."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from typing import Final

from aisexec_tools.monitoring.top.kinds import Kind
from aisexec_tools.monitoring.top.text import printable
from aisexec_tools.monitoring.top.timeline import Event, collapse_repeats

UNITS: Final = {"min": 60, "h": 3600, "d": 86400}
FORMS: Final = ("%Y-%m-%d", "%Y-%m-%d %H:%M", "%Y-%m-%dT%H:%M")
WHEN: Final = "yesterday, today, 14:30, 2h, 3d, 2026-12-20 or '2026-12-20 14:30'"


def moment(text: str, now: float) -> float:
    """Parse a local time in one of the WHEN formats into a Unix time. Raise ValueError if it is invalid."""
    today = datetime.fromtimestamp(now).replace(hour=0, minute=0, second=0, microsecond=0)
    if text in ("today", "yesterday"):
        return (today - timedelta(days=text == "yesterday")).timestamp()
    if span := re.fullmatch(r"(\d{1,6}) ?(min|h|d)", text):
        return now - int(span[1]) * UNITS[span[2]]
    if clock := re.fullmatch(r"([01]?\d|2[0-3]):([0-5]\d)", text):
        return today.replace(hour=int(clock[1]), minute=int(clock[2])).timestamp()
    for form in FORMS:
        try:
            return datetime.strptime(text, form).timestamp()
        except ValueError:
            continue
    raise ValueError(f"invalid time {text!r}; use a form such as {WHEN}")


def as_text(events: Iterable[Event]) -> Iterator[str]:
    """Yield a line per event. The first critical event of each kind is followed by its explanation."""
    explained: set[Kind] = set()
    for each in collapse_repeats(events, time.time()):
        when = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(each.clock))
        yield f"{when}  {'!' if each.critical else ' '} {printable(each.text)}"
        if each.critical and each.kind not in explained:
            explained.add(each.kind)
            yield f"{'':23}{each.kind.meaning}"
            yield f"{'':23}{each.kind.advice}"


def as_json(events: Iterable[Event]) -> str:
    """Format the events as a JSON list, oldest first."""
    return json.dumps(
        [
            {
                "time": each.clock,
                "kind": each.kind.name.lower(),
                "text": each.text,
                "grave": each.critical,
                "meaning": each.kind.meaning,
                "advice": each.kind.advice,
            }
            for each in events
        ],
        indent=2,
    )
