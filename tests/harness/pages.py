"""Extracts the code blocks from the manual, so that tests can run them."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parents[2]
PAGES: Final = (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))


class Block(NamedTuple):
    """One code block and its location."""

    page: Path
    line: int
    language: str
    """The language tag of a fenced block, or an empty string for an indented block."""
    text: str

    def __str__(self) -> str:
        return f"{self.page.relative_to(ROOT)}:{self.line}"


def blocks(pages: Sequence[Path] = PAGES) -> Iterator[Block]:
    """Yield the pages' code blocks: fenced ones, and those indented by four columns after a blank line."""
    for page in pages:
        lines = [(number, line) for number, line in enumerate(page.read_text().splitlines(), 1)][::-1]
        previous = ""
        while lines:
            first, line = lines.pop()
            code = []
            if fenced := line.lstrip().startswith("```"):
                while lines and not lines[-1][1].lstrip().startswith("```"):
                    code.append(lines.pop()[1])
                lines.pop()
            elif not previous and line.startswith("    "):
                code.append(line)
                while lines and (not lines[-1][1] or lines[-1][1].startswith("    ")):
                    code.append(lines.pop()[1])
            previous = "" if code else line
            if code:
                language = line.strip("` ") if fenced else ""
                yield Block(page, first, language, textwrap.dedent("\n".join(code)).rstrip() + "\n")
