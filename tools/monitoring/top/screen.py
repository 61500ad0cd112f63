"""Draw the aisexec-top screen with rich."""

from __future__ import annotations

import time
from collections.abc import Sequence
from types import TracebackType
from typing import Self

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

from aisexec_tools.monitoring.top import text as top_text
from aisexec_tools.monitoring.top.state import Reading
from aisexec_tools.monitoring.top.timeline import Timeline, collapse_repeats

FIXED_LINES = 15
"""Screen lines taken by frames, headings and the summary, which are always shown."""
SERVICE_LINES_MIN = 9
"""Lines for services and their advice on a small screen, which cuts off the statistics instead."""
STATE_STYLES = {
    "healthy": "green", "online": "green", "degraded": "yellow", "unknown": "bold yellow",
    "failed": "bold red", "lost": "bold red", "starting": "yellow", "moving": "yellow",
}  # fmt: skip
LINK_STYLES = {"up": "green", "down": "bold red"}


class Screen:
    """A context manager that takes over the terminal and restores it on exit."""

    def __init__(self) -> None:
        self._console = Console()
        self._live = Live(console=self._console, screen=self._console.is_terminal, auto_refresh=False)

    def __enter__(self) -> Self:
        self._live.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._live.stop()

    def show(self, timeline: Timeline) -> None:
        self._live.update(picture(timeline, self._console.height), refresh=True)


def picture(timeline: Timeline, height: int) -> RenderableType:
    """Lay out as much as fits in `height` lines. Services get space first, then nodes and the rest."""
    reading = timeline.now
    if reading is None:
        return Panel(_events(timeline, height - 2), title="daemon not running", border_style="red")
    room = max(height - FIXED_LINES, 6)
    services, used = _services(reading, max(SERVICE_LINES_MIN, room // 2))
    room = max(room - used, 6)
    nodes = top_text.node_rows(timeline)
    shown_nodes = nodes[: max(3, room - 6)]
    room = max(room - len(shown_nodes), 6)
    links = top_text.link_rows(timeline)
    shown_links = links[: max(2, room // 3)]
    if links:
        room = max(room - len(shown_links) - 1, 4)
    more = []
    for part in top_text.more_tables(reading):
        shown = part.rows[: max(1, room // 4)]
        room = max(room - len(shown) - 2, 4)
        more.append(_plain(part.title, part.columns, shown))
    events = min(len(timeline.events), max(3, room // 2))
    clients = top_text.client_rows(timeline, max(room - events, 1))
    return Group(
        Panel(_facts(top_text.facts(reading)), title=Text(top_text.headline(reading)), title_align="left"),
        *services,
        _nodes(shown_nodes, len(nodes)),
        *([_links(shown_links, len(links))] if links else []),
        *more,
        _clients(clients, reading.connections),
        Panel(_events(timeline, events), title="events", title_align="left"),
        _facts(top_text.traffic_facts(reading, timeline.rates())),
    )


def _services(reading: Reading, room: int) -> tuple[list[RenderableType], int]:
    """Return the services that fit in `room` lines with their advice, and the number of lines used."""
    if not reading.health.services:
        return [], 0
    table = _table(top_text.SERVICE_COLUMNS, f"services: {top_text.counts(reading.health)}")
    advice: list[str] = []
    services = top_text.worst_first(reading.health)
    for service, row in zip(services, top_text.service_rows(reading), strict=True):
        lines = top_text.advice(service)
        if table.row_count + len(advice) + 1 + len(lines) > room and table.row_count:
            break
        table.add_row(*_cells(row, 1))
        advice += lines
    return [table, *map(Text, advice)], 2 + table.row_count + len(advice)


def _cells(row: Sequence[str], state: int) -> list[Text]:
    """Return a row's cells, with a colour for the state in column `state`."""
    style = STATE_STYLES.get(row[state], "")
    return [Text(cell, style=style if index == state else "") for index, cell in enumerate(row)]


def _facts(facts: Sequence[top_text.Fact]) -> RenderableType:
    table = Table.grid(padding=(0, 2))
    for fact in facts:
        table.add_row(
            Text(fact.label, style="bold"), Text(fact.text, style="bold red" if fact.critical else "")
        )
    return table


def _nodes(rows: Sequence[Sequence[str]], total: int) -> RenderableType:
    table = _table(top_text.NODE_COLUMNS, f"{total} nodes" if total > len(rows) else None)
    table.columns[-1].ratio = 1  # on a narrow screen, shorten the reason and not the state
    for row in rows:
        table.add_row(*_cells(row, 2))
    return table


def _links(rows: Sequence[Sequence[str]], total: int) -> RenderableType:
    table = _table(top_text.LINK_COLUMNS, f"{total} links" if total > len(rows) else None)
    for row in rows:
        style = LINK_STYLES[row[3]]
        table.add_row(*(Text(cell, style=style if index == 3 else "") for index, cell in enumerate(row)))
    return table


def _clients(rows: Sequence[Sequence[str]], connections: int) -> RenderableType:
    return _plain(f"{connections} connections", top_text.CLIENT_COLUMNS, rows)


def _plain(title: str, columns: Sequence[str], rows: Sequence[Sequence[str]]) -> RenderableType:
    table = _table(columns, title)
    for row in rows:
        table.add_row(*map(Text, row))
    return table


def _table(columns: Sequence[str], title: str | None) -> Table:
    table = Table(title=title, title_justify="left", box=None, expand=True, header_style="dim")
    for column in columns:
        table.add_column(column, justify="right" if column in top_text.NUMERIC else "left", no_wrap=True)
    return table


def _events(timeline: Timeline, number: int) -> RenderableType:
    latest = collapse_repeats(timeline.events, time.time())[-number:] if number > 0 else []
    return Group(*(Text(top_text.event_line(each), style="red" if each.critical else "") for each in latest))
