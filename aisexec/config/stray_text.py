"""Recognise valid values wrapped in stray text: trailing comments, quotes, brackets or invisible characters.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

from aisexec_ipc.structure import NamedTuple

LAYERS_MAX = 3
"""Maximum layers of stray text removed from a value, such as quotes, then a comment, then a comma."""

LENGTH_MAX = 256
"""Values longer than this are not examined, because they are unlikely to be typing mistakes."""

_QUOTES = "\"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb"
_COMMENT = "a comment must be on its own line"
_AROUND = (
    (re.compile(r"(.*?)[ \t]*(?:#|//|;).*"), _COMMENT),
    (re.compile(rf"[{_QUOTES}](.*?)[{_QUOTES}]"), "values must not be quoted"),
    (re.compile(r"[\[<({](.*?)[\]>)}]"), "values must not be in brackets"),
    (re.compile(r"(.*?)[ \t]*[,.]"), "no punctuation may follow a value"),
    (re.compile(r"[=:][ \t]*(.*)"), "only one ':' separates key and value"),
)
_AROUND_ADDRESS = (
    (re.compile(r"(.*?)/[0-9]{1,3}"), "an address must not have a prefix length"),
    (re.compile(r"(.*?):[0-9]{1,5}"), "set the port with 'mcastport' in section totem.interface"),
    (re.compile(r"[a-z]+://(.*?)/?"), "an address must not be a URL"),
)
_TRAILING_COMMENT = re.compile(r"[ \t](#.*)")


class Inner(NamedTuple):
    """The valid part of a value, and why the rest is wrong."""

    text: str
    why: str


def hidden(text: str) -> str:
    """Return the name and code point of the first invisible or space-like character in the text, or ""."""
    if text.isascii() and text.isprintable():
        return ""
    import unicodedata  # imported late because it takes a megabyte and is rarely needed

    for char in text:
        if char not in " \t" and unicodedata.category(char) in ("Zs", "Zl", "Zp", "Cf", "Cc"):
            return f"{unicodedata.name(char, 'a control character').lower()} (U+{ord(char):04X})"
    return ""


def inner(text: str, fits: Callable[[str], bool], *, address: bool = False) -> Inner | None:
    """Strip stray text from a value until `fits` accepts it. Return None if that never happens."""
    found = [Inner(text, "")] if len(text) <= LENGTH_MAX else []
    for _ in range(LAYERS_MAX):
        found = [deeper for each in found for deeper in _without(each, address)]
        for each in found:
            if fits(each.text):
                return each
    return None


def _without(value: Inner, address: bool) -> Iterator[Inner]:
    if name := hidden(value.text):
        seen = "".join(char if not hidden(char) else " " for char in value.text).strip(" \t")
        yield Inner(seen, value.why or f"it contains an invisible character, {name}")
    for pattern, why in _AROUND + (_AROUND_ADDRESS if address else ()):
        match = pattern.fullmatch(value.text)
        if match is not None and match[1]:
            yield Inner(match[1], value.why or why)


def stray_text_in(text: str) -> tuple[str, str] | None:
    """Return (problem, fix) if a free-text value includes a comment, quotes or an invisible character."""
    comment = _TRAILING_COMMENT.search(text)
    if comment is not None:
        return f"{comment[1]!r} is part of the value", _COMMENT
    if len(text) > 1 and text[0] in _QUOTES and text[-1] in _QUOTES:
        return "the quotes are part of the value", "remove them, on all nodes"
    if name := hidden(text):
        return f"the value contains an invisible character: {name}", "retype the value"
    return None
