"""The value types of the .spec files, as check functions for configobj's Validator.

Each converts the text of a value or raises BadValueError. As in corosync (strtoll in base 10), numbers may
have leading spaces, a sign and leading zeros.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable

from configobj.validate import ValidateError

PRIORITIES = {
    "emerg": 0,
    "alert": 1,
    "crit": 2,
    "err": 3,
    "error": 3,
    "warning": 4,
    "notice": 5,
    "info": 6,
    "debug": 7,
}
"""The syslog priority names that the logging section accepts, in any case."""

DSCP_MAX = 63

DSCP_NAMES = {
    **{f"cs{number}": 8 * number for number in range(8)},
    **{f"af{group}{drop}": 8 * group + 2 * drop for group in range(1, 5) for drop in range(1, 4)},
    "ef": 46,
}
"""The code point names of the DSCP registry (RFC 2474, 2597 and 3246)."""

_C_NUMBER = re.compile(
    r"[ \t\n\v\f\r]*([+-]?)(?:0[xX]([0-9a-fA-F]{1,40})|(0[0-7]{0,40})|([1-9][0-9]{0,40}))", re.ASCII
)
"""Matches a decimal, octal or hexadecimal number, as strtol(3) with base 0 does."""

NICE_MAX = 2**31 - 1

_NUMBER = re.compile(r"[ \t\n\v\f\r]*([+-]?[0-9]{1,40})", re.ASCII)

_WITH_UNIT = re.compile(r"([0-9]{1,9})[ \t]*([a-zA-Z]+)", re.ASCII)
_DURATION = re.compile(r"\s*\+?([0-9]{1,40}(?:\.[0-9]{1,9})?)[ \t]*([a-zA-Z]*)", re.ASCII)
_MILLISECONDS = {
    **dict.fromkeys(("ms", "msec", "millisecond", "milliseconds"), 1),
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1000),
    **dict.fromkeys(("m", "min", "minute", "minutes"), 60_000),
}

_RANGES = {
    "u8": (0, 2**8 - 1),
    "u16": (0, 2**16 - 1),
    "u32": (0, 2**32 - 1),
    "i32": (-(2**31), 2**31 - 1),
    "u64": (0, 2**64 - 1),
}


_SWITCHED = {"yes": 1, "on": 1, "true": 1, "no": 0, "off": 0, "false": 0}
"""Boolean words that users write where corosync expects 0 or 1."""


class BadValueError(ValidateError):  # type: ignore[misc]
    """An invalid value. `what` completes the sentence "the value ...", and `write` is the suggested fix."""

    def __init__(self, what: str, write: str) -> None:
        super().__init__(what)
        self.what = what
        self.write = write


Check = Callable[..., object]


def _whole_number(kind: str) -> Check:
    lowest, highest = _RANGES[kind]

    def check(value: str, min: str = "", max: str = "", unit: str = "", **_: str) -> int:
        low, high = int(min or lowest), int(max or highest)
        allowed = f"write {low}" if low == high else f"write a number from {low} to {high}"
        match = _NUMBER.fullmatch(value)
        if match is None and kind == "u8" and (switch := value.lower()) in _SWITCHED:
            raise BadValueError("is not a whole number", f"write {_SWITCHED[switch]}")
        if match is None:
            raise BadValueError("is not a whole number", _without_unit(value, unit) or allowed)
        number = int(match[1])
        if not low <= number <= high:
            raise BadValueError("is out of range", allowed)
        return number

    return check


def _duration(value: str, min: str = "0", **_: str) -> int:
    match = _DURATION.fullmatch(value)
    factor = match and _MILLISECONDS.get(match[2].lower() or "ms")
    if not match or not factor:
        raise BadValueError("is not a duration", "write 500ms, 5s or 2min")
    number = round(float(match[1]) * factor)
    if number < int(min):
        write = f"write at least {int(min) / 1000:g}s; a number without a unit is in milliseconds"
        raise BadValueError("is too short", write)
    if number > _RANGES["u32"][1]:
        raise BadValueError("is too long", f"write at most {_RANGES['u32'][1] // 60_000}min")
    return number


def milliseconds(text: str) -> int:
    """Convert a valid value of the type `duration`."""
    return _duration(text)


def _without_unit(value: str, unit: str) -> str:
    """Suggest the bare number for a value written with a unit, such as "5s". Return "" for other values."""
    match = _WITH_UNIT.fullmatch(value)
    if match is None or not unit:
        return ""
    factor = _MILLISECONDS.get(match[2].lower()) if unit == "ms" else match[2].lower() == unit and 1
    return f"write {int(match[1]) * factor} without a unit; the unit is always {unit}" if factor else ""


def _choice(value: str, *options: str, also: str = "", **_: str) -> str:
    if value in also.split():
        return value
    if value not in options and value.lower() in options:
        raise BadValueError("is not a valid value", f"write {value.lower()}, in lower case")
    if value not in options:
        raise BadValueError("is not a valid value", "write " + one_of(options))
    return value


def _priority(value: str, **_: str) -> int:
    number = PRIORITIES.get(value.lower()) if isinstance(value, str) else value
    if number is None:
        raise BadValueError("is not a priority", "write " + one_of(PRIORITIES))
    return number


def dscp(text: str) -> int | None:
    """Parse a DSCP name or number as corosync does. Return None if it is invalid."""
    if text in DSCP_NAMES:
        return DSCP_NAMES[text]
    match = _C_NUMBER.fullmatch(text)
    if match is None:
        return None
    number = int(match[2] or match[3] or match[4], 16 if match[2] else 8 if match[3] else 10)
    return number if number <= DSCP_MAX and (match[1] != "-" or not number) else None


def _dscp(value: str | int, **_: str) -> int:
    number = value if isinstance(value, int) else dscp(value)
    if number is None:
        raise BadValueError("is not a DSCP value", f"write a number from 0 to {DSCP_MAX}, or cs6 or ef")
    return number


def _nice(value: str, **_: str) -> str | int:
    if value in ("max", "min"):
        return value
    match = _NUMBER.fullmatch(value)
    if match is None or abs(int(match[1])) > NICE_MAX:
        raise BadValueError("is not a process priority", "write max, min or a nice value")
    return int(match[1])


def _text(value: str, **_: str) -> str:
    return value


def _texts(value: list[str], **_: str) -> list[str]:
    return value


def one_of(options: Iterable[str]) -> str:
    """Join options as "a, b or c"."""
    names = list(options)
    return names[0] if len(names) == 1 else ", ".join(names[:-1]) + " or " + names[-1]


CHECKS: dict[str, Check] = {
    **{kind: _whole_number(kind) for kind in _RANGES},
    "choice": _choice,
    "priority": _priority,
    "nice": _nice,
    "dscp": _dscp,
    "duration": _duration,
    "text": _text,
    "texts": _texts,
}

REPEATED = frozenset({"texts"})
"""Types whose key may be repeated, with all values kept."""
