"""Tells from `systemctl show` which systemd units do their work without processes, as nfs-server does.

The guard cannot end such a unit by killing it, so other nodes wait for its stop timeout.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

SHOW_UNIT_TYPE: Final = ("systemctl", "show", "--property=LoadState", "--property=Type,RemainAfterExit")
"""The command whose output `parse_unit_types` reads, without the names of the units."""

_OTHER_TYPES: Final = (
    ".socket", ".device", ".mount", ".automount", ".swap", ".target", ".path", ".timer", ".slice", ".scope",
)  # fmt: skip


def is_service(unit: str) -> bool:
    """Return True for a service unit. Any other unit counts as having no processes."""
    return not unit.endswith(_OTHER_TYPES)


def parse_unit_types(services: Sequence[str], output: str) -> dict[str, bool]:
    """Return for each service unit whether it may be active without processes.

    A unit that systemd has not loaded is left out, and so are all units if the output is incomplete.
    """
    blocks = [set(block.splitlines()) for block in output.strip().split("\n\n")]
    if len(blocks) != len(services):
        return {}
    return {
        name: not lines.isdisjoint(("Type=oneshot", "RemainAfterExit=yes"))
        for name, lines in zip(services, blocks, strict=True)
        if "LoadState=loaded" in lines
    }
