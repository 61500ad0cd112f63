"""Arrange pcs output by its indentation, and read the parts that several sections share."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from aisexec_tools.importing.accounting import TEXT_MAX, Element
from aisexec_tools.importing.pacemaker_forms.tree import (
    COMPARISONS,
    DEPTH_MAX,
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

_STEP: Final = 2
"""The indentation of a level in pcs 0.11 and later."""
_WRAP_STEP: Final = 4
"""The indentation of a continuation. pcs wraps lines if standard output or standard error is a terminal."""

_LABEL: Final = re.compile(r"([A-Za-z][A-Za-z /]{0,40}?)(?: \(([a-z ]{1,20})\))?:(?:\s+|$)")
_QUOTED: Final = r""""(?:[^"\\]|\\.)*"|'[^']*'"""
_WORD: Final = re.compile(rf"""\((?:"[^"]*"|[^()"])*\)(?!\S)|(?:[^\s="']+=)?(?:{_QUOTED})(?!\S)|\S+""")
_OPTION: Final = re.compile(r"\(([\w-]+)(?::\s?|=)(\S*)\)")


@dataclass(slots=True)
class Line:
    """A line of output and the lines indented below it."""

    text: str
    number: int
    indent: int
    children: list[Line] = field(default_factory=list)
    is_wrapped: bool = False

    @property
    def label(self) -> str:
        """The words before the colon in lower case, such as `meta attrs`, or an empty string."""
        found = _LABEL.match(self.text)
        return found[1].lower() if found else ""

    @property
    def qualifier(self) -> str:
        """The text in brackets before the colon, such as `expired`."""
        found = _LABEL.match(self.text)
        return found[2] or "" if found else ""

    @property
    def value(self) -> str:
        """The text after the label."""
        found = _LABEL.match(self.text)
        return self.text[found.end() :] if found else self.text

    @property
    def words(self) -> list[Word]:
        """The words after the label."""
        return split(self.value, self.number)

    @property
    def below(self) -> Iterator[Line]:
        """All descendant lines, in order."""
        for child in self.children:
            yield child
            yield from child.below


def outline(tree: Tree) -> list[Line]:
    """Return the outermost lines. Raise UnreadableError if lines are nested too deeply."""
    lines = []
    for number, raw in enumerate(tree.lines, start=1):
        text = raw.strip()
        if is_shell_prompt(text):
            tree.remark(text, number).ignore("a shell prompt")
        elif text and not text.startswith("# "):
            lines.append(Line(text, number, len(raw[: len(raw) - len(raw.lstrip())].expandtabs())))
    may_wrap = any(below.indent == above.indent + _STEP for above, below in pairwise(lines))
    path = [Line("", 0, -_WRAP_STEP - 1)]
    for line in lines:
        if may_wrap and line.indent == path[-1].indent + _WRAP_STEP and not line.label:
            _unwrap(path[-1], line.text)
            continue
        while path[-1].indent >= line.indent:
            path.pop()
        if len(path) > DEPTH_MAX:
            raise UnreadableError(line.number, f"lines are indented more than {DEPTH_MAX} times")
        path[-1].children.append(line)
        path.append(line)
    return path[0].children


def _unwrap(line: Line, rest: str) -> None:
    """Append a continuation. pcs breaks a line at a space, after a hyphen, or within a very long word."""
    is_one_word = " " not in line.text and re.match("[^=]+=[^\"']", line.text[:TEXT_MAX])
    is_split = re.search(r"\w-$", line.text[-2:]) or (is_one_word and "=" not in rest)
    line.text += rest if is_split else f" {rest}"
    line.is_wrapped = True
    check_length(len(line.text), line.number)


def split(text: str, line: int) -> list[Word]:
    """Split text into words. Text in brackets is one word, and so is a quoted value."""
    return [Word(_unquoted(word), line) for word in _WORD.findall(text)]


def _unquoted(word: str) -> str:
    """pcs adds quotes only around a space or an equals sign. Other quotes belong to the value."""
    found = re.fullmatch(rf"""([^\s="'(]+=)?({_QUOTED})""", word)
    if not found or not re.search("[ =]", found[2]):
        return word
    value = found[2][1:-1]
    return (found[1] or "") + (value.replace('\\"', '"') if found[2][0] == '"' else value)


def is_bracketed(word: Word) -> bool:
    return word.text.startswith("(") and word.text.endswith(")")


def is_pair(word: Word) -> bool:
    return "=" in word.text[1:] and not is_bracketed(word)


def unknown(tree: Tree, parent: Element, *lines: Line) -> None:
    """Add lines that the reader does not understand, and those below them."""
    for line in lines:
        tree.unknown(parent, *(Word(one.text, one.number) for one in (line, *line.below)))


def options(tree: Tree, element: Element, words: Sequence[Word]) -> None:
    """Set attributes from `name=value`, `(name:value)` and `(name=value ...)`. Other words are unknown."""
    for word in words:
        if not is_bracketed(word):
            tree.set_pair(element, word)
        elif word.text == "(non-symmetrical)":
            tree.set(element, "symmetrical", "false", word.line)
        elif found := _OPTION.fullmatch(word.text):
            if found[2]:
                tree.set(element, found[1], found[2], word.line)
            elif found[1] != "score":  # pcs prints an absent score as an empty one.
                tree.unknown(element, word)
        else:
            for inner in split(word.text[1:-1].removeprefix("Options:"), word.line):
                tree.set_pair(element, inner)


