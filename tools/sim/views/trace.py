"""Formats a run as a text timeline, with one column per node and one event per line.

The text does not depend on the terminal or the machine: two traces of one plan are identical.
"""

from __future__ import annotations

from collections.abc import Sequence
from textwrap import wrap

from aisexec_tools.sim.cluster.run import Result
from aisexec_tools.sim.views.moments import Moment, moments

WIDTH = 150
"""The default line width in characters."""

COLUMN_MIN = 24
"""The minimum column width. Lines exceed the requested width rather than go below it."""

COLUMN_MAX = 60

COLUMNS_MAX = 12
"""With more nodes than this, each column shows only a state symbol, and the text goes on the right."""

LEGEND = """\
  |  operational     :  gathering, committing or recovering     =  paused     (blank)  down
  T  transitional configuration     R  regular configuration, by ring id: members; left; joined
  5 delivered: 1.4..1.8   Totem messages 4 to 8 of node 1;    1004#2  message 2 of program 1004
  *  shows the violation
"""


def trace(result: Result, *, width: int = WIDTH) -> str:
    """Return a run's timeline. States, faults and log lines appear only if the run was traced."""
    sheet = _Sheet(result.plan.nodes, width)
    parts = [_head(result), LEGEND, sheet.head()]
    parts.extend(sheet.line(moment) for moment in moments(result))
    parts.append(_tail(result))
    return "\n".join(part.rstrip("\n") for part in parts) + "\n"


def _head(result: Result) -> str:
    plan = result.plan
    lines = plan.with_steps(()).text().splitlines()
    return "\n".join([*lines, f"steps {len(plan.steps)}, see aisexec-sim --print-plan", ""])


def _tail(result: Result) -> str:
    history = result.history
    settled = f"settled at {history.settled_at:.6f}" if history.settled_at is not None else "not settled"
    lines = [
        "",
        f"healed at {history.healed_at:.6f}, {settled} (by {history.must_settle_by:.6f} at the latest), "
        f"ended at {history.ended_at:.6f}, {result.events} events, {len(history.records)} records",
        f"FAILED: {result.what}" if result.failed else "no violation found",
    ]
    if result.violation is not None:
        lines.extend(f"  {record}" for record in result.violation.evidence)
    if result.crash:
        lines.extend("  " + line for line in result.crash.splitlines())
    return "\n".join(lines)


class _Sheet:
    """Lays out the columns and tracks each node's state symbol."""

    def __init__(self, nodes: Sequence[int], width: int) -> None:
        self._nodes = tuple(nodes)
        self._place = {node: i for i, node in enumerate(self._nodes)}
        self._signs = [" "] * len(self._nodes)
        self._paused: dict[int, str] = {}
        """The symbol to restore when a paused node resumes, by column."""
        self._time = -1.0
        self._narrow = len(nodes) > COLUMNS_MAX
        wanted = (width - len(_time(0.0))) // max(1, len(nodes)) - 1
        self._column = 1 if self._narrow else max(COLUMN_MIN, min(COLUMN_MAX, wanted))
        self._note = max(COLUMN_MIN, width - len(_time(0.0)) - 2 * len(nodes))

    def head(self) -> str:
        """Return the column headings. Node ids are written vertically in narrow columns."""
        if not self._narrow:
            return self._row("", [f"node {node}" for node in self._nodes])
        names = [str(node) for node in self._nodes]
        longest = max(map(len, names))
        rows = [[name.rjust(longest)[i] for name in names] for i in range(longest)]
        return "\n".join(self._row("node" if i == 0 else "", row) for i, row in enumerate(rows))

    def line(self, moment: Moment) -> str:
        """Format one entry, wrapping it to the column width."""
        time = "" if moment.at == self._time else _time(moment.at)
        self._time = moment.at
        if moment.node is None or moment.node not in self._place:
            return self._across(time, moment)
        place = self._place[moment.node]
        self._learn(place, moment)
        text = f"* {moment.text}" if moment.is_evidence else moment.text
        if self._narrow:
            return self._noted(time, place, f"{moment.node}: {text}")
        rows = []
        for piece in wrap(text, self._column, subsequent_indent="  ") or [""]:
            cells = list(self._signs)
            cells[place] = piece
            rows.append(self._row(time, cells))
            time = ""
        return "\n".join(rows)

    def _across(self, time: str, moment: Moment) -> str:
        """Format a cluster-wide entry across all columns."""
        mark = "***" if moment.is_evidence else "---"
        return f"{time:>{len(_time(0.0))}} {mark} {moment.text} {mark}"

    def _noted(self, time: str, place: int, text: str) -> str:
        rows = []
        for number, piece in enumerate(wrap(text, self._note, subsequent_indent="  ") or [""]):
            cells = list(self._signs)
            if number == 0:
                cells[place] = "#"
            rows.append(f"{self._row(time if number == 0 else '', cells)} {piece}")
        return "\n".join(rows)

    def _row(self, time: str, cells: Sequence[str]) -> str:
        row = " ".join(cell.ljust(self._column) for cell in cells)
        return f"{time:>{len(_time(0.0))}} {row}".rstrip()

    def _learn(self, place: int, moment: Moment) -> None:
        match moment.kind:
            case "life":
                self._paused.pop(place, None)
                self._signs[place] = ":" if moment.text.startswith("starts") else " "
            case "state":
                self._enter(place, ":")
            case "configuration" if moment.text.startswith("R "):
                self._enter(place, "|")
            case "fault" if moment.text.startswith("PAUSES"):
                if self._signs[place] not in " =":
                    self._paused[place] = self._signs[place]
                    self._signs[place] = "="
            case "fault" if moment.text == "resumes" and place in self._paused:
                self._signs[place] = self._paused.pop(place)

    def _enter(self, place: int, sign: str) -> None:
        if place in self._paused:
            self._paused[place] = sign
        else:
            self._signs[place] = sign


def _time(at: float) -> str:
    return f"{at:10.6f}"
