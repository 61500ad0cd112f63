"""Format the tables of all commands."""

from __future__ import annotations

import sys
from collections.abc import Callable, Container, Iterable, Sequence
from itertools import repeat

from libais._common.sa_types import decode


def shown(name: bytes) -> str:
    """Decode a name for display, escaping unprintable characters so that it stays on one line."""
    text = decode(name)
    return text if text.isprintable() else repr(text)[1:-1]


def plain(text: str) -> str:
    """Escape what a terminal would interpret. Line feeds and tabs stay."""
    if text.replace("\n", "").replace("\t", "").isprintable():
        return text
    return "".join(one if one.isprintable() or one in "\n\t" else ascii(one)[1:-1] for one in text)


def cell(text: str) -> str:
    """Escape what a terminal would interpret, and keep the text on one line."""
    return text if text.isprintable() else plain(text).replace("\n", "\\n").replace("\t", "\\t")


def aligned(
    head: Sequence[str],
    rows: Iterable[Sequence[str]],
    *,
    right: Container[str] = (),
    width: Callable[[str], int] = len,
) -> list[str]:
    """Return the lines of a table. `right` names the right-aligned columns, and `width` measures a cell."""
    return aligned_columns(list(zip(head, *rows, strict=True)), right=right, width=width)


def aligned_columns(
    columns: Sequence[Sequence[str]], *, right: Container[str] = (), width: Callable[[str], int] = len
) -> list[str]:
    """Do as `aligned` does, for columns that begin with their heads."""
    padded: list[Iterable[str]] = []
    for column in columns:
        pad = str.rjust if column[0] in right else str.ljust
        if len(padded) == len(columns) - 1 and pad is str.ljust:
            padded.append(column)  # no line ends with spaces
        elif all(map(str.isascii, column)):
            padded.append(map(pad, column, repeat(max(map(len, column)))))
        else:
            widths = list(map(width, column))
            room = max(widths)
            lengths = [room + len(text) - cells for text, cells in zip(column, widths, strict=True)]
            padded.append(map(pad, column, lengths))
    return list(map(str.rstrip, map("  ".join, zip(*padded, strict=True))))


def print_table(head: Sequence[str], rows: Sequence[Sequence[str]], if_empty: str = "") -> None:
    """Print a table with aligned columns. Without rows, a terminal gets `if_empty`, and a script nothing."""
    if rows:
        columns = zip(head, *rows, strict=True)
        escaped = [one if "".join(one).isprintable() else list(map(cell, one)) for one in columns]
        print("\n".join(aligned_columns(escaped)))
    elif if_empty and sys.stdout.isatty():
        print(if_empty)
