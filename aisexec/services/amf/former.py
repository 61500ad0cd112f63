"""What a unit sees of its node when a reload has removed it, until it has ended.

Its numbers are those of the file before, and mean other units now or none: so it keeps the table of then, and
says nothing to anybody.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from aisexec.services.amf.model import Unit
from aisexec.services.amf.table import Table
from aisexec.services.amf.unit import UnitRunner


class Former:
    """See Surroundings, which it is as the node is, but for what follows."""

    acts = False
    must_end = True

    def __init__(self, node: object, table: Table, removed: Sequence[UnitRunner]) -> None:
        """removed: all by that reload."""
        self._node = node
        self.table = table
        self._removed = removed

    def __getattr__(self, name: str) -> Any:
        return getattr(self._node, name)

    def is_needed(self, unit: Unit) -> bool:
        groups = self.table.cluster.groups
        return any(unit.group in groups[other.unit.group].needs and other.busy for other in self._removed)

    def _nothing(self, *what: object, **more: object) -> None: ...

    component_is = done = failed = look_at_users = present_is = repaired = waits = _nothing
