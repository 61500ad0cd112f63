"""Tells from `systemctl show` whether a systemd unit only groups others, as Debian's postgresql.service does.

Such a unit stays active when its parts fail, and its stop finishes before they have stopped.
"""

from __future__ import annotations

import re
from typing import Final

SHOW_GROUP: Final = ("systemctl", "show", "--property=ExecStart,ExecStop,ConsistsOf,Wants,Requires,BindsTo")
"""The command whose output `parse_parts` reads, without the unit's name."""

_NO_OPERATION: Final = re.compile(r"\{ path=(?:\S*/)?true ")


def parse_parts(unit: str, output: str) -> list[str]:
    """Return the units that do the work of a unit that does none itself, or [] for any other unit."""
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    commands = [value for name, value in lines if name.startswith("Exec") and value]
    if not (unit.endswith(".target") or (commands and all(map(_NO_OPERATION.match, commands)))):
        return []

    def listed(*names: str) -> list[str]:
        return sorted({one for name, value in lines if name in names for one in value.split()})

    # systemd adds slices, mounts and targets to the dependencies of every unit.
    wanted = [one for one in listed("Wants", "Requires", "BindsTo") if one.endswith(".service")]
    return listed("ConsistsOf") or wanted
