"""Parse amf.conf: `name = value` lines, and blocks that open with `word name {`, `Class = name {` or `word
{`.

An unquoted `#` at the start of a line or after white space starts a comment.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from aisexec.config.encoding import unreadable, without_mark
from aisexec.config.limits import FILE_SIZE_MAX, SECTION_DEPTH_MAX, SYNTAX_ERRORS_MAX
from aisexec.config.problems import Problems, Where
from aisexec_ipc.structure import NamedTuple

_CODE = re.compile(r"""(?:[^"'#]|"[^"]*"|'[^']*'|["']|(?<!\s)#)*""")
_HEAD = re.compile(r"(?P<word>\w+)(?:\s*=\s*|\s+|$)(?P<name>[^{}]*?)\s*")
_ALERT_LINE = re.compile(r"alert\s*[=:]")
"""Matches an alert of one line, whose URL or command may contain braces."""
QUOTED = re.compile(r""""(?:\\.|[^"\\])*"|'[^']*'|\\.""")
_FOREIGN_COMMENT = re.compile(r"^(?://|/\*|;(?=.))|(?<=[\s;])(?://(?!\S)|/\*(?=\s[^*]*\*/$))")
"""Matches the start of a comment of other formats, but not //server/share."""

FIND_ACTIONS = frozenset({"-exec", "-execdir"})
"""The options of find(1) whose command ends with a semicolon."""

BLOCKS = frozenset(
    {
        "service", "group", "unit", "component", "protection", "serviceinstance", "node_check", "alert",
        "safAmfCluster", "safAmfNode", "safApp", "safSg", "safSu", "safComp", "safHealthcheckKey", "safSi",
        "safRankedSu", "safDepend", "safCsi", "safCSIAttr", "safCSType", "saAmfCsiDependencies",
        "saAmfCompCsTypes", "saAmfCompCmdEnv",
    }
)  # fmt: skip
"""The keywords that open a block. After any other word, a brace is part of the value."""


class Item(NamedTuple):
    """A `key = value` line. The value is empty if the line has no `=`."""

    key: str
    value: str
    where: Where


@dataclass(slots=True)
class Block:
    """A parsed block with its lines and nested blocks, in file order."""

    word: str
    name: str
    where: Where
    items: list[Item] = field(default_factory=list)
    blocks: list[Block] = field(default_factory=list)

    def named(self, word: str) -> Iterator[Block]:
        """Yield the direct child blocks that open with the given keyword."""
        return (block for block in self.blocks if block.word == word)


def parse(data: bytes, file: str, problems: Problems) -> Block:
    """Parse a file's contents into a tree. Invalid lines are reported and skipped; nothing is raised."""
    root = Block("", "", Where(file))
    if len(data) > FILE_SIZE_MAX:
        problems.error(root.where, f"the file has {len(data)} bytes; the limit is {FILE_SIZE_MAX}")
        return root
    if reason := unreadable(data):
        problems.error(root.where, *reason)
        return root
    parser = _Parser(root, problems)
    lines = without_mark(data).decode("utf-8", "backslashreplace").splitlines()
    begun, begins = "", 0
    """The text so far and the first line number of a line that is continued with a backslash."""
    for number, line in enumerate(lines, start=1):
        if len(problems.errors) >= SYNTAX_ERRORS_MAX:
            problems.error(Where(file, number), "too many errors, the rest of the file was not read")
            return root
        text = begun + code_of(line).strip()
        begins = begins if begun else number
        begun = f"{text[:-1].rstrip()} " if text.endswith("\\") and number < len(lines) else ""
        if not begun:
            parser.line(text, Where(file, begins))
    parser.end()
    return root


def code_of(line: str) -> str:
    """Return a line without its comment."""
    found = _CODE.match(f" {line}")
    assert found is not None
    return found[0][1:]


def _is_head(text: str) -> bool:
    """Return True if a line would open a block if it ended with a brace."""
    found = _HEAD.fullmatch(text)
    return found is not None and found["word"] in BLOCKS and not _ALERT_LINE.match(text)


class _Parser:
    def __init__(self, root: Block, problems: Problems) -> None:
        self._open = [root]
        self._problems = problems
        self._previous = ""
        """The text of the previous line if that was an item."""

    def line(self, text: str, where: Where) -> None:
        """Parse one logical line, or the rest of a line after a brace."""
        word = text.split("=")[0].split("{")[0].split()
        if not text:
            return
        previous, self._previous = self._previous, ""
        if text.split()[0] == "{" and (text == "{" or _is_head(previous)):
            self._begin_late(previous, where)
            self.line(text[1:].strip(), where)
        elif text.startswith("}"):
            self._close(where)
            self.line(text[1:].strip(), where)
        elif "{" in text and word and word[0] in BLOCKS and not _ALERT_LINE.match(text):
            head, _, rest = text.partition("{")
            self._begin(head.strip(), where)
            self.line(rest.strip(), where)
        elif text.endswith("}") and text.count("}") > text.count("{"):
            self.line(text[:-1].strip(), where)
            self._close(where)
        elif text.endswith("{"):
            known = ", ".join(sorted(BLOCKS))
            self._problems.error(where, f"unknown block {text[:-1].strip()!r}", f"valid blocks: {known}")
            self._begin("service ?", where)
        else:
            key, _, value = text.partition("=")
            self._open[-1].items.append(Item(key.strip(), value.strip(), where))
            self._previous = text
            self._warn_of_other_formats(text, where)

    def _warn_of_other_formats(self, text: str, where: Where) -> None:
        """Warn of what ends a line in other formats. It is no error, because a value may contain it."""
        bare = QUOTED.sub("''", text)
        if found := _FOREIGN_COMMENT.search(bare):
            what = f"{found[0]!r} does not start a comment in amf.conf, so the text after it is read too"
            self._problems.cause(where, what, "write '#'")
        elif bare.endswith(";") and not FIND_ACTIONS.intersection(bare.split()):
            what = "';' does not end a line in amf.conf, so it is read as part of the last word"
            self._problems.cause(where, what, "remove it, or put it in quotes if a program needs it")

    def _begin_late(self, previous: str, where: Where) -> None:
        """Report a brace that begins a line, and open its block so that no further errors follow."""
        what = "'{' must be on the same line as the name of its block"
        if _is_head(previous):
            head = self._open[-1].items.pop()
            self._problems.error(where, what, f"move it to the end of line {head.where.line}")
            self._begin(previous, head.where)
        else:
            self._problems.error(where, what, "write it as in 'service NAME {'")
            self._begin("service ?", where)

    def _begin(self, head: str, where: Where) -> None:
        found = _HEAD.fullmatch(head)
        word, name = (found["word"], found["name"]) if found else (head, "")
        block = Block(word, name, where)
        if len(self._open) <= SECTION_DEPTH_MAX:
            self._open[-1].blocks.append(block)
        else:
            self._problems.error(where, f"blocks are nested deeper than {SECTION_DEPTH_MAX}")
        self._open.append(block)

    def _close(self, where: Where) -> None:
        if len(self._open) == 1:
            self._problems.error(where, "unexpected '}'", "remove it, or open the block that it closes")
        else:
            self._open.pop()

    def end(self) -> None:
        for block in self._open[1:]:
            self._problems.error(block.where, f"block {block.word} {block.name} is not closed", "write '}'")
