"""Asks systemd about the units of amf.conf, with one `systemctl show` for many units."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import Final

from aisexec.config.types.unit_definition import SHOW_DEFINITION, UnitDefinition
from aisexec.config.types.unit_groups import SHOW_GROUP, parse_parts
from aisexec_guard.core.unit_members import ROOT_SLICE, SHOW, Query, find_members
from aisexec_guard.core.unit_names import full_name

SHOW_TIMEOUT: Final = 5.0

BATCH_MAX: Final = 50
"""The most units that one command shows. systemd needs milliseconds for each."""

_PATTERN: Final = re.compile(r"[*?\[/]")
"""Matches a pattern or a path, for which systemctl shows any number of units."""
_SHOW_GROUP: Final = (*SHOW_GROUP, "--")

Command = tuple[str, ...]
"""A `systemctl show` command, whose units follow "--"."""


class UnitQueries:
    """Remembers systemd's answers. A new check needs a new object."""

    def __init__(self, may_be_group: Callable[[str], bool], seconds: float = math.inf) -> None:
        """Once the commands have taken `seconds` in total, all further units count as not shown."""
        self._seconds_left = seconds
        self._may_be_group = may_be_group
        self._shown: dict[tuple[Command, str], str] = {}
        self._members: dict[str, list[str]] = {}

    def prefetch(self, units: Sequence[str]) -> None:
        """Ask for all that `members` and `parts` need to know about these units."""
        names = list(map(full_name, units))
        self._show([(*_SHOW_GROUP, name) for name in filter(self._may_be_group, names)])
        outputs: dict[str, list[str]] = {name: [] for name in names if name not in self._members}
        while outputs:
            commands = {}
            for name, earlier in outputs.items():
                if isinstance(found := find_members(name, (), earlier), Query):
                    commands[name] = found.argv
                else:
                    self._members[name] = [member.name for member in found]
            answers = zip(commands, self._show(commands.values()), strict=True)
            outputs = {name: [*outputs[name], output] for name, output in answers}

    def members(self, unit: str) -> list[str]:
        """Return the units that belong to a unit, including itself, or [] if systemd does not say."""
        self.prefetch([unit])
        return self._members[full_name(unit)]

    def parts(self, unit: str) -> list[str]:
        """Return the parts of a unit that only groups other units, or [] if it is none or that is unknown.

        Only systemd knows the parts, because generators add them. It is asked only about likely units.
        """
        name = full_name(unit)
        return parse_parts(name, self._show([(*_SHOW_GROUP, name)])[0]) if self._may_be_group(name) else []

    def definitions(self, units: Iterable[str]) -> dict[str, UnitDefinition]:
        """Return the definitions of the units with these full names. One that is not shown is empty."""
        commands = {unit: (*SHOW_DEFINITION, unit) for unit in units}
        return dict(zip(commands, map(UnitDefinition, self._show(commands.values())), strict=True))

    def _show(self, commands: Iterable[Command]) -> list[str]:
        """Return the output of each command, which is empty if systemd does not show all of its units."""
        queries = list(map(_split, commands))
        missing: dict[Command, set[str]] = {}
        for prefix, units in queries:
            unknown = missing.setdefault(prefix, set())
            unknown.update(unit for unit in units if (prefix, unit) not in self._shown)
        for prefix, unknown in missing.items():
            names = sorted(unknown)
            for first in range(0, len(names), BATCH_MAX):
                self._fetch(prefix, names[first : first + BATCH_MAX])
        answers = ([self._shown[prefix, unit] for unit in units] for prefix, units in queries)
        return ["\n\n".join(blocks) if all(blocks) else "" for blocks in answers]

    def _fetch(self, prefix: Command, units: Sequence[str]) -> None:
        plain = [unit for unit in units if not _PATTERN.search(unit)]
        blocks = self._ask(*prefix, *plain).split("\n\n") if plain else []
        shown = dict(zip(plain, blocks, strict=True)) if len(blocks) == len(plain) else {}
        for unit in units:  # systemctl stops at a bad name, which must not leave the others unchecked
            self._shown[prefix, unit] = shown[unit] if unit in shown else self._ask(*prefix, unit)

    def _ask(self, *command: str) -> str:
        if self._seconds_left <= 0:
            return ""
        began = time.monotonic()
        output = _output_of(command).strip() if self._has_systemd else ""
        self._seconds_left -= time.monotonic() - began
        return output

    @cached_property
    def _has_systemd(self) -> bool:
        return bool(_output_of((*SHOW, ROOT_SLICE)))


def _split(command: Command) -> tuple[Command, Sequence[str]]:
    first_unit = command.index("--") + 1
    return command[:first_unit], command[first_unit:]


def _output_of(command: Sequence[str]) -> str:
    import subprocess  # imported late, because most clusters have no units

    try:
        shown = subprocess.run(command, capture_output=True, timeout=SHOW_TIMEOUT, check=False)
    except (OSError, ValueError, subprocess.TimeoutExpired):
        return ""
    return shown.stdout.decode(errors="replace")
