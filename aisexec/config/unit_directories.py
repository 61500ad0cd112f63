"""The unit files of systemd, as one check of the configuration sees them."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from functools import cache, cached_property
from typing import Final

from aisexec.config.limits import FILE_SIZE_MAX

_COMMENT: Final = re.compile(r"^\s*[#;].*\n?", re.MULTILINE)


class UnitDirectories:
    """Lists each directory and reads each file at most once, on first use. A new check needs a new object."""

    def __init__(self, patterns: Sequence[str]) -> None:
        self.patterns = patterns
        self.read = cache(_read)
        self.files = cache(self._files)

    @cached_property
    def _paths(self) -> dict[str, list[str]]:
        """The paths of the entries with each name, in the order of the directories."""
        from glob import glob  # imported late, because most nodes have no amf.conf

        paths: dict[str, list[str]] = {}
        for place in (found for pattern in self.patterns for found in sorted(glob(pattern))):
            for name in _listing(place):
                paths.setdefault(name, []).append(f"{place}/{name}")
        return paths

    @cached_property
    def wanted_by(self) -> dict[str, list[str]]:
        """For each unit, the units that have a link to it in their .wants or .requires directory."""
        wanting: dict[str, list[str]] = {}
        for name, paths in self._paths.items():
            dependent, _, relation = name.rpartition(".")
            for path in paths if relation in ("wants", "requires") else ():
                for unit in _listing(path):
                    wanting.setdefault(unit, []).append(dependent)
        return wanting

    def names(self) -> list[str]:
        """Return the names of all entries of the directories."""
        return list(self._paths)

    def has_file(self, unit: str) -> bool:
        """Return True if the unit or its template has a file."""
        return any(name in self._paths for name in _with_template(unit))

    def text(self, unit: str) -> str:
        """Return the text of a unit's file, followed by that of its drop-ins."""
        return "\n".join(map(self.read, self.files(unit)))

    def _files(self, unit: str) -> list[str]:
        """Return a unit's file and drop-ins. A file hides those of the same name in later directories."""

        def found(suffix: str) -> list[str]:
            return [path for name in _with_template(unit) for path in self._paths.get(name + suffix, ())]

        drop_ins = {name: f"{place}/{name}" for place in reversed(found(".d")) for name in _listing(place)}
        return found("")[:1] + sorted(path for path in drop_ins.values() if path.endswith(".conf"))


def _with_template(unit: str) -> list[str]:
    instance, _, kind = unit.rpartition(".")
    return [unit, f"{instance.partition('@')[0]}@.{kind}"] if "@" in instance else [unit]


def _listing(directory: str) -> list[str]:
    try:
        return [name for name in os.listdir(directory) if not name.startswith(".")]
    except OSError:
        return []


def _read(path: str) -> str:
    """Return a unit file without comments and with continued lines joined, or "" for a masked unit."""
    if not os.path.isfile(path):
        return ""
    try:
        with open(path, encoding="utf-8-sig", errors="replace") as file:
            text = file.read(FILE_SIZE_MAX).replace("\0", "")
    except OSError:
        return ""
    return _COMMENT.sub("", text).replace("\\\n", " ")