def name_and_options(tree: Tree, element: Element, words: Sequence[Word]) -> None:
    """Read an optional id, and the options after it."""
    if words and not is_pair(words[0]) and not is_bracketed(words[0]):
        tree.set(element, "id", *words[0])
        words = words[1:]
    options(tree, element, words)


def nvset(tree: Tree, parent: Element, tag: str, line: Line) -> None:
    """Read an attribute set: `Label: name=value ...`, or `Label: ID` above one pair a line."""
    element = tree.add(parent, tag, line.number)
    words = line.words
    if words and not is_pair(words[0]) and all(one.text.startswith("score=") for one in words[1:]):
        name_and_options(tree, element, words)
    else:
        _nvpairs(tree, element, line, may_lack_quotes=not line.children)
    nvset_lines(tree, element, line.children)


def nvset_lines(tree: Tree, element: Element, lines: Sequence[Line]) -> None:
    """Read the rule and the pairs of a set. Older versions print properties as `name: value`."""
    for line in lines:
        if line.label == "rule":
            rule(tree, element, line)
            continue
        if found := re.fullmatch(r"([a-z#][\w.#-]*):(?:\s+(.*))?", line.text):
            value, *rest = (found[2] or "").split() or [""]
            pair = tree.nvpair(element, found[1], value, line.number)
            for word in rest:
                _extend(tree, pair, word)
        elif line.label:
            tree.unknown(element, Word(line.text, line.number))
        else:
            _nvpairs(tree, element, line, may_lack_quotes=False)
        unknown(tree, element, *line.children)


def _extend(tree: Tree, pair: Element, word: str) -> None:
    """Append a word to a value that pcs has printed without quotes."""
    tree.count_unknown(pair.line)
    pair.attributes["value"] += f" {word}"
    pair.text = without_secrets(f"nvpair {pair.get('name')}={pair.get('value')[:TEXT_MAX]}")
    pair.differ("the value has no quotes, so all these words are read as part of it")


def _nvpairs(tree: Tree, element: Element, line: Line, *, may_lack_quotes: bool) -> None:
    """Read `name=value` words. Early pcs 0.9 does not quote spaces, and pcs 0.10 does not escape quotes."""
    last: Element | None = None
    words = line.words
    for index, word in enumerate(words):
        name, _, value = word.text.partition("=")
        if is_pair(word):
            last = tree.nvpair(element, name, value, word.line)
            if line.is_wrapped and " " in value:
                last.differ(f"pcs has wrapped the line, so check the spaces in the value, or {SAVE_CIB}")
        elif last and word.text.startswith("(id:"):
            options(tree, last, [word])
        elif last and may_lack_quotes:
            _extend(tree, last, word.text)
            if word is words[-1] or is_pair(words[index + 1]):
                last.attributes["value"] = re.sub('^"(.*)"$', r"\1", last.get("value"))
        else:
            tree.unknown(element, word)


def rule(tree: Tree, parent: Element, line: Line) -> None:
    """Read `Rule: name=value ...` and the expressions and rules below it."""
    element = tree.add(parent, "rule", line.number)
    options(tree, element, line.words)
    for child in line.children:
        if child.label == "rule":
            rule(tree, element, child)
        elif child.label == "expression":
            _expression(tree, element, child)
        else:
            unknown(tree, element, child)


def _expression(tree: Tree, parent: Element, line: Line) -> None:
    words = line.words
    identifier = [words.pop()] if words and words[-1].text.startswith("(id:") else []
    found = _parse_expression([word.text for word in words])
    if found is None:
        unknown(tree, parent, line)
        return
    element = tree.add(parent, found[0], line.number, found[1])
    options(tree, element, identifier)
    for child in line.children:
        if element.tag == "date_expression" and child.label in ("date spec", "duration"):
            options(tree, tree.add(element, child.label.replace(" ", "_"), child.number), child.words)
            unknown(tree, element, *child.children)
        else:
            unknown(tree, element, child)


def _parse_expression(words: list[str]) -> tuple[str, dict[str, str]] | None:
    """Return the tag and attributes of an expression, or None if it is not understood."""
    match words:
        case []:
            return "date_expression", {"operation": "date_spec"}
        case ["date", "gt" | "lt" as operation, date]:
            return "date_expression", {"operation": operation, "start" if operation == "gt" else "end": date}
        case ["date", "in_range", start, "to", "duration"]:
            return "date_expression", {"operation": "in_range", "start": start}
        case ["date", "in_range", "to", end] | ["date", "in_range", end]:
            return "date_expression", {"operation": "in_range", "end": end}
        case ["date", "in_range", start, "to", end]:
            return "date_expression", {"operation": "in_range", "start": start, "end": end}
        case [operation, attribute] if operation in EXISTENCE_TESTS:
            return "expression", {"attribute": attribute, "operation": operation}
        case [attribute, operation, value] if operation in COMPARISONS:
            return "expression", {"attribute": attribute, "operation": operation, "value": value}
        case [attribute, operation, kind, value] if operation in COMPARISONS and kind in VALUE_TYPES:
            attributes = {"attribute": attribute, "operation": operation, "type": kind, "value": value}
            return "expression", attributes
        case ["op", name]:
            return "op_expression", {"name": name}
        case ["op", name, interval] if interval.startswith("interval="):
            return "op_expression", {"name": name, "interval": interval.removeprefix("interval=")}
        case ["resource", agent] if agent.count(":") >= 2:
            parts = zip(("class", "provider", "type"), agent.split(":", 2), strict=True)
            return "rsc_expression", {name: value for name, value in parts if value}
    return None
