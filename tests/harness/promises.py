"""Reads the promise markers in the manual, and the table that says how each promise is checked."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.harness.pages import PAGES, ROOT

TABLE = ROOT / "docs" / "internals" / "promises.md"
GUARANTEES = ROOT / "docs" / "reference" / "guarantees.md"
"""The operators' guarantees. All of its sections need markers."""

MANUAL = [page for page in PAGES if page != TABLE]

SECTION = "What is guaranteed"
"""Every paragraph, list item and table row under this heading must end with a marker."""

PROMISE = re.compile(r"<!-- promise: ([\w-]+) -->")
NO_PROMISE = "<!-- no promise -->"
"""The marker for text that gives advice or states a limitation."""


class Row(NamedTuple):
    """One promise in the table."""

    page: Path
    identifier: str
    checks: tuple[str, ...]
    """The checker properties and the tests that verify the promise."""
    mutations: tuple[str, ...]
    """The planted faults that those checkers must detect."""


def rows() -> Iterator[Row]:
    """Yield the table's rows. Each belongs to the page that the preceding heading links to."""
    page = None
    for line in TABLE.read_text(encoding="utf-8").splitlines():
        if heading := re.match(r"## .*\((\S+\.md)(#\S+)?\)", line):
            page = (TABLE.parent / heading[1]).resolve()
        elif page and line.startswith("| ") and not line.startswith("| promise "):
            identifier, checks, mutations = line.strip("| ").split(" | ")
            yield Row(page, identifier.strip("`"), _names(checks), _names(mutations))


def _names(cell: str) -> tuple[str, ...]:
    return tuple(name.strip("` ") for name in cell.split(", ") if name.strip("` -"))


def unmarked(text: str, *, all_sections: bool = False) -> list[str]:
    """Return the paragraphs, list items and table rows under SECTION that do not end with a marker."""
    if all_sections:
        section = text[text.index("\n## ") :]
    else:
        section = text.partition(f"\n## {SECTION}\n")[2].partition("\n## ")[0]
    section = re.sub(r"^(#+ .*|\|.*\n\|-.*)$", "", section, flags=re.M)  # headings and table headers
    statements = [part.rstrip("|\n ").lstrip("\n") for part in re.split(r"\n\n|\n(?=[|*] )", section)]
    return [
        statement
        for statement in statements
        if statement
        and not statement.startswith("    ")  # a code block
        and not re.search(rf"({PROMISE.pattern}|{NO_PROMISE})\Z", statement)
    ]
