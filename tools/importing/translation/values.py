"""Parse Pacemaker's scores, durations, booleans and patterns, and format values for aisexec."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Final

INFINITY: Final = 1_000_000
"""Pacemaker's highest score."""

PATTERN_MAX: Final = 200
REPEATS_MAX: Final = 3
"""The limits on a regular expression's length and repetitions, which keep matching quick."""

NAME: Final = re.compile(r"\w[\w.@:+-]{0,199}")
"""Matches a name that is one harmless word in amf.conf and corosync.conf."""

_BOOLEANS: Final = {
    **dict.fromkeys(("true", "yes", "on", "y", "1"), True),
    **dict.fromkeys(("false", "no", "off", "n", "0"), False),
}
_MILLISECONDS: Final = {
    "": 1000, "s": 1000, "sec": 1000, "ms": 1, "msec": 1, "m": 60_000, "min": 60_000, "h": 3_600_000,
    "hr": 3_600_000,
}  # fmt: skip
_DURATION: Final = re.compile(r"([0-9]{1,9})\s*([a-z]*)")
_ISO_DURATION: Final = re.compile(
    r"pt?(?=[0-9])(?:([0-9]{1,6})h)?(?:(?<=[th])([0-9]{1,6})m)?(?:([0-9]{1,6})s)?"
)
_PARAMETER: Final = re.compile(r"[A-Za-z_][\w.-]*", re.ASCII)
_ROLES: Final = {
    "": "started", "started": "started", "stopped": "stopped", "master": "promoted", "promoted": "promoted",
    "slave": "unpromoted", "unpromoted": "unpromoted",
}  # fmt: skip


def boolean(text: str) -> bool | None:
    """Parse a boolean. Return None if it is invalid, as all parsers of this module do."""
    return _BOOLEANS.get(text.strip().lower())


def role(text: str) -> str | None:
    """Return the current name of a role in lower case."""
    return _ROLES.get(text.lower())


def count(text: str) -> int | None:
    return int(text) if re.fullmatch(r"[0-9]{1,9}", text) else None


def score(text: str) -> int | None:
    word = text.strip().upper()
    if word in ("INFINITY", "+INFINITY", "-INFINITY"):
        return -INFINITY if word[0] == "-" else INFINITY
    return max(-INFINITY, min(INFINITY, int(word))) if re.fullmatch(r"[+-]?[0-9]{1,18}", word) else None


def add_scores(one: int, other: int) -> int:
    """Add two scores. -INFINITY outweighs INFINITY, which outweighs every number."""
    if min(one, other) <= -INFINITY:
        return -INFINITY
    return INFINITY if max(one, other) >= INFINITY else max(-INFINITY, min(INFINITY, one + other))


def milliseconds(text: str) -> int | None:
    """Parse a duration such as 20, 500ms, 2min or PT1M. A number without a unit is in seconds."""
    word = text.strip().lower()
    if found := _ISO_DURATION.fullmatch(word):
        hours, minutes, seconds = (int(part or 0) for part in found.groups())
        return ((hours * 60 + minutes) * 60 + seconds) * 1000
    found = _DURATION.fullmatch(word)
    return int(found[1]) * _MILLISECONDS[found[2]] if found and found[2] in _MILLISECONDS else None


def duration(ms: int) -> str:
    """Format a duration with its unit."""
    return f"{ms}ms" if ms % 1000 else f"{ms // 1000}s"


def pattern(text: str) -> re.Pattern[str] | None:
    """Compile a POSIX extended regular expression, if Python reads it alike and can match it quickly."""
    is_slow = len(re.findall(r"[*+?{]", text)) > REPEATS_MAX or re.search(r"\)[*+{]", text)
    if len(text) > PATTERN_MAX or is_slow or re.search(r"\[[\[:]|\(\?|\\[\w<>]", text):
        return None
    try:
        return re.compile(text)
    except (re.error, OverflowError):
        return None


def is_assignable(name: str, value: str) -> bool:
    """Return True if `assignments` can write the pair so that it reads back unchanged."""
    return _PARAMETER.fullmatch(name) is not None and value.isprintable()


def assignments(pairs: Mapping[str, str]) -> list[str]:
    """Format pairs as NAME=VALUE words, quoted where necessary."""
    assert all(is_assignable(name, value) for name, value in pairs.items())
    return [f"{name}={shlex.quote(value)}" for name, value in pairs.items()]
