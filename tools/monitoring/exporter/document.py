"""Regenerate the manual's statistics, metrics and event tables.

python -m aisexec_tools.monitoring.exporter.document
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

from aisexec_tools.monitoring.exporter.metrics import FACTS
from aisexec_tools.monitoring.exporter.statistics import PREFIX, STATISTICS
from aisexec_tools.monitoring.top.kinds import Kind

MANUAL: Final = Path(__file__).parents[3] / "docs"


def statistics() -> Iterator[str]:
    """Yield the table of all statistics keys and their metrics."""
    yield from ("| key | meaning | metric |", "|---|---|---|")
    for each in STATISTICS:
        yield f"| `{each.written}` | {each.meaning} | {f'`{each.metric}`' if each.metric else ''} |"


def facts() -> Iterator[str]:
    """Yield the table of the metrics that do not come from a statistics key."""
    yield from ("| metric | labels | meaning |", "|---|---|---|")
    yield f"| `{PREFIX}up` |  | 1 while the daemon responds |"
    yield f"| `{PREFIX}reading_age_seconds` |  | Seconds since the exporter last polled the daemon |"
    for fact in FACTS:
        yield f"| `{fact.metric}` | {', '.join(fact.labels)} | {fact.meaning} |"


def kinds() -> Iterator[str]:
    """Yield the table of event kinds."""
    yield from ("| event | what it means | what to do |", "|---|---|---|")
    for kind in Kind:
        yield f"| {kind.template} | {kind.meaning} | {kind.advice or 'Nothing.'} |"


TABLES: Final[dict[str, tuple[str, Callable[[], Iterable[str]]]]] = {
    "statistics": ("reference/statistics.md", statistics),
    "kinds": ("reference/statistics.md", kinds),
    "facts": ("reference/statistics.md", facts),
}
"""The page and the generator of each table, keyed by the name in its marker lines."""


def page_with(text: str, name: str, lines: Iterable[str]) -> str:
    """Replace the lines between the named markers in `text`. Raise ValueError if a marker is missing."""
    begin, end = f"<!-- {name}: begin -->", f"<!-- {name}: end -->"
    before, found_begin, rest = text.partition(begin)
    _, found_end, after = rest.partition(end)
    if not found_begin or not found_end:
        raise ValueError(f"the lines {begin} and {end} are missing")
    return "\n".join((f"{before}{begin}", "", *lines, "", f"{end}{after}"))


if __name__ == "__main__":
    for table, (file, make) in TABLES.items():
        page = MANUAL / file
        page.write_text(page_with(page.read_text("utf-8"), table, make()), "utf-8")
