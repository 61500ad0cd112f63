"""Format the tables of all commands."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence

from libais._common.sa_types import decode


def shown(name: bytes) -> str:
    """Decode a name for display, escaping unprintable characters so that it stays on one line."""
    text = decode(name)
    return text if text.isprintable() else repr(text)[1:-1]


def plain(text: str) -> str:
    """Escape what a terminal would interpret. Line feeds and tabs stay."""
    if text.isprintable():
        return text
    return "".join(one if one.isprintable() or one in "\n\t" else ascii(one)[1:-1] for one in text)


def cell(text: str) -> str:
    """Escape what a terminal would interpret, and keep the text on one line."""
    return plain(text).replace("\n", "\\n").replace("\t", "\\t")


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
        columns.append([pad(text, room + len(text) - width(text)) for text in column])
    return ["  ".join(row).rstrip() for row in zip(*columns, strict=True)]


def print_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print a table with aligned columns, or nothing if there are no rows."""
    if rows:
        print(*aligned(head, [list(map(cell, row)) for row in rows]), sep="\n")
