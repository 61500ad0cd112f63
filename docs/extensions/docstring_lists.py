"""Shows the parameters and exceptions in the docstrings of libais as lists.

The docstrings are plain text. A line that begins with `name:` describes a parameter or field, and one that
begins with "Raises" names the exceptions. Either continues until a line ends with a full sentence.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sphinx.application import Sphinx

PARAMETERS = re.compile(r"(\w+(?:, \w+)*): ")
RAISES = "Raises "
BETWEEN_EXCEPTIONS = re.compile(r", (?:and |or )?(?=[`\w.]+Error\b)")
BETWEEN_SENTENCES = re.compile(r"(?<=\.)  ")


def with_lists(lines: list[str]) -> list[str]:
    """Return a docstring's lines as reStructuredText."""
    marked: list[str] = []
    index = 0
    while index < len(lines):
        line = lines[index]
        begins_sentence = index > 0 and (not lines[index - 1] or lines[index - 1].endswith((".", ":")))
        index += 1
        if not (begins_sentence and (PARAMETERS.match(line) or line.startswith(RAISES))):
            marked.append(line)
            continue
        while index < len(lines) and lines[index] and not line.endswith("."):
            line += f" {lines[index]}"
            index += 1
        marked += ["", *_as_list(line), ""]
    return marked


def _as_list(text: str) -> Iterator[str]:
    if parameters := PARAMETERS.match(text):
        yield f"* **{parameters[1]}**: {text[parameters.end() :]}"
        return
    sentence, *rest = BETWEEN_SENTENCES.split(text)
    exceptions = BETWEEN_EXCEPTIONS.split(sentence.removeprefix(RAISES).removesuffix("."))
    if len(exceptions) == 1:
        yield text
        return
    yield from ("Raises:", "")
    yield from (f"* {exception}" for exception in exceptions)
    yield from ("", *rest)


def mark_lists(app: Sphinx, what: str, name: str, obj: object, options: object, lines: list[str]) -> None:
    """Rewrite a docstring for autodoc."""
    lines[:] = with_lists(lines)


def setup(app: Sphinx) -> None:
    app.connect("autodoc-process-docstring", mark_lists)
