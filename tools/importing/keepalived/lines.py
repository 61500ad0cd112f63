"""Turn keepalived.conf into logical lines: strip comments, substitute parameters and follow includes."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from aisexec_tools.importing.reading import SIZE_MAX, UnreadableError, read, visible

LINES_MAX: Final = 100_000
"""The most lines in all files together. A substitution or a directory that is searched counts as one."""
LINE_LENGTH_MAX: Final = 4096
"""The longest line without its comment. keepalived itself reads 1,023 characters."""
INCLUDED_FILES_MAX: Final = 4096
"""The most files that are included, and the most paths that one pattern may match."""
EXPANSION_DEPTH_MAX: Final = 32
"""The deepest nesting of includes and parameters."""

_CODE: Final = re.compile(r'(?:[^"#!\\]++|"(?:[^"\\]++|\\.)*+"|\\.)*+')
_ESCAPED_MARK: Final = re.compile(r'("(?:[^"\\]|\\.)*")|\\([#!])|(\\.)')
_CONDITION: Final = re.compile(r"(@\S*)\s*(.*)", re.S)
_DEFINITION: Final = re.compile(r"\$([A-Za-z_]\w*)=\s*(.*)", re.A | re.S)
_PARAMETER: Final = re.compile(r"\$(?:\{([A-Za-z_]\w*)[ \d]*\}|([A-Za-z_]\w*)(?![^\s,)]))", re.A)
_INCLUDE: Final = re.compile(r"include([rmwba]?)\s+(.*)", re.S)
_ALTERNATIVES: Final = re.compile(r"\{([^{}]*)\}")
_WILDCARD: Final = re.compile(r"[*?\[]")


class Line(NamedTuple):
    """A logical line and where it comes from."""

    file: str
    number: int
    text: str
    condition: str = ""
    """What limits the line to some nodes, such as `@main`, or "" if it is the same on all nodes."""
    origin: int = 0
    """The line of the main file that has included this one, or 0."""

    def error(self, what: str, write: str = "") -> UnreadableError:
        if self.origin:
            return UnreadableError(self.origin, f"in {self.file}:{self.number}: {what}", write)
        return UnreadableError(self.number, what, write)


class Directive(NamedTuple):
    """An include or the definition of a parameter, which has been carried out unless it has a problem."""

    line: Line
    problem: str = ""


class _Parameter(NamedTuple):
    lines: list[str]
    condition: str = ""


class Preprocessor:
    """Reads one configuration. Its methods raise UnreadableError for invalid input and at a limit."""

    def __init__(self) -> None:
        self._parameters = {
            "_HASH": _Parameter(["#"]),
            "_BANG": _Parameter(["!"]),
            "_INSTANCE": _Parameter(["HOSTNAME"], "${_INSTANCE}"),
            "_RANDOM": _Parameter(["RANDOM"], "${_RANDOM}"),
        }
        self._open_files: list[str] = []
        self._lines = self._files = self._size = 0

    def lines(self, text: str, start: Line, depth: int = 0) -> Iterator[Line | Directive]:
        """Yield the contents of the file that `start` names."""
        self._count(start, text.count("\n") + 1, len(text))
        self._open_files.append(os.path.realpath(start.file))
        numbered = (start._replace(number=n, text=one) for n, one in enumerate(text.split("\n"), start=1))
        yield from self._expand(map(_without_comment, numbered), depth)
        self._open_files.pop()

    def _count(self, line: Line, lines: int, size: int = 0) -> None:
        self._lines += lines
        self._size += size
        if self._size > SIZE_MAX:
            raise line.error(f"the configuration has more than {SIZE_MAX >> 20} MiB", "import it in parts")
        if self._lines > LINES_MAX:
            raise line.error(f"the configuration has more than {LINES_MAX:,} lines", "import it in parts")

    def _expand(self, lines: Iterator[Line], depth: int) -> Iterator[Line | Directive]:
        for line in lines:
            if depth > EXPANSION_DEPTH_MAX:
                what = f"includes or parameters are nested deeper than {EXPANSION_DEPTH_MAX}"
                raise line.error(what, "look for a parameter that refers to itself")
            if found := _CONDITION.match(line.text):
                line = line._replace(condition=found[1], text=found[2])
            if found := _DEFINITION.match(line.text):
                self._parameters[found[1]] = _Parameter(_continued(found[2], lines), line.condition)
                yield Directive(line._replace(text=f"${found[1]}", condition=""))
            elif (substituted := self._substitute(line)) is not None:
                self._count(line, len(substituted), sum(len(one.text) for one in substituted))
                yield from self._expand(iter(substituted), depth + 1)
            elif found := _INCLUDE.match(line.text):
                yield from self._include(line, found[2], depth, must_match=found[1] in ("m", "w", "a"))
            elif line.text:
                yield line

    def _substitute(self, line: Line) -> list[Line] | None:
        """Replace the line's first defined parameter. Return None if it has none."""
        for found in _PARAMETER.finditer(line.text):
            name = found[1] or found[2]
            directory = _Parameter([os.path.abspath(os.path.dirname(line.file))]) if name == "_PWD" else None
            parameter = directory or self._parameters.get(name)
            before, after = line.text[: found.start()], line.text[found.end() :]
            if parameter is None or (len(parameter.lines) > 1 and after):
                continue
            first, *others = parameter.lines
            line = line._replace(condition=line.condition or parameter.condition)
            return [_checked(line, text) for text in (before + first + after, *others)]
        return None

    def _include(
        self, line: Line, pattern: str, depth: int, *, must_match: bool
    ) -> Iterator[Line | Directive]:
        paths, problem = [], ""
        for one in _alternatives(line, pattern):
            whole = os.path.join(glob.escape(os.path.dirname(line.file)), one)
            found = [path for path in self._matches(line, whole) if not os.path.isdir(path)]
            # An empty conf.d is normal. A missing one means that only a part of the files has been copied.
            may_be_empty = _WILDCARD.search(os.path.basename(one)) and not must_match
            if not found and not (may_be_empty and self._matches(line, os.path.dirname(whole) or ".")):
                problem = f"no file matches {one}; run the import where the included files are"
            paths += found
        for path in paths:
            self._files += 1
            if self._files > INCLUDED_FILES_MAX:
                raise _too_many_files(line)
            if os.path.realpath(path) in self._open_files:
                raise line.error(f"{path} includes itself", "remove this line, or narrow its pattern")
            start = Line(path, 0, "", line.condition, line.origin or line.number)
            if not os.path.isfile(path):
                problem = f"{path} is not a regular file"
                continue
            try:
                text = visible(read(os.path.abspath(path)))
            except OSError as error:
                problem = f"{path}: {error.strerror}"
            except UnreadableError as error:
                raise start._replace(number=error.line).error(error.what, error.write) from None
            else:
                yield from self.lines(text, start, depth + 1)
        yield Directive(line, problem)

    def _matches(self, line: Line, pattern: str) -> list[str]:
        """Return a pattern's sorted matches. Each level is limited, so that /*/*/*/x cannot walk a disk."""
        paths = ["/" if pattern.startswith("/") else ""]
        for part in filter(None, pattern.split("/")) if "\0" not in pattern else ():
            self._count(line, len(paths))
            patterns = (os.path.join(glob.escape(path), part) for path in paths)
            paths = [path for one in patterns for path in sorted(glob.glob(one))]
            if len(paths) > INCLUDED_FILES_MAX:
                raise _too_many_files(line)
        return [path for path in paths if path]


