"""Print aligned tables on a terminal."""

from __future__ import annotations

from collections.abc import Sequence

from libais._common.sa_types import decode


def shown(name: bytes) -> str:
    """Decode a name for display, escaping unprintable characters so that it stays on one line."""
    text = decode(name)
    return text if text.isprintable() else repr(text)[1:-1]


def print_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print a table with aligned columns, or nothing if there are no rows."""
    widths = [max(map(len, column)) for column in zip(head, *rows, strict=True)]
    for row in (head, *rows) if rows else ():
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())
