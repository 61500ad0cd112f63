"""Parse XML into a tree of elements with line numbers. Entity declarations are refused."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final
from xml.parsers import expat

from .reading import UnreadableError

DEPTH_MAX: Final = 64
"""Maximum nesting of elements. A CIB has up to 12 levels."""

NEEDLESS: Final = frozenset({"status"})
"""Elements that are skipped. The status section is large and holds no configuration."""


@dataclass(slots=True)
class Element:
    """An XML element without its text content, which a CIB does not use."""

    tag: str
    attributes: dict[str, str]
    line: int
    children: list[Element] = field(default_factory=list)

    def get(self, name: str, otherwise: str = "") -> str:
        """Return an attribute's value, or `otherwise`."""
        return self.attributes.get(name, otherwise)

    def all(self, *tags: str) -> Iterator[Element]:
        """Yield the direct children with one of the tags."""
        return (child for child in self.children if child.tag in tags)

    def find(self, *tags: str) -> Iterator[Element]:
        """Yield this element and all descendants that have one of the tags."""
        if self.tag in tags:
            yield self
        for child in self.children:
            yield from child.find(*tags)


class _Tree:
    def __init__(self, before: int) -> None:
        self.parser = expat.ParserCreate("utf-8")
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = self._end
        self.parser.StartDoctypeDeclHandler = self._doctype
        self._before = before
        self._skipped = 0
        self.open = [Element("", {}, 0)]

    def line(self) -> int:
        return self.parser.CurrentLineNumber + self._before

    def _start(self, tag: str, attributes: dict[str, str]) -> None:
        if self._skipped or tag in NEEDLESS:
            self._skipped += 1
            return
        if len(self.open) > DEPTH_MAX:
            raise UnreadableError(self.line(), f"elements are nested deeper than {DEPTH_MAX}")
        element = Element(tag, attributes, self.line())
        self.open[-1].children.append(element)
        self.open.append(element)

    def _end(self, _tag: str) -> None:
        if self._skipped:
            self._skipped -= 1
        else:
            self.open.pop()

    def _doctype(self, *_declared: object) -> None:
        what = "unexpected document type declaration: a CIB has none, and entities are not read"
        raise UnreadableError(self.line(), what, "remove it")


def parse(text: str, before: int = 0) -> Element:
    """Parse XML that starts after `before` lines of the file. Raise UnreadableError if it is invalid."""
    tree = _Tree(before)
    try:
        tree.parser.Parse(text.encode("utf-8", "replace"), True)
    except expat.ExpatError as error:
        what = f"invalid XML: {expat.ErrorString(error.code)}"
        write = "save it again: cibadmin -Q > cib.xml"
        raise UnreadableError(error.lineno + before, what, write) from None
    return tree.open[0]
