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

from . import text as top_text
from .timeline import Timeline, collapse_repeats

FIXED_LINES = 15
"""Screen lines taken by frames, headings and the summary, which are always shown."""
STATE_STYLES = {"joined": "green", "left": "bold red", "never seen": "yellow"}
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
    """Lay out as much as fits in `height` lines. Nodes get space first, then links, events and clients."""
    reading = timeline.now
    if reading is None:
        return Panel(_events(timeline, height - 2), title="daemon not running", border_style="red")
    room = max(height - FIXED_LINES, 6)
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
    facts = top_text.facts(timeline, reading)
    return Group(
        Panel(_facts(facts), title=Text(top_text.headline(reading)), title_align="left"),
        _nodes(shown_nodes, len(nodes)),
        *([_links(shown_links, len(links))] if links else []),
        *more,
        _clients(clients, reading.connections),
        Panel(_events(timeline, events), title="events", title_align="left"),
    )


def _facts(facts: Sequence[top_text.Fact]) -> RenderableType:
    table = Table.grid(padding=(0, 2))
    for fact in facts:
        table.add_row(
            Text(fact.label, style="bold"), Text(fact.text, style="bold red" if fact.critical else "")
        )
    return table


def _nodes(rows: Sequence[Sequence[str]], total: int) -> RenderableType:
    table = _table(top_text.NODE_COLUMNS, f"{total} nodes" if total > len(rows) else None)
    for row in rows:
        style = STATE_STYLES.get(row[2], "")
        table.add_row(*(Text(cell, style=style if index in (2, 6) else "") for index, cell in enumerate(row)))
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
