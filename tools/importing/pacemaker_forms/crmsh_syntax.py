"""Split crmsh text into statements and words, and read the parts that several statements share."""

from __future__ import annotations

import re
import shlex
from collections import deque
from collections.abc import Collection, Iterator
from typing import Final

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.pacemaker_forms.tree import (
    COMPARISONS,
    EXISTENCE_TESTS,
    SAVE_CIB,
    VALUE_TYPES,
    Tree,
    Word,
    check_length,
    is_shell_prompt,
    without_secrets,
)
from aisexec_tools.importing.reading import UnreadableError

SAVE: Final = "save it again: crm configure show > FILE"

OBSCURED: Final = "******"
"""What crmsh prints instead of a password."""

_PROMPT: Final = re.compile(r"crm\([^)]*\)[^\s#>$]*\s*[#>$]\s*|(?:sudo\s+)?crm configure ")
_WORD: Final = re.compile(r"""(?:[^\s"'\\]+|\\.|"(?:[^"\\]|\\.)*"|'[^']*')+|(\S)""", re.S)
_SCORE: Final = re.compile(r"([+-]?)(?:(\d+)|inf|infinity)", re.I)
_NAMED_SCORES: Final = {"mandatory": "INFINITY", "advisory": "0"}
_DATE_FIELDS: Final = (
    "hours", "minutes", "seconds", "days", "monthdays", "weekdays", "yeardays", "months", "weeks", "years",
    "weekyears", "moon",
)  # fmt: skip


def statements(tree: Tree) -> Iterator[tuple[int, str]]:
    """Yield each statement with its first line. A newline stands for each line that is continued."""
    parts: list[str] = []
    first = length = 0
    for number, raw in enumerate(tree.lines, start=1):
        line = raw.strip()
        if prompt := _PROMPT.match(line):
            line = line[prompt.end() :]
        if not line or line.startswith("#"):
            parts += [""] if parts else []
        elif not parts and is_shell_prompt(line):
            tree.remark(line, number).ignore("a shell prompt")
        else:
            if not parts:
                first, length = number, 0
            length += len(line)
            check_length(length, first)
            parts.append(line.removesuffix("\\"))
            if not line.endswith("\\"):
                yield first, "\n".join(parts)
                parts = []
    if parts:
        raise UnreadableError(first, "the file is truncated: its last line ends with a backslash", SAVE)


def score(text: str) -> str | None:
    """Return a score as the CIB spells it, or None if the text is not a score."""
    found = _SCORE.fullmatch(text)
    return f"{found[1]}{found[2] or 'INFINITY'}" if found else _NAMED_SCORES.get(text.lower())


