"""Format the tables of all commands."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence

from libais._common.sa_types import decode


def shown(name: bytes) -> str:
    """Decode a name for display, escaping unprintable characters so that it stays on one line."""
    text = decode(name)
    return text if text.isprintable() else repr(text)[1:-1]


def aligned(
    head: Sequence[str],
    rows: Iterable[Sequence[str]],
    *,
    right: Container[str] = (),
    width: Callable[[str], int] = len,
) -> list[str]:
    """Return the lines of a table. `right` names the right-aligned columns, and `width` measures a cell."""
    columns = []
    for column in zip(head, *rows, strict=True):
        room = max(map(width, column))
        pad = str.rjust if column[0] in right else str.ljust
        columns.append([pad(cell, room + len(cell) - width(cell)) for cell in column])
    return ["  ".join(row).rstrip() for row in zip(*columns, strict=True)]


def print_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print a table with aligned columns, or nothing if there are no rows."""
    if rows:
        print(*aligned(head, rows), sep="\n")
