"""Parse corosync.conf: sections in braces, `key: value` lines and whole-line `#` comments.

The parser accepts what corosync's does, including its quirks: a `{` anywhere in a line opens a section, the
first `:` ends the key, `#` starts a comment only as the first visible character, and only spaces and tabs are
trimmed.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from aisexec.config.encoding import unreadable, without_mark
from aisexec.config.limits import (
    FILE_SIZE_MAX,
    KEY_PATH_MAX,
    LINE_LENGTH_MAX,
    SECTION_DEPTH_MAX,
    SYNTAX_ERRORS_MAX,
)
from aisexec.config.problems import Problems, Where
from aisexec.config.secrets import may_be_secret
from aisexec.config.stray_text import hidden
from aisexec_ipc.structure import NamedTuple

BLANKS = " \t\udca0"
"""Characters that are trimmed. The last is the raw byte 0xA0, which some editors write for a space."""

# corosync restricts names to the characters of a cmap key.
_NAME = re.compile(r"[A-Za-z0-9._/:-]+", re.ASCII)


class Item(NamedTuple):
    """One `key: text` line."""

    key: str
    text: str
    where: Where


@dataclass(slots=True)
class Section:
    """A parsed section. `items` and `sections` are in file order, and `path` is its dotted name."""

    name: str
    path: str
    where: Where
    items: list[Item] = field(default_factory=list)
    sections: list[Section] = field(default_factory=list)

    def named(self, name: str) -> list[Section]:
        """Return all direct subsections with this name."""
        return [section for section in self.sections if section.name == name]


def parse(data: bytes, file: str) -> tuple[Section, Problems]:
    """Parse a file's contents and return the tree and all syntax errors. Nothing is raised.

    An invalid line is reported and skipped. Bytes that are not UTF-8 are kept as surrogates (PEP 383), so
    that paths and names stay intact.
    """
    parser = _Parser(file)
    if len(data) > FILE_SIZE_MAX:
        parser.problems.error(
            Where(file), f"the file has {len(data)} bytes; the limit is {FILE_SIZE_MAX}"
        )
        return parser.root, parser.problems
    if reason := unreadable(data):
        parser.problems.error(Where(file), *reason)
        return parser.root, parser.problems
    lines = without_mark(data).split(b"\n")
    for number, line in enumerate(lines, start=1):
        if len(parser.problems.found) >= SYNTAX_ERRORS_MAX:
            parser.problems.error(Where(file, number), "too many errors, the rest of the file was not read")
            return parser.root, parser.problems
        parser.line(line, Where(file, number))
    parser.end()
    return parser.root, parser.problems


def _is_well_formed(line: str) -> bool:
    """Return True if a line is a valid item, or the valid start of a section."""
    if "{" in line:
        return line.endswith("{") and _NAME.fullmatch(line[:-1].rstrip(BLANKS + ":")) is not None
    return ":" in line and _NAME.fullmatch(line.partition(":")[0].rstrip(BLANKS)) is not None


class _Parser:
    def __init__(self, file: str) -> None:
        self.root = Section("", "", Where(file))
        self.open = [self.root]
        self.indents = [-1]
        self.inner: list[int | None] = [0]
        self.alone: tuple[str, int] | None = None
        self.unclosed: tuple[Section, Where] | None = None
        self.problems = Problems()

    def line(self, raw: bytes, where: Where) -> None:
        if len(raw) > LINE_LENGTH_MAX:
            self.problems.error(
                where, f"line too long: {len(raw)} bytes", f"at most {LINE_LENGTH_MAX} are allowed"
            )
            return
        if b"\0" in raw:
            self.problems.error(where, "a NUL byte in the line", "is this a text file?")
            return
        text = raw.decode("utf-8", "surrogateescape").removesuffix("\r").strip(BLANKS)
        if not text or text.startswith("#"):
            return
        alone, self.alone = self.alone, None
        if text == "{" and alone is not None:
            self._brace_below(*alone)
            return
        indent = len(raw) - len(raw.lstrip(b" \t\xa0"))
        if text != "}" and self.inner[-1] is None:
            self.inner[-1] = indent
        if may_be_secret(text) and not _is_well_formed(text):  # errors are logged, so this one quotes nothing
            write = "write 'key: value'. A value cannot contain '{': use password_script for such a password"
            self.problems.error(
                where, "invalid line, which is not shown because it may have a password", write
            )
        elif "{" in text:
            self._section_start(text, where, indent)
        elif ":" in text:
            self._item(text, where)
        elif "}" in text:
            self._section_end(text, where)
        else:
            self._neither(text, where)

    def _neither(self, text: str, where: Where) -> None:
        key, equals, value = (part.strip(BLANKS) for part in text.partition("="))
        write = "write 'key: value' or 'section {'"
        if equals and _NAME.fullmatch(key) is not None:
            write = f"write '{key}: {value}'"
        elif name := hidden(text):
            write = f"it contains an invisible character, {name}: retype the line"
        elif _NAME.fullmatch(text) is not None:
            self.alone = (text, len(self.problems.found))
        self.problems.error(where, f"{text!r} is neither a section nor a value", write)

    def _brace_below(self, name: str, position: int) -> None:
        """Handle a `{` on the line after its section name, replacing that line's error with a more specific
        one.
        """
        where = self.problems.found[position].where
        del self.problems.found[position]
        self.problems.error(
            where, f"the opening brace of section {name!r} is on the next line", f"write '{name} {{'"
        )
        self._open(Section(name, self._path(name), where), 0)

    def end(self) -> None:
        if self.unclosed is not None and len(self.open) > 1:
            section, before = self.unclosed
            self.problems.error(
                section.where,
                f"missing closing brace: section {section.path!r} starts here and is still open"
                f" in line {before.line}",
                "write '}' above that line",
            )
            return
        for section in self.open[1:]:
            self.problems.error(
                section.where, f"missing closing brace: section {section.path!r} starts here", "write '}'"
            )

    def _section_start(self, text: str, where: Where, indent: int) -> None:
        before, _, after = text.partition("{")
        name = before.rstrip(BLANKS + ":")
        path = self._path(name)
        if not name:
            self.problems.error(
                where, "missing section name before opening bracket '{'", "write 'name {'"
            )
        elif after.strip(BLANKS):
            self.problems.error(
                where,
                f"extra characters after opening bracket '{{': {after.strip(BLANKS)!r}",
                "move them to their own line (a value cannot contain a brace)",
            )
        elif self._good_name(name, path, where) and len(self.open) > SECTION_DEPTH_MAX:
            self.problems.error(where, f"sections are nested deeper than {SECTION_DEPTH_MAX}")
        # Open the section despite the error, so that its closing brace matches and its contents are checked.
        if self.unclosed is None and self._beside(name, indent):
            self.unclosed = (self.open[-1], where)
        self._open(Section(name, path, where), indent)

    def _open(self, section: Section, indent: int) -> None:
        if section.name and len(self.open) <= SECTION_DEPTH_MAX:
            self.open[-1].sections.append(section)
        self.open.append(section)
        self.indents.append(indent)
        self.inner.append(None)

    def _beside(self, name: str, indent: int) -> bool:
        """Return True if the name or indentation suggests that a new section is a sibling of the open one."""
        outer, inner = self.indents[-1], self.inner[-1]
        return name == self.open[-1].name or (inner is not None and inner > outer >= indent)

    def _section_end(self, text: str, where: Where) -> None:
        if text != "}":
            self.problems.error(
                where,
                f"extra characters before or after closing bracket '}}': {text!r}",
                "put '}' on a line of its own",
            )
        elif len(self.open) == 1:
            self.problems.error(where, "unexpected closing brace", "remove it, or open the section it closes")
        if len(self.open) > 1:
            self.open.pop()
            self.indents.pop()
            self.inner.pop()

    def _item(self, text: str, where: Where) -> None:
        before, _, after = text.partition(":")
        key = before.rstrip(BLANKS)
        if not key:
            self.problems.error(where, "missing key before ':'", "write 'key: value'")
        elif self._good_name(key, self._path(key), where):
            self.open[-1].items.append(Item(key, after.strip(BLANKS), where))

    def _path(self, name: str) -> str:
        parent = self.open[-1].path
        return f"{parent}.{name}" if parent else name

    def _good_name(self, name: str, path: str, where: Where) -> bool:
        if _NAME.fullmatch(name) is None:
            write = "names consist of letters, digits, '_', '-', '.' and '/'"
            if unseen := hidden(name):
                write = f"it contains an invisible character, {unseen}: retype the line"
            self.problems.error(where, f"{name!r} is not a valid name", write)
            return False
        if len(path) > KEY_PATH_MAX:
            self.problems.error(
                where, f"the name {path[:40]}... has {len(path)} characters", f"at most {KEY_PATH_MAX}"
            )
            return False
        return True
