"""Generate the key reference of corosync.conf(5) from the schema: `python -m aisexec.config.manual FILE.5`.

The text between the page's two marker lines is replaced.
"""

from __future__ import annotations

import re
import sys
import textwrap
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from aisexec.config.document import default_of, same_elsewhere
from aisexec.config.kinds import PRIORITIES, one_of
from aisexec.config.schema import OLD_SECTIONS, KeyInfo, keys, open_sections, section_docs

BEGIN = '.\\" keys: begin'
END = '.\\" keys: end'

WIDTH = 110

OLDER = frozenset(OLD_SECTIONS) | {"qb", "timeout", "totem.interface.member", "totem.timeout"}
"""Obsolete sections, which the page lists only briefly."""

_CHANGES = {
    "live": "Can be changed while the daemon runs.",
    "reload": "A reload applies a change.",
    "start": "",
}

_KINDS = {
    "text": "Text",
    "texts": "Text; the key may be repeated",
    "priority": f"One of {one_of(PRIORITIES)}",
    "nice": "max, min or a number",
    "dscp": "A number or a name",
    "duration": "A duration such as 5s or 2min, or a number (ms)",
}


def pages_keys() -> str:
    """Return the key reference in roff, with a subsection per section and a paragraph per key."""
    return "\n".join(_lines()) + "\n"


def replace_keys(text: str) -> str:
    """Return `text` with its key reference regenerated. Raise ValueError if a marker line is missing."""
    before, begin, rest = text.partition(f"{BEGIN}\n")
    _, end, after = rest.partition(f"{END}\n")
    if not begin or not end:
        raise ValueError(f"the lines {BEGIN} and {END} are missing")
    return f"{before}{begin}{pages_keys()}{end}{after}"


def _lines() -> Iterator[str]:
    docs = section_docs()
    free = open_sections()
    for section, found in groupby(keys(), key=lambda info: info.section):
        if section and section not in OLDER:
            yield f".SS {_escape(section)}"
            infos = list(found)
            head = [*_sentences(docs.get(section, ""))]
            for info in filter(_is_documented, infos):
                head += _key(info)
            yield from head
            yield from _others(infos, section in free, after_text=bool(head))
    yield ".SS Sections of older versions"
    yield "These sections are still accepted, so that old files keep working."
    for section in sorted(OLDER, key=lambda path: (path not in docs, path)):
        yield ".TP"
        yield f".B {_escape(section)}"
        yield from _sentences(docs.get(section, ""))
        if section in OLD_SECTIONS:
            yield "Has no effect."


def _is_documented(info: KeyInfo) -> bool:
    return bool(info.doc) and info.change != "ignored"


def _key(info: KeyInfo) -> Iterator[str]:
    yield ".TP"
    yield f".B {_escape(info.key)}"
    yield from _sentences(info.doc)
    change = _CHANGES[info.change]
    if info.knet != info.change:
        change += " With transport knet, a reload applies a change."
    only = f" Only with transport {' or '.join(info.on)}." if info.on else ""
    yield from _sentences(f"{_kind(info)}{_default(info)}.{only} {change.strip()}")


def _kind(info: KeyInfo) -> str:
    if info.kind == "choice":
        return f"One of {one_of(info.options)}"
    return _KINDS.get(info.kind) or ("A number" + (f" ({info.unit})" if info.unit else ""))


def _default(info: KeyInfo) -> str:
    if info.required:
        return "; required"
    default = default_of(info)
    return f"; default: {default}" if default else ""


def _others(infos: list[KeyInfo], free: bool, *, after_text: bool) -> Iterator[str]:
    """Yield the lists of ignored and cross-referenced keys. `after_text` is True if other text precedes them.
    """
    lists: dict[str, list[str]] = {}
    for info in infos:
        if info.change == "ignored":
            lists.setdefault("Accepted but ignored", []).append(info.key)
        elif not info.doc:
            lists.setdefault(same_elsewhere(info.key).rstrip("."), []).append(info.key)
    if free:
        lists["Further keys"] = ["accepted without validation"]
    for what, names in lists.items():
        if after_text:
            yield ".PP"
        yield from _sentences(f"{what}: {', '.join(names)}.")
        after_text = True


def _sentences(text: str) -> Iterator[str]:
    """Yield one roff input line per sentence, wrapping long ones."""
    for sentence in re.split(r"(?<=[.;]) (?=[A-Z0-9])", text.strip()):
        if sentence:
            yield from textwrap.wrap(
                _escape(sentence), WIDTH, break_long_words=False, break_on_hyphens=False
            )


def _escape(text: str) -> str:
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return f"\\&{text}" if text.startswith((".", "'")) else text


def main() -> int:
    """Rewrite the page named on the command line."""
    path = Path(sys.argv[1])
    path.write_text(replace_keys(path.read_text("utf-8")), "utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