class Statement:
    """The words of a statement that have not been read yet."""

    def __init__(self, tree: Tree, first: int, text: str) -> None:
        self.tree = tree
        self.first = first
        self._text = text
        self.words: deque[Word] = deque()
        line, offset = first, 0
        for found in _WORD.finditer(text):
            line += text.count("\n", offset, found.start())
            offset = found.start()
            if found[1]:
                raise UnreadableError(line, "no closing quotation", "close the quotes")
            word = found[0].replace("\n", " ")
            if re.search(r"[\"'\\]", word):
                word = "".join(shlex.split(word))
            self.words.append(Word(word, line))

    @property
    def next(self) -> str:
        """The next word, or an empty string at the end."""
        return self.words[0].text if self.words else ""

    def is_at(self, keywords: Collection[str]) -> bool:
        """Return True at the end of the statement or before one of the keywords."""
        return not self.words or self.next.lower() in keywords

    def take(self) -> Word:
        """Return the next word. Raise UnreadableError if there is none."""
        if not self.words:
            quoted = without_secrets(" ".join(self._text.split()))[:80]
            raise UnreadableError(self.first, f"{quoted!r} is not complete", SAVE)
        return self.words.popleft()

    def accept(self, *keywords: str) -> Word | None:
        """Take the next word if it is one of the keywords."""
        return self.take() if self.words and self.next.lower() in keywords else None

    def take_as(self, element: Element, name: str) -> None:
        """Take the next word as the value of an attribute."""
        self.tree.set(element, name, *self.take())

    def skip(self, element: Element, until: Collection[str] = ()) -> None:
        """Add the words before the next keyword to an element as unknown input."""
        while not self.is_at(until):
            self.tree.unknown(element, self.take())

    def options(self, element: Element, *names: str) -> None:
        """Take the following `name=value` words as attributes, if they have one of the names."""
        while "=" in self.next and self.next.partition("=")[0].lower() in names:
            word = self.take()
            self.tree.set_pair(element, Word(word.text.removeprefix("$"), word.line))

    def label(self) -> Word | None:
        """Take the next word if it ends with a colon, and return it without the colon."""
        if not self.next.endswith(":") or "=" in self.next:
            return None
        word = self.take()
        return Word(word.text[:-1], word.line)

    def set_score(self, element: Element, word: Word) -> None:
        """Set a score. Any other word names the node attribute that holds the score."""
        value = score(word.text)
        self.tree.set(element, "score" if value else "score-attribute", value or word.text, word.line)

    def nvset(self, element: Element, until: Collection[str]) -> None:
        """Read `[$id=ID] [SCORE:] [rule ...] name=value ...` into an attribute set."""
        self.options(element, "$id", "$id-ref")
        if label := self.label():
            self.set_score(element, label)
        while not self.is_at(until):
            if self.next.lower() == "rule":
                self.rule(element)
            else:
                self._nvpair(element, self.take())

    def _nvpair(self, parent: Element, word: Word) -> None:
        name, equals, value = word.text.partition("=")
        if name.startswith("@") and not equals:
            reference, _, name = name[1:].partition(":")
            attributes = {"id-ref": reference} | ({"name": name} if name else {})
            self.tree.add(parent, "nvpair", word.line, attributes)
        elif not name or not equals or (name.startswith("$") and ":" not in name):
            self.tree.unknown(parent, word)
        else:
            identifier, _, name = name[1:].partition(":") if name.startswith("$") else ("", "", name)
            pair = self.tree.nvpair(parent, name, value, word.line)
            if identifier:
                self.tree.set(pair, "id", identifier, word.line)
            if value == OBSCURED:
                pair.refuse(f"crmsh has hidden the value; {SAVE_CIB}")

    def rule(self, parent: Element) -> None:
        """Read `rule [$id=ID] [$role=ROLE] [SCORE:] EXPRESSION [and|or EXPRESSION ...]`."""
        rule = self.tree.add(parent, "rule", self.take().line)
        self.options(rule, "$id", "$id-ref", "$role", "role")
        if "id-ref" in rule.attributes:
            return
        self.set_score(rule, self.label() or Word("inf", rule.line))
        self._expression(rule)
        operator = self.next.lower()
        if operator == "or":
            self.tree.set(rule, "boolean-op", operator, self.words[0].line)
        while word := self.accept("and", "or"):
            if word.text.lower() != operator:
                self.tree.unknown(rule, word)
            self._expression(rule)

    def _expression(self, rule: Element) -> None:
        first = self.take()
        if first.text.lower() == "date":
            self._date(self.tree.add(rule, "date_expression", first.line))
            return
        if first.text.lower() in EXISTENCE_TESTS:
            attributes = {"attribute": self.take().text, "operation": first.text.lower()}
            self.tree.add(rule, "expression", first.line, attributes)
            return
        kind, _, operation = self.next.lower().rpartition(":")
        if operation not in COMPARISONS or kind not in ("", *VALUE_TYPES):
            self.tree.unknown(rule, first, self.take())
            return
        self.take()
        attributes = {"attribute": first.text, "operation": operation, "value": self.take().text}
        if kind:
            attributes["type"] = kind
        if source := re.fullmatch(r"(\w+)\{(\S+)\}", attributes["value"]):
            attributes["value-source"], attributes["value"] = source.groups()
        self.tree.add(rule, "expression", first.line, attributes)

    def _date(self, element: Element) -> None:
        word = self.take()
        operation = {"in": "in_range", "spec": "date_spec"}.get(word.text.lower(), word.text.lower())
        if operation not in ("lt", "gt", "in_range", "date_spec"):
            self.tree.unknown(element, word)
            return
        self.tree.set(element, "operation", operation, word.line)
        if operation in ("lt", "gt"):
            self.take_as(element, "end" if operation == "lt" else "start")
            return
        self.options(element, "start", "end")
        if self.next.partition("=")[0] in _DATE_FIELDS:
            tag = "duration" if operation == "in_range" else "date_spec"
            self.options(self.tree.add(element, tag, self.words[0].line), *_DATE_FIELDS)
