"""Generate the Markdown reference of all keys from the schema: `python -m aisexec.config.document FILE.md`.

The text between the file's two marker lines is replaced.
"""

from __future__ import annotations

import sys
import textwrap
from collections.abc import Iterator
from itertools import groupby

from aisexec.config.kinds import one_of
from aisexec.config.schema import KeyInfo, keys, section_docs

BEGIN = "<!-- keys: begin -->"
END = "<!-- keys: end -->"

_WIDTH = 120
_CHANGE = {"live": "running", "reload": "reload", "start": "start"}


def reference() -> str:
    """Return the key reference in Markdown, with an introduction per section and a table row per key."""
    return "\n".join(_lines()) + "\n"


def replace_reference(text: str) -> str:
    """Return `text` with its key reference regenerated. Raise ValueError if a marker line is missing."""
    before, begin, rest = text.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"the lines {BEGIN} and {END} are missing")
    return f"{before}{BEGIN}\n{reference()}{END}{after}"


def _lines() -> Iterator[str]:
    for section, infos in _by_section(ignored=False):
        yield f"\n### {section or 'Top level'}\n"
        if introduction := section_docs().get(section):
            yield textwrap.fill(introduction, _WIDTH, break_on_hyphens=False) + "\n"
        yield "| key | value | default | change | meaning |"
        yield "|---|---|---|---|---|"
        yield from (_row(info) for info in infos)
    yield "\n### Keys without effect\n"
    yield "These keys are accepted and ignored. Most are obsolete in corosync too. aisexec has neither"
    yield "corosync's virtual network device (`nozzle`) nor its load generator (`pload`).\n"
    for section, infos in _by_section(ignored=True):
        names = ", ".join(f"`{info.key}`" for info in infos)
        yield textwrap.fill(f"* {section or 'top level'}: {names}", _WIDTH, subsequent_indent="  ")


def _by_section(*, ignored: bool) -> Iterator[tuple[str, Iterator[KeyInfo]]]:
    chosen = (info for info in keys() if (info.change == "ignored") == ignored)
    return groupby(chosen, key=lambda info: info.section)


def _row(info: KeyInfo) -> str:
    default = "required" if info.required else default_of(info)
    doc = (info.doc or same_elsewhere(info.key)).replace("|", "\\|")
    if info.on:
        doc += f" Only with transport {' or '.join(info.on)}."
    change = _CHANGE[info.change]
    if info.knet != info.change:
        change = f"{_CHANGE[info.knet]} with knet, otherwise {change}"
    return f"| `{info.key}` | {_kind(info)} | {default} | {change} | {doc} |"


def same_elsewhere(key: str) -> str:
    """Return a cross-reference for an undocumented key to the section that documents a key of the same name.
    """
    home = next((info.section for info in keys() if info.key == key and info.doc), None)
    return f"As in section {home}." if home else ""


def _kind(info: KeyInfo) -> str:
    if info.kind == "choice":
        return one_of(info.options)
    text = {"text": "text", "texts": "text, repeatable", "priority": "priority", "nice": "max, min, number",
            "dscp": "number or name", "duration": "duration; ms without a unit"}
    return text.get(info.kind, f"number, {info.unit}" if info.unit else "number")


def default_of(info: KeyInfo) -> str:
    """Return a key's default as it would be written in the file, or "" if it has no fixed default."""
    if info.default is None:
        return ""
    return "info" if info.kind == "priority" else str(info.default)


def main() -> int:
    """Rewrite the file named on the command line."""
    path = sys.argv[1]
    with open(path, encoding="utf-8") as file:
        text = file.read()
    with open(path, "w", encoding="utf-8") as file:
        file.write(replace_reference(text))
    return 0


if __name__ == "__main__":
    sys.exit(main())
