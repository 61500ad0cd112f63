"""Hides the secrets in the text of an amf.conf, and leaves enough of it to review a change."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from aisexec.config.amf.grammar import Block, Item, code_of, parse
from aisexec.config.amf.url_checks import check_argv
from aisexec.config.problems import Problems
from aisexec.config.secrets import NOT_SHOWN
from aisexec.config.types.secret_names import SECRET_NAME
from aisexec.config.types.wrappers import url_of

Span = tuple[int, int]

_WORD: Final = r"""(?:[^\s"'\\]|\\.|"(?:[^"\\]|\\.)*"|'[^']*'|["'].*)+"""
"""A word of a command. After an open quote, it is the rest of the line."""

_NAME: Final = re.compile(
    r"""(?<![\w.-])(?:([\w.-]{1,64})["']?(?:\s*=\s*|:\s+|(?<=["']):)|(-[\w.-]{1,64}|(?i:\w*pass\w*))\s+)"""
)
"""The name of a variable, parameter or option, and what separates it from its value."""

_UNNAMED: Final = tuple(
    map(
        re.compile,
        (
            r"://[^\s/:@]*:(\S+)@",
            r"(?i)https?://([^\s/:@]+)@",
            rf"(?i)\b(?:bearer|basic|authorization:)\s+(?!bearer\s|basic\s)({_WORD})",
            rf"(?<![\w-])-[pP](?!\s+(?:[-/]|\d{{1,5}}(?:[:.]\d{{1,5}})*(?:\s|$)))\s*({_WORD})",
            rf"\b(?:redis|valkey)-cli\s(?:.*?\s)?-a\s+({_WORD})",
            rf"""(?<![\w-])(?:-u|--user)[\s=]*["']?[^\s:]+:({_WORD})""",
        ),
    )
)
"""The secrets that have no name. The value of -p is shown if it is a port or a path."""

_URL_PATH: Final = re.compile(r"://[^\s/]*/(\S+)")
_URL_QUERY: Final = re.compile(r"://[^\s?]*\?(\S+)")
_CHECK_OF_URL: Final = re.compile(r"\s*\w*check\s*=\s*\w+://")
_OF_ALERT: Final = re.compile(
    r"(?:^|[{#])\s*(?:alert(?=\s*[=:])|webhook\w*|header|recipient)\b[\s=:]*(.+)"
)
_IN_ALERT: Final = re.compile(
    r"(?:[^{=]*\{)?\s*(?:(?:events|timeout|user|timestamp_format)\s*=.*|run\s*=\s*/[\w./-]*\s*|\w+\s*=\s*)?(.*)"
)


def shown_lines(text: str) -> list[str]:
    """Return the lines of an amf.conf, with NOT_SHOWN for everything in them that may be a secret."""
    root = parse(text.encode("utf-8", "backslashreplace"), "amf.conf", Problems())
    in_alerts = set(_alert_lines(root))
    shown: list[str] = []
    continued: list[str] = []
    lines = text.splitlines()
    for number, line in enumerate(lines, start=1):
        continued.append(line)
        if not code_of(line).rstrip().endswith("\\") or number == len(lines):
            shown += _shown(continued, is_in_alert=len(shown) + 1 in in_alerts)
            continued = []
    return shown


def shown_url(block: Block, item: Item) -> str:
    """Return the URL of a check without its login, parameters and query, or "" for any other line.

    An invalid URL is not shown, because any part of it may be the password.
    """
    if (block.word, item.key) not in (("service", "check"), ("node_check", "run")):
        return ""
    url = url_of(check_argv(item, Problems()))
    return re.split(r"[;?]", re.sub(r"://.*@", "://", url))[0]


def _alert_lines(block: Block) -> Iterator[int]:
    """Yield the numbers of the lines in alert blocks. After an unclosed block, these are nested."""
    if block.word == "alert":
        yield from (item.where.line for item in block.items)
    for inner in block.blocks:
        yield from _alert_lines(inner)


def _shown(lines: list[str], *, is_in_alert: bool) -> Iterator[str]:
    """Yield the lines that backslashes join. A name and its value can be on different ones."""
    codes = [code_of(line) for line in lines]
    joined = "".join(re.sub(r"\\(?=\s*$)", " ", code) for code in codes)
    spans = list(_secrets(joined))
    if is_in_alert and (found := _IN_ALERT.match(joined)):
        spans.append(found.span(1))
    offset = 0
    for line, code in zip(lines, codes, strict=True):
        comment = line[len(code) :]
        end_of_text = len(code.rstrip().removesuffix("\\").rstrip())
        indent = len(code) - len(code.lstrip())
        own = [(max(start - offset, indent), min(end - offset, end_of_text)) for start, end in spans]
        yield _hidden(code, own) + _hidden(comment, list(_secrets(comment)))
        offset += len(code)


def _secrets(text: str) -> Iterator[Span]:
    for pattern in (_OF_ALERT, _URL_QUERY, *_UNNAMED):
        yield from (found.span(1) for found in pattern.finditer(text))
    if not _CHECK_OF_URL.match(text):  # the path of a webhook is its password
        yield from (found.span(1) for found in _URL_PATH.finditer(text))
    for found in _NAME.finditer(text):
        if SECRET_NAME.fullmatch((found[1] or found[2]).lstrip("-")):
            yield found.end(), _end_of_value(text, found.start(), found.end())


def _end_of_value(text: str, name: int, value: int) -> int:
    """Return where a value ends. Quotes may enclose it together with its name, and comments have none."""
    word = re.compile(_WORD).match(text, value)
    end = word.end() if word else value
    before = text[:name].rstrip("{")[-1:]
    if text.startswith("#"):
        return len(text)
    if before in ("'", '"'):
        return max(end, closing) if (closing := text.find(before, value)) >= 0 else len(text)
    return end


def _hidden(text: str, spans: list[Span]) -> str:
    kept: list[str] = []
    position = 0
    for start, end in sorted(span for span in spans if span[0] < span[1]):
        if start > position or not kept:
            kept += [text[position:start], NOT_SHOWN]
        position = max(position, end)
    return "".join([*kept, text[position:]])
