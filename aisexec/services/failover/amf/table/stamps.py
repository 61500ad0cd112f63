"""The time at which each administrative setting last changed, for merging the settings one by one.

A setting's stamp is the value of `Table.admin_time` after the command that changed it. That value exceeds
every stamp that the partition knows. A command therefore always wins over the commands that its partition
already knew. The wall clock matters only when two partitions have changed a setting independently.

While a node is absent, a command that changes nothing gets a stamp too.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.structure import NamedTuple

STAMPS_MAX: Final = 256
"""The maximum number of stamps in `Stamps.recent`.

Resetting a setting to its default is a change like any other, so that setting also uses up a stamp.
"""


class Setting(NamedTuple):
    """The administrative state of an entity, or the maintenance mode of a group, a node or the cluster."""

    is_maintenance: bool
    entity: Entity
    number: int


@dataclass(frozen=True, slots=True)
class Stamps:
    """The stamps of all settings."""

    floor: int = 0
    """The stamp of every setting that is not in `recent`."""
    recent: Mapping[Setting, int] = field(default_factory=dict)

    def of(self, setting: Setting) -> int:
        """Return the stamp of a setting."""
        return self.recent.get(setting, self.floor)

    def has_later_than(self, other: Stamps) -> bool:
        """Return True if some setting has a later stamp here than in `other`."""
        return self.floor > other.floor or any(time > other.of(one) for one, time in self.recent.items())

    def join(self, other: Stamps) -> Stamps:
        """Return the later of the two stamps for each setting.

        Only the newest STAMPS_MAX stamps are kept. `floor` rises to the newest stamp that is dropped.
        """
        settings = sorted({*self.recent, *other.recent})
        times = {setting: max(self.of(setting), other.of(setting)) for setting in settings}
        dropped = sorted(times.values())[:-STAMPS_MAX]
        floor = max(self.floor, other.floor, *dropped)
        return Stamps(floor, {setting: time for setting, time in times.items() if time > floor})
