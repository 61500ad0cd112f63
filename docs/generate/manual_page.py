"""Converts the Markdown of a reference page to the body of a manual page.

It knows headings, paragraphs, bullets, indented examples and tables, and refuses other blocks.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from aisexec_tools.aisctl.manual import escaped

_COMMENT: Final = re.compile(r" ?<!--.*?-->", re.S)
_LINK: Final = re.compile(r"\[([^\]]+)\]\([^)\s]+\)")
_BOLD: Final = re.compile(r"(\*\*|\\\(ga)(.+?)\1")
"""Matches strong text and code, after `escaped`."""

_UNKNOWN: Final = re.compile(r"```|>|\d+\. |!\[|- |####")


def body(markdown: str) -> Iterator[str]:
    """Yield the lines of troff for a page. Its title becomes the heading DESCRIPTION."""
    follows_heading = False
    for block in re.split(r"\n{2,}", _COMMENT.sub("", markdown).strip()):
        lines = block.split("\n")
        if _UNKNOWN.match(block):
            raise ValueError(f"this block cannot be converted to a manual page: {lines[0]}")
        if block.startswith("#"):
            yield _heading(block)
        elif block.startswith("|"):
            yield from _table([re.split(r"\s*(?<!\\)\|\s*", line)[1:-1] for line in lines])
        elif block.startswith("* "):
            for item in re.split(r"^\* ", block, flags=re.M)[1:]:
                yield from (r".IP \(bu 2", _text(item))
        else:
            yield from [] if follows_heading else [".PP"]
            yield from (".EX", *map(escaped, lines), ".EE") if block.startswith("    ") else [_text(block)]
        follows_heading = block.startswith("#")


def _heading(line: str) -> str:
    marks, _, title = line.partition(" ")
    if marks == "#":
        return ".SH DESCRIPTION"
    return f".SH {_text(title.upper())}" if marks == "##" else f".SS {_text(title)}"


def _table(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield an entry for each row, because the cells are too long for the columns of a terminal."""
    head, _, *entries = rows
    for name, *cells in entries:
        described = list(zip(head[1:], cells, strict=True))
        meaning = [cell for title, cell in described if title == "Meaning" or len(cells) == 1]
        others = [f"{title}: {cell}" for title, cell in described if cell and cell not in meaning]
        yield from (".TP", _text(name), "\n.br\n".join(map(_text, meaning + others)))


def _text(markdown: str) -> str:
    text = escaped(_LINK.sub(r"\1", " ".join(markdown.split())).replace("\\|", "|"))
    text = _BOLD.sub(lambda found: r"\fB" + found[2].replace(r"\(ga", "") + r"\fR", text)
    return "".join(one if one.isascii() else rf"\[u{ord(one):04X}]" for one in text)
