"""The rows of the limits page, and the formats of their values."""

from __future__ import annotations

from typing import Final, NamedTuple

from aisexec.config.schema import keys

FIXED: Final = "fixed"
KIB: Final = 1024
MIB: Final = 1024 * KIB
GIB: Final = 1024 * MIB
MB: Final = 1_000_000


class Limit(NamedTuple):
    """One row of a table."""

    what: str
    value: str
    beyond: str
    changed_by: str = FIXED


def count(number: int, unit: str = "") -> str:
    """Format a number with thousands separators and an optional unit."""
    return f"{number:,} {unit}".rstrip()


def size(number: int) -> str:
    """Format a number of bytes in the largest usual unit that needs no rounding."""
    if number % GIB == 0:
        return f"{number // GIB} GiB"
    if number >= MIB and number % (MIB // 2) == 0:
        return f"{number / MIB:g} MiB"
    if number > MB and number % MB == 0:
        return f"{number // MB} MB"
    if number >= KIB and number.bit_count() == 1:
        return f"{number // KIB} KiB"
    return count(number, "bytes")


def seconds(number: float) -> str:
    """Format a duration."""
    return f"{number:g} s"


def default(key: str) -> str:
    """Format the default of a numeric key of corosync.conf, such as `evt.channels`."""
    (info,) = (info for info in keys() if f"{info.section}.{info.key}" == key)
    if not isinstance(info.default, int):
        raise ValueError(f"{key} has no numeric default")
    return size(info.default) if info.unit == "bytes" else count(info.default, info.unit)


def setting(what: str, key: str, beyond: str, highest: str = "") -> Limit:
    """Return the row of a limit that `key` sets. `highest` is the largest value that the key accepts."""
    return Limit(what, default(key), beyond, f"`{key}`, up to {highest}" if highest else f"`{key}`")


def returns(error: str, call: str = "The call") -> str:
    """Return the sentence for a call that fails with an error code."""
    return f"{call} returns `{error}`."
