"""Builds well-formed SVG and HTML elements from arbitrary text."""

from __future__ import annotations

import re
from html import escape

_NO_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
"""Characters that XML 1.0 (section 2.2) forbids."""


def words(text: str) -> str:
    """Escape text for use in an element or an attribute."""
    return escape(_NO_XML.sub("\N{REPLACEMENT CHARACTER}", text))


def number(value: float) -> str:
    """Format a coordinate precisely enough for a thousandfold zoom."""
    return f"{value:.3f}".rstrip("0").rstrip(".")


def element(name: str, *inside: str, **attributes: str | float) -> str:
    """Return an element around existing markup. In attribute names, _ becomes - and `cls` becomes class."""
    parts = [name]
    for key, value in attributes.items():
        text = words(value) if isinstance(value, str) else number(value)
        parts.append(f'{"class" if key == "cls" else key.replace("_", "-")}="{text}"')
    head = " ".join(parts)
    return f"<{head}>{''.join(inside)}</{name}>" if inside else f"<{head}/>"


def titled(text: str) -> str:
    """Return a tooltip for the enclosing element."""
    return element("title", words(text))
