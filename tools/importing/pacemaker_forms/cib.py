"""Read a CIB or a section of it, from `cibadmin -Q`, `pcs cluster cib` or `crm configure show xml`."""

from __future__ import annotations

import re
from typing import Final
from xml.parsers import expat

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.pacemaker_forms.tree import DEPTH_MAX, Tree, Word, is_shell_prompt
from aisexec_tools.importing.reading import UnreadableError

SECTIONS: Final = ("resources", "constraints")
"""The sections that are accepted without the rest of the CIB."""

LINES_ABOVE_MAX: Final = 5
"""Maximum number of lines with other text above the XML, such as the command that printed it."""

_SAVE: Final = "cibadmin -Q > cib.xml"
_ATTRIBUTE: Final = re.compile(rb"""\s+([^\s=<>]+)\s*=\s*(?:"[^"]*"|'[^']*')""")
_ENDS_EARLY: Final = (
    expat.errors.XML_ERROR_NO_ELEMENTS, expat.errors.XML_ERROR_UNCLOSED_TOKEN,
    expat.errors.XML_ERROR_PARTIAL_CHAR, expat.errors.XML_ERROR_UNCLOSED_CDATA_SECTION,
)  # fmt: skip
_HEAD_MAX: Final = 4096
"""The number of characters in which the start of the XML is looked for, not counting blank lines above."""


def xml_start(text: str) -> int | None:
    """Return the offset at which XML starts, or None if the text is something else."""
    blank = len(text) - len(text.lstrip())
    lines = text[blank : blank + _HEAD_MAX].split("\n")
    offset, above = blank, 0
    for line in lines:
        if re.match(r"\s*<(?:[?!]?\w|!--)", line):
            return offset + line.index("<")
        above += bool(line.strip())
        if above > LINES_ABOVE_MAX or line.lstrip().startswith("xml "):  # crmsh embeds XML
            break
        offset += len(line) + 1
    return None


def read_cib(text: str, file: str) -> Element:
    """Return the tree of a CIB. Raise UnreadableError if the text is not a CIB."""
    start = xml_start(text) or 0
    tree = Tree(file, [])
    top = parse_xml(text[start:].rstrip("\0\x1a \t\n"), tree, text.count("\n", 0, start))
    if top.tag == "cib":
        tree.root = top
    elif top.tag == "configuration":
        tree.root.children = [top]
    elif top.tag in SECTIONS:
        tree.configuration.children.append(top)
    else:
        raise UnreadableError(top.line, f"<{top.tag[:60]}> is not a CIB", f"save one: {_SAVE}")
    above = text[:start].lstrip()
    first = text.count("\n", 0, start - len(above)) + 1
    for number, line in enumerate(above.split("\n"), start=first):
        if is_shell_prompt(line):
            tree.remark(line, number).ignore("a shell prompt")
        elif line.strip():
            tree.unknown(tree.root, Word(line, number))
    return tree.root


def parse_xml(text: str, tree: Tree, before: int) -> Element:
    """Return the element of XML that starts after `before` lines of the file. Raise UnreadableError."""
    return _Parser(text, tree, before).run()


class _Parser:
    def __init__(self, text: str, tree: Tree, before: int) -> None:
        self._data = text.encode("utf-8", "replace")
        self._tree = tree
        self._before = before
        self._open = [Element("")]
        self._skipped = 0
        """The number of open elements below `status`. That section is large and holds no configuration."""
        self._expat = expat.ParserCreate("utf-8")
        self._expat.StartElementHandler = self._on_start
        self._expat.EndElementHandler = self._on_end
        self._expat.CharacterDataHandler = self._on_text
        self._expat.ProcessingInstructionHandler = self._on_instruction
        self._expat.StartDoctypeDeclHandler = self._on_doctype

    def run(self) -> Element:
        try:
            self._expat.Parse(self._data, True)
        except expat.ExpatError as error:
            what = f"invalid XML: {expat.ErrorString(error.code)}"
            if expat.ErrorString(error.code) in _ENDS_EARLY:
                inside = f" inside <{self._open[-1].tag[:60]}>" if len(self._open) > 1 else ""
                what = f"the XML is truncated: it ends{inside or ' early'}"
            raise UnreadableError(error.lineno + self._before, what, f"save it again: {_SAVE}") from None
        outside = self._open[0].children
        top = next(one for one in outside if not one.text)
        top.children += [one for one in outside if one is not top]
        return top

    @property
    def _line(self) -> int:
        return self._expat.CurrentLineNumber + self._before

    def _is_in_status(self) -> bool:
        return len(self._open) == 3 and self._open[2].tag == "status"

    def _on_start(self, tag: str, attributes: dict[str, str]) -> None:
        if len(self._open) + self._skipped > DEPTH_MAX:
            raise UnreadableError(self._line, f"elements are nested deeper than {DEPTH_MAX}")
        if self._is_in_status():
            self._skipped += 1
            return
        element = self._tree.add(self._open[-1], tag, self._line, attributes)
        self._open.append(element)
        self._locate_attributes(element)
        if self._is_in_status():
            element.ignore("the status section holds no configuration")

    def _locate_attributes(self, element: Element) -> None:
        """Find the lines of attributes in a start tag of several lines, which expat does not report."""
        offset = self._expat.CurrentByteIndex + 1 + len(element.tag.encode())
        line = element.line
        while found := _ATTRIBUTE.match(self._data, offset):
            if (own := line + self._data.count(b"\n", offset, found.start(1))) != element.line:
                element.lines[found[1].decode()] = own
            line += found[0].count(b"\n")
            offset = found.end()

    def _on_end(self, _tag: str) -> None:
        if self._skipped:
            self._skipped -= 1
        else:
            self._open.pop()

    def _on_text(self, text: str) -> None:
        if text.strip() and not self._is_in_status():
            self._tree.unknown(self._open[-1], Word(text, self._line))

    def _on_instruction(self, target: str, _data: str) -> None:
        self._on_text(f"<?{target}?>")

    def _on_doctype(self, *_declared: object) -> None:
        what = "unexpected document type declaration: a CIB has none, and entities are not read"
        raise UnreadableError(self._line, what, "remove it")
