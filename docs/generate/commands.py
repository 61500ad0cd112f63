"""Generates the table of docs/reference/commands.md: python -m docs.generate.commands"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from aisexec_tools.monitoring.exporter.document import page_with

DOCS: Final = Path(__file__).parents[1]
PAGE: Final = DOCS / "reference" / "commands.md"


def programs() -> Iterator[str]:
    """Yield the table of the manual pages, from their NAME sections."""
    yield from ("| Manual page | Subject |", "|---|---|")
    for path in sorted((DOCS / "man").glob("*.[58]"), key=lambda path: path.stem):
        found = re.search(r"^\.SH NAME\n.*? \\- (.*)", path.read_text("utf-8"), re.M)
        assert found, f"{path} has no NAME section"
        subject = found[1].replace("\\-", "-")
        yield f"| [{path.stem}({path.suffix[1:]})](../man/{path.name}) | {subject} |"


def updated(text: str) -> str:
    """Return the page with a current table."""
    return page_with(text, "programs", programs())


if __name__ == "__main__":
    PAGE.write_text(updated(PAGE.read_text("utf-8")), "utf-8")
