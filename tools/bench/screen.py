"""Print the results of aisexec-bench."""

from __future__ import annotations

import json
from collections.abc import Sequence


class Screen:
    """Prints tables, or JSON lines with --json."""

    def __init__(self, *, as_json: bool) -> None:
        self._json = as_json
        self._columns: tuple[str, ...] = ()

    def print_text(self, text: str) -> None:
        """Print a line of text, unless the output is JSON."""
        if not self._json:
            print(text, flush=True)

    def row(self, columns: tuple[str, ...], cells: Sequence[str]) -> None:
        """Print a table row, preceded by the header if the columns have changed."""
        if columns != self._columns:
            self._columns = columns
            self.print_text("\n" + " ".join(f"{column:>12}" for column in columns))
        self.print_text(" ".join(f"{cell:>12}" for cell in cells))

    def record(self, **figures: object) -> None:
        """Print a JSON line if the output is JSON."""
        if self._json:
            print(json.dumps(figures), flush=True)
