"""Parse keepalived.conf into the tree of an import."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from aisexec_tools.importing.accounting import ITSELF, Element, Outcome
from aisexec_tools.importing.keepalived.lines import Directive, Line, Preprocessor

STATEMENTS_MAX: Final = 50_000
"""The most keywords and list entries. One line can hold many."""
BLOCK_DEPTH_MAX: Final = 16
"""The deepest nesting of blocks. keepalived's own keywords need five levels."""

_PIECE: Final = re.compile(r'[{}]|(?:[^{}"\\]++|\\.?|"(?:[^"\\]|\\.)*"|")+')
_QUOTED: Final = re.compile(r'"(?:[^"\\]|\\.)*"')
_WORD: Final = re.compile(r'"([^"]*)"|([^\s"]+|")')
_PLACEHOLDER: Final = re.compile(r"\{\{|\{%|<%|\$\{\w*")
_SECRET: Final = re.compile(r"\b(auth_pass\w*|password)\s.*", re.I)


@dataclass(slots=True, eq=False)
class Statement(Element):
    """A keyword or list entry with its arguments, and the statements of its block."""

    arguments: list[str] = field(default_factory=list)
    source: str = ""
    """The statement as it was written, because commands have their own rules for quotes."""
    position: int = 0
    """The place in the whole configuration. keepalived knows only the definitions that it has read so far."""
    condition: str = ""
    """See `Line.condition`."""
    is_dispensable: bool = False
    """True if a service may run although this statement is not converted."""

    @property
    def value(self) -> str:
        """The first argument, or ""."""
        return self.arguments[0] if self.arguments else ""

    @property
    def outcome(self) -> Outcome:
        return self.outcomes.get(ITSELF, (Outcome.NOT_CONVERTED, ""))[0]

    def statements(self, *keywords: str) -> list[Statement]:
        """Return the statements of the block that have one of the keywords, or all of them."""
        found = self.all(*keywords) if keywords else self.children
        return [one for one in found if isinstance(one, Statement)]

    def subtree(self) -> Iterator[Statement]:
        return (one for one in self.walk() if isinstance(one, Statement))

    def accept(self, arguments: int) -> Statement:
        """Record the statement as converted, unless it has more than this many arguments."""
        self.convert()
        self.limit(arguments)
        return self

    def limit(self, arguments: int) -> None:
        if len(self.arguments) > arguments:
            surplus = "argument" if _SECRET.match(self.source) else repr(self.arguments[arguments][:80])
            self.refuse(f"unexpected {surplus}; keepalived reads one keyword or entry from each line")

    def setting(self, keyword: str, arguments: int = 1) -> Statement | None:
        """Accept and return the statement of the block that has this keyword, if there is one."""
        found = [one.accept(arguments) for one in self.statements(keyword)]
        for one in found[1:]:
            if not one.condition and one.arguments != found[0].arguments:
                one.refuse(f"it contradicts line {found[0].line}")
        return found[0] if found else None

    def entries(self, keyword: str) -> list[Statement]:
        """Accept the lists in the block that have this keyword, and return their unclaimed entries."""
        lists = [one.accept(0) for one in self.statements(keyword)]
        return [entry for one in lists for entry in one.statements() if not entry.is_directive]

    @property
    def is_directive(self) -> bool:
        """True for an include or a parameter's definition, which may be anywhere."""
        return not self.tag

    def number(self, least: float, most: float, index: int = 0, *, decimal: bool = False) -> float | None:
        """Return an argument as a number. If it is none in this range, refuse it and return None."""
        text = self.arguments[index] if index < len(self.arguments) else ""
        pattern = r"[0-9]{1,9}(\.[0-9]{1,6})?" if decimal else r"[-+]?[0-9]{1,9}"
        if re.fullmatch(pattern, text) and least <= float(text) <= most:
            return float(text)
        self.refuse(f"it needs a {'' if decimal else 'whole '}number from {least:g} to {most:g}")
        return None


def parse(text: str, file: str) -> Statement:
    """Return the tree of a file and those that it includes. Raise UnreadableError if it is invalid."""
    root = Statement("", file=file)
    blocks = [(root, Line(file, 0, ""))]
    last: Statement | None = None
    position = 0
    for line in Preprocessor().lines(text, Line(file, 0, "")):
        if isinstance(line, Directive):
            blocks[-1][0].children.append(_directive(line))
            continue
        for piece in _pieces(line):
            if piece == "{":
                if last is None:
                    raise line.error("a block without a name", "write one before '{'")
                if len(blocks) > BLOCK_DEPTH_MAX:
                    raise line.error(f"blocks are nested deeper than {BLOCK_DEPTH_MAX}", "write '}'")
                blocks.append((last, line))
                last = None
            elif piece == "}":
                if len(blocks) == 1:
                    raise line.error("unexpected '}'", "remove it, or open the block that it closes")
                blocks.pop()
                last = None
            else:
                position += 1
                if position > STATEMENTS_MAX:
                    raise line.error(f"there are more than {STATEMENTS_MAX:,} keywords", "import it in parts")
                last = _statement(piece, line, position)
                blocks[-1][0].children.append(last)
    if len(blocks) > 1:
        block, opening = blocks[-1]
        raise opening.error(f"block {block.tag[:80]!r} is not closed", "write '}'")
    return root


def _pieces(line: Line) -> list[str]:
    """Split a line at its unquoted braces."""
    if line.text.startswith("~"):  # The braces of ~LST are not blocks.
        return [line.text[:-1], "{"] if line.text.endswith("{") else [line.text]
    if found := _PLACEHOLDER.search(_QUOTED.sub("", line.text)):
        what = f"this is a template with unfilled placeholders ({found[0][:80]})"
        raise line.error(what, "take the file from /etc/keepalived of a node")
    return [piece for one in _PIECE.findall(line.text) if (piece := one.strip())]


def _statement(source: str, line: Line, position: int) -> Statement:
    keyword, *arguments = (quoted or bare for quoted, bare in _WORD.findall(source))
    text = _SECRET.sub(r"\1 ...", f"{line.condition} {source}".strip())
    statement = Statement(
        keyword or '""', file=line.file, line=line.number, text=text, arguments=arguments, source=source,
        position=position, condition=line.condition,
    )  # fmt: skip
    if source.startswith("~"):
        statement.refuse("~SEQ and ~LST are not expanded; write the lines out")
    return statement


def _directive(directive: Directive) -> Statement:
    line = directive.line
    statement = Statement("", file=line.file, line=line.number, text=line.text)
    if directive.problem:
        statement.refuse(directive.problem)
    statement.convert()
    return statement
