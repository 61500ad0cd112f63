"""Prints and judges the table of neighbours.

A build's results are a list of rounds. A round has each process's result, by row and by process.
"""

from statistics import median
from typing import NamedTuple

from tests.ordinary.neighbours.rows import BYSTANDERS, PLACES, ROWS

MEDIAN_FACTOR = 1.1
MEDIAN_NOISE = 0.0001
"""A median looks worse if it exceeds the other by this factor and these seconds, in each round."""

LONGEST_FACTOR = 2.0
LONGEST_NOISE = 0.05
"""The same for the longest call, which must exceed the other in most rounds."""

ROUNDS_MIN = 3
"""With fewer rounds, a slower cell is only doubtful."""

LEGEND = """\
A cell has the median and the longest call in milliseconds, and any losses.
The mark * means that it looks worse than before, and ? that more rounds are needed to tell."""


class Cell(NamedTuple):
    """One bystander beside one row, on one build."""

    rounds: list[list[float]]
    """The seconds of each call, for each round in which the bystander did not fail."""
    lost: int

    @property
    def median(self):
        return median(seconds for calls in self.rounds for seconds in calls)

    @property
    def longest(self):
        return max(map(max, self.rounds))

    def __str__(self):
        if not self.rounds:
            return "failed"
        losses = f" lost {self.lost}" if self.lost else ""
        return f"{1000 * self.median:.2f} / {1000 * self.longest:.0f}{losses}"


def bystander(kind, node):
    return f"light-{kind}@{node}"


def cell(rounds, row, process):
    results = [each[row][process] for each in rounds]
    calls = [result["seconds"] for result in results if "seconds" in result]
    return Cell(calls, sum(result.get("lost", 0) for result in results))


def mark(now, before):
    """Return "*" if the cell looks worse than before, "?" if that is doubtful, and otherwise ""."""
    if now.lost > before.lost:
        return "*"
    if not now.rounds or not before.rounds:
        return ""
    pairs = list(zip(now.rounds, before.rounds, strict=False))
    is_slower = _is_slower(now.median, before.median)
    is_always_slower = all(_is_slower(median(ours), median(theirs)) for ours, theirs in pairs)
    is_mostly_longer = 2 * sum(_is_longer(max(ours), max(theirs)) for ours, theirs in pairs) > len(pairs)
    if len(pairs) >= ROUNDS_MIN and (is_always_slower or is_mostly_longer):
        return "*"
    return "?" if is_slower or _is_longer(now.longest, before.longest) else ""


def _is_slower(now, before):
    return now > max(MEDIAN_FACTOR * before, before + MEDIAN_NOISE)


def _is_longer(now, before):
    return now > max(LONGEST_FACTOR * before, before + LONGEST_NOISE)


def faults(rounds):
    """Return a line for each process that has lost data or failed."""
    lines = []
    for number, rows in enumerate(rounds, start=1):
        for row, results in rows.items():
            for process, result in results.items():
                if "error" in result:
                    lines.append(f"{row}, round {number}: {process} failed: {result['error']}")
                elif result.get("lost"):
                    lines.append(f"{row}, round {number}: {process} lost {result['lost']}")
    return lines


def text(now, before):
    """Return a table for each place of the bystanders, and one for the heavy programs themselves."""
    tables = [_bystanders(now, before, node) for node in PLACES]
    return "\n\n".join([LEGEND, *tables, _heavy_programs(now, before)])


def _bystanders(now, before, node):
    lines = [f"Bystanders {PLACES[node]}", _line("", "", BYSTANDERS)]
    for row in now[0]:
        ours, theirs = (
            [cell(rounds, row, bystander(kind, node)) for kind in BYSTANDERS] for rounds in (now, before)
        )
        marked = [f"{one} {mark(one, other)}" for one, other in zip(ours, theirs, strict=True)]
        lines += [_line(row, "now", marked), _line("", "before", theirs)]
    return "\n".join(lines)


def _heavy_programs(now, before):
    lines = ["The heavy programs' own calls per second", _line("", "", ["now", "before"])]
    lines += [_line(row, "", [_rate(now, row), _rate(before, row)]) for row in now[0] if ROWS[row].roles]
    return "\n".join(lines)


def _rate(rounds, row):
    calls = median(sum(result.get("calls", 0) for result in each[row].values()) for each in rounds)
    return f"{calls / ROWS[row].seconds:,.0f}" if calls else "-"


def _line(row, build, cells):
    return f"{row:<20}{build:<8}" + " ".join(f"{each!s:<17}" for each in cells).rstrip()