def _without_comment(line: Line) -> Line:
    """Cut the line at an unquoted # or !. A final backslash, which continues a definition, is kept."""
    found = _CODE.match(line.text)
    assert found is not None
    rest = line.text[found.end() :]
    if rest.startswith('"'):
        raise line.error("a quote is not closed", "close it, or check whether the file is complete")
    code = _checked(line, found[0]).text
    code = _ESCAPED_MARK.sub(lambda one: one[1] or one[2] or one[3], code)
    return line._replace(text=code + "\\" if code and rest.endswith("\\") else code or rest[:1].strip("#!"))


def _checked(line: Line, text: str) -> Line:
    text = text.strip()
    if len(text) > LINE_LENGTH_MAX:
        raise line.error(f"the line has more than {LINE_LENGTH_MAX:,} characters", "shorten it")
    return line._replace(text=text)


def _continued(first: str, lines: Iterator[Line]) -> list[str]:
    """Return the lines of a parameter's value, taking those that continue it from `lines`."""
    texts = [first]
    while texts[-1].endswith("\\") and (line := next(lines, None)):
        texts[-1] = texts[-1][:-1].rstrip()
        texts.append(line.text)
    return [text for text in texts if text] or [""]


def _alternatives(line: Line, pattern: str) -> list[str]:
    """Expand the braces of a pattern, as in {a,b}.conf."""
    done: dict[str, None] = {}
    pending = [pattern]
    for _ in range(INCLUDED_FILES_MAX):
        if not pending:
            return list(done)
        text = pending.pop()
        if found := _ALTERNATIVES.search(text):
            choices = reversed(found[1].split(","))
            pending += [text[: found.start()] + one + text[found.end() :] for one in choices]
        else:
            done[text] = None
    raise _too_many_files(line)


def _too_many_files(line: Line) -> UnreadableError:
    return line.error(f"more than {INCLUDED_FILES_MAX:,} files are included", "narrow the pattern")
