"""Search systemd's unit files for an order that contradicts the guard's drop-ins."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from os.path import basename, isfile
from typing import Final

from aisexec.config.limits import FILE_SIZE_MAX
from aisexec.config.machine import UNIT_FILES, UNIT_KINDS

DAEMON_UNITS: Final = ("corosync.service", "aisexec.service")

UNITS_MAX: Final = 1000
"""The most units that are searched. Any further units are left unchecked."""

_AFTER: Final = re.compile(r"^\s*After\s*=(.*)", re.MULTILINE)
_COMMENT: Final = re.compile(r"^\s*[#;].*\n?", re.MULTILINE)


def ordered_after_daemon(unit: str, directories: Sequence[str] = UNIT_FILES) -> str:
    """Return the `After=` that orders a unit after the daemon, and its file, or "".

    The line may belong to another unit that this one is ordered after.
    """
    units = [unit if unit.endswith(UNIT_KINDS) else f"{unit}.service"]
    for name in units:  # the list grows by the units that come earlier
        for path in _files(name, directories):
            for earlier in _after(path):
                if earlier in DAEMON_UNITS:
                    return f"After={earlier} in {path}"
                if earlier not in units and len(units) < UNITS_MAX:
                    units.append(earlier)
    return ""


def _files(unit: str, directories: Sequence[str]) -> list[str]:
    """Return a unit's file and drop-ins. A file hides those of the same name in later directories."""
    from glob import escape, glob  # imported late, because most clusters have no units

    instance, _, kind = unit.rpartition(".")
    names = [unit, f"{instance.partition('@')[0]}@.{kind}"] if "@" in instance else [unit]

    def found(suffix: str) -> Iterator[str]:
        for name in names:
            for place in directories:
                yield from sorted(glob(f"{place}/{escape(name)}{suffix}"))

    drop_ins = {basename(path): path for path in reversed([*found(".d/*.conf")])}
    return [*found("")][:1] + sorted(drop_ins.values())


def _after(path: str) -> list[str]:
    """Return the units in a file's `After=` lines. An empty line removes none (systemd.unit(5))."""
    if not isfile(path):
        return []
    try:
        with open(path, encoding="utf-8-sig", errors="replace") as file:
            text = file.read(FILE_SIZE_MAX).replace("\0", "")
    except OSError:
        return []
    return " ".join(_AFTER.findall(_COMMENT.sub("", text).replace("\\\n", " "))).split()
