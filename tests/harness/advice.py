"""Finds the commands and configuration lines that the product's messages advise, by reading its source.

Advice in quotes or backticks is taken whole. Other advice is mixed with prose, so it has several readings, of
which one must work. If a new message has none that does, put its advice in backticks.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from tests.harness.pages import ROOT

FOR_DEVELOPERS: Final = (ROOT / "tools/sim/services", ROOT / "tools/sim/operations")
"""The checkers and the simulated operator, whose texts advise nothing."""

FIELD: Final = "§"
"""Stands for a field of an f-string, or of a template for `str.format`."""

PROSE: Final = (
    "and", "as", "below", "created", "does", "failed", "for", "has", "if", "in", "instead", "on", "or",
    "outside", "to", "would",
)  # fmt: skip
"""The words at which a sentence may continue after advice without quotes."""

_PUNCTUATION: Final = re.compile(r"  | \(|[);|]|(?<![A-Z]): |(?<!\.)[,.:]$|(?<!\.)[,.] |\n")
_INTRODUCTION: Final = re.compile(r"(?:\b(?:[Rr]un|[Ww]rite|[Aa]dd|[Ss]et|[Uu]se|either|as in|or)|:) $")


class Advice(NamedTuple):
    """A command or a line that a message advises."""

    where: str
    readings: tuple[str, ...]
    """The texts that may be meant, the longest first."""
    message: str

    def __str__(self) -> str:
        return f"{self.where}: {self.readings[0]}"


def strings_of(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and text of each string of a module, except docstrings, and of each next step."""
    left: list[ast.AST] = [ast.parse(source)]
    while left:
        match node := left.pop():
            case ast.Expr(ast.Constant()):
                pass
            case ast.Constant(str(text)):
                yield node.lineno, re.sub(r"\{\w*\}", FIELD, text)
            case ast.JoinedStr(parts):
                texts = (str(one.value) if isinstance(one, ast.Constant) else FIELD for one in parts)
                yield node.lineno, "".join(texts)
                left += [one for one in parts if not isinstance(one, ast.Constant)]
            case ast.Call(ast.Name("aisctl" | "look"), [ast.Constant(str()), *_] as words):
                # These functions are in ipc/status/advice.py.
                yield node.lineno, f"`aisctl {_command_line(words)}`"
                left += node.keywords
            case ast.keyword("argv", ast.Tuple([ast.Constant(str()), *_] as words)):
                yield node.lineno, f"`{_command_line(words)}`"
            case _:
                left += ast.iter_child_nodes(node)


def _command_line(words: list[ast.expr]) -> str:
    return " ".join(str(one.value) if isinstance(one, ast.Constant) else FIELD for one in words)


def product_strings() -> list[tuple[str, str]]:
    """Return the place and text of each string in the product that has several words."""
    return [
        (f"{path.relative_to(ROOT)}:{line}", text)
        for folder in ("aisexec", "guard", "ipc", "libais", "tools")
        for path in sorted((ROOT / folder).rglob("*.py"))
        if not any(map(path.is_relative_to, FOR_DEVELOPERS))
        for line, text in strings_of(path.read_text())
        if " " in text
    ]


def _found(where: str, text: str, start: str, *, may_begin_line: bool) -> Iterator[Advice]:
    for found in re.finditer(rf"(?<![\w/.-]){start}", text):
        before, rest = text[: found.start()], text[found.start() :]
        if before.endswith(("`", "'")):
            yield Advice(where, (rest.partition(before[-1])[0],), text)
        elif _INTRODUCTION.search(before) or (may_begin_line and re.search(r"(^|\n|  |\()$", before)):
            words = _PUNCTUATION.split(rest)[0].split()
            ends = [len(words), *(end for end in range(len(words) - 1, 0, -1) if words[end] in PROSE)]
            yield Advice(where, tuple(" ".join(words[:end]) for end in ends), text)


def commands(where: str, text: str, programs: Collection[str]) -> Iterator[Advice]:
    """Yield the calls of these programs that a message advises."""
    for one in _found(where, text, f"(?:{'|'.join(programs)}) ", may_begin_line=True):
        program, first, *_ = [*one.readings[0].split(), ""]
        is_quoted = re.search(f"[`']{re.escape(one.readings[0])}", text)
        # "aisexec" is also the product's name, and a program's name also begins titles and lines of usage.
        is_call = first.startswith("-") or (program != "aisexec" and re.match("[a-z]", first))
        if is_quoted or (is_call and first not in PROSE):
            yield one


def service_lines(where: str, text: str) -> Iterator[Advice]:
    """Yield the lines and one-line blocks of amf.conf that a message advises."""
    yield from _found(where, text, r"(?:\w+ = [^\s:]|\w+ \w+ \{(?! \w+:))", may_begin_line=False)


def corosync_lines(where: str, text: str) -> Iterator[Advice]:
    """Yield the `key: value` lines and the one-line sections of corosync.conf that a message advises."""
    pattern = r"""(?<!\w)(['`])([a-z]\w*: [^'`]+)\1|(\w+ \{ (?:\w+ \{ )*\w+: [^`]*\})"""
    for found in re.finditer(pattern, text):
        yield Advice(where, (found[2] or found[3],), text)
