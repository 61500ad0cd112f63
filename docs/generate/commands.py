"""Generates the tables of docs/reference/commands.md: python -m docs.generate.commands"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from aisexec_tools.aisctl.manual import commands
from aisexec_tools.monitoring.exporter.document import page_with

DOCS: Final = Path(__file__).parents[1]
PAGE: Final = DOCS / "reference" / "commands.md"


def aisctl() -> Iterator[str]:
    """Yield the table of aisctl's commands, from their help."""
    yield from ("| Command | Purpose |", "|---|---|")
    for context in commands():
        yield f"| `{context.command_path}` | {context.command.get_short_help_str(limit=200)} |"


def programs() -> Iterator[str]:
    """Yield the table of the manual pages, from their NAME sections."""
    yield from ("| Manual page | Subject |", "|---|---|")
    for path in sorted((DOCS / "man").glob("*.[58]"), key=lambda path: path.stem):
        found = re.search(r"^\.SH NAME\n.*? \\- (.*)", path.read_text("utf-8"), re.M)
        assert found, f"{path} has no NAME section"
        subject = found[1].replace("\\-", "-")
        yield f"| [{path.stem}({path.suffix[1:]})](../man/{path.name}) | {subject} |"


def updated(text: str) -> str:
    """Return the page with current tables."""
    return page_with(page_with(text, "aisctl", aisctl()), "programs", programs())


if __name__ == "__main__":
    PAGE.write_text(updated(PAGE.read_text("utf-8")), "utf-8")
