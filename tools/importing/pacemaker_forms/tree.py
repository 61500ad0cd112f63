"""The CIB tree that the readers build, and the limits on its size."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from aisexec.config.types.secret_names import SUSPECT_WORDS
from aisexec_tools.importing.accounting import TEXT_MAX, Element
from aisexec_tools.importing.reading import UnreadableError, visible

DEPTH_MAX: Final = 64
"""Maximum nesting of XML elements or of indented lines. A CIB has up to 12 levels."""

ITEMS_MAX: Final = 300_000
"""Maximum number of elements and attributes. A resource with its constraints has about 70."""

LINES_MAX: Final = 100_000
"""Maximum number of lines of pcs or crmsh output. A resource with its constraints has about 20."""

WORDS_MAX: Final = 400_000
"""Maximum number of words of pcs or crmsh output."""

UNKNOWN_MAX: Final = 10_000
"""Maximum number of words and lines that a reader does not understand."""

STATEMENT_MAX: Final = 1 << 16
"""Maximum length of a line of pcs or crmsh output, with its continuation lines."""

SAVE_CIB: Final = "import the output of 'cibadmin -Q' instead"

OP_ATTRIBUTES: Final = frozenset({
    "id", "interval", "timeout", "description", "start-delay", "interval-origin", "enabled", "record-pending",
    "role", "on-fail", "requires",
})  # fmt: skip
"""The attributes of `op`. pcs and crmsh print an operation's instance attributes among them."""

COMPARISONS: Final = ("lt", "gt", "lte", "gte", "eq", "ne")
EXISTENCE_TESTS: Final = ("defined", "not_defined")
VALUE_TYPES: Final = ("string", "integer", "number", "version")

_SECRET: Final = re.compile(rf"{SUSPECT_WORDS}|key", re.I)
"""Matches the names of parameters whose values a report must not quote."""

NAME: Final = re.compile(r"[\w.-]+")
"""Matches the name of a node or a resource."""

_SHELL: Final = re.compile(
    r"(?:\[[^\]]*\]|[\w.-]+[@:]\S*\s?)?[#$>](?:\s*$|\s*(?:sudo\s+)?(?:pcs|cibadmin|cat|crm configure show)\b)"
)


class Word(NamedTuple):
    """A word of the input, without its quotes."""

    text: str
    line: int


def is_shell_prompt(line: str) -> bool:
    """Return True for a shell prompt that is empty, or has the command that printed the configuration."""
    return _SHELL.match(line.strip()) is not None


def without_secrets(text: str) -> str:
    """Shorten input for a report: it ends where the value of a secret begins."""
    text = text.strip()[:TEXT_MAX]
    for found in re.finditer(r"(?<![\w-])([\w-]+)\s*[=:]", text):
        if _SECRET.search(found[1]):
            return f"{text[: found.end()]}..."
    return text


def split_lines(text: str) -> list[str]:
    """Return the lines of pcs or crmsh output. Raise UnreadableError beyond the limits."""
    if text.count("\n") > LINES_MAX:
        raise UnreadableError(0, f"the file has more than {LINES_MAX} lines", "import it in parts")
    text = visible(text)
    if len(text.split(maxsplit=WORDS_MAX)) > WORDS_MAX:
        raise UnreadableError(0, f"the file has more than {WORDS_MAX} words", "import it in parts")
    lines = text.split("\n")
    for number, line in enumerate(lines, start=1):
        check_length(len(line), number)
    return lines


def check_length(length: int, line: int) -> None:
    if length > STATEMENT_MAX:
        raise UnreadableError(line, f"the line has more than {STATEMENT_MAX} characters", SAVE_CIB)


class Tree:
    """A tree under construction. `lines` is the input, which the report quotes around unknown words."""

    def __init__(self, file: str, lines: list[str]) -> None:
        self.file = file
        self.lines = lines
        self.root = Element("cib", file=file, line=1)
        self.configuration = Element("configuration", file=file, line=1)
        self.root.children.append(self.configuration)
        self._children: dict[tuple[Element, str], Element] = {}
        self._items = 0
        self._unknown = 0

    def count(self, items: int, line: int) -> None:
        """Count input against ITEMS_MAX."""
        self._items += items
        if self._items > ITEMS_MAX:
            what = f"the configuration has more than {ITEMS_MAX} elements and attributes"
            raise UnreadableError(line, what, "import it in parts")

    def count_unknown(self, line: int) -> None:
        """Count a word against UNKNOWN_MAX."""
        self._unknown += 1
        if self._unknown > UNKNOWN_MAX:
            raise UnreadableError(line, f"more than {UNKNOWN_MAX} words are not understood", SAVE_CIB)

    def add(self, parent: Element, tag: str, line: int, attributes: dict[str, str] | None = None) -> Element:
        """Append a new element to `parent` and return it."""
        element = Element(tag, attributes or {}, file=self.file, line=line)
        self.count(1 + len(element.attributes), line)
        parent.children.append(element)
        return element

    def section(self, tag: str, line: int) -> Element:
        """Return a section of the configuration, such as `resources`. Its first use creates it."""
        return self.child(self.configuration, tag, line)

    def child(self, parent: Element, tag: str, line: int) -> Element:
        """Return the parent's child with this tag. Its first use creates it."""
        if (parent, tag) not in self._children:
            self._children[parent, tag] = self.add(parent, tag, line)
        return self._children[parent, tag]

    def set(self, element: Element, name: str, value: str, line: int) -> None:
        """Set an attribute. A second value for it is unknown input."""
        if not name or name in element.attributes:
            self.unknown(element, Word(f"{name}={value}", line))
            return
        self.count(1, line)
        element.attributes[name] = value
        if line != element.line:
            element.lines[name] = line

    def set_pair(self, element: Element, word: Word) -> None:
        """Set an attribute from `name=value`. Any other word is unknown input."""
        name, equals, value = word.text.partition("=")
        if equals:
            self.set(element, name, value, word.line)
        else:
            self.unknown(element, word)

    def nvpair(self, parent: Element, name: str, value: str, line: int) -> Element:
        return self.add(parent, "nvpair", line, {"name": name, "value": value})

    def level(self, target: dict[str, str], index: str, devices: Word) -> Element:
        """Add a fencing level. It has no id, so the report quotes its target and devices."""
        section = self.section("fencing-topology", devices.line)
        element = self.add(section, "fencing-level", devices.line, target | {"index": index})
        self.set(element, "devices", *devices)
        element.text = f"fencing-level {index} for {'='.join(target.values())} ({devices.text})"
        return element

    def op_option(self, op: Element, word: Word) -> None:
        """Add `name=value` to an operation, as an attribute or as an instance attribute."""
        name, equals, value = word.text.partition("=")
        if equals and name and name not in OP_ATTRIBUTES:
            self.nvpair(self.child(op, "instance_attributes", word.line), name, value, word.line)
        else:
            self.set_pair(op, word)

    def unknown(self, parent: Element, *words: Word) -> None:
        """Add words that the reader does not understand. The report quotes each with its line."""
        for word in words:
            self.count_unknown(word.line)
            text = without_secrets(word.text)
            around = without_secrets(self.lines[word.line - 1].rstrip("\\")) if self.lines else text
            self.add(parent, "unknown", word.line).text = text if around == text else f"{text} in '{around}'"

    def remark(self, text: str, line: int) -> Element:
        """Add input that is no part of the CIB. The caller records its outcome."""
        element = self.add(self.root, "remark", line)
        element.text = without_secrets(text)
        return element
