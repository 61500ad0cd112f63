"""Tracks the services whose file systems are held by a guard from before release 1.6.0.

When the lease expires, such a guard shuts a busy file system down, which can hit the wrong one.
"""

from __future__ import annotations

import re
from functools import cache
from typing import Final

from aisexec.config.types.cluster import Kind
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import OldGuardMounts
from aisexec.services.failover.amf.runner.local_units import LocalUnits

FIRST_SAFE_RELEASE: Final = (1, 6)


@cache
def _is_old(release: str) -> bool:
    return bool(release) and tuple(map(int, re.findall(r"\d+", release))) < FIRST_SAFE_RELEASE


class OldGuards:
    """Reports this node's mounts while its guard is old, and collects the members' reports for the status."""

    def __init__(self, status: NodeStatus, local: LocalUnits) -> None:
        self._status = status
        self._reports = local.reports
        self._local = local
        self._groups: dict[int, tuple[int, ...]] = {}
        """The groups in each member's latest report."""

    def nodes_with(self, group: int) -> list[int]:
        """Return the members on which an old guard holds a mount of this group."""
        return sorted(nodeid for nodeid, groups in self._groups.items() if group in groups)

    def update(self) -> None:
        """Send a report if the last one is out of date."""
        status = self._status
        groups: list[int] = []
        if _is_old(self._local.host.programs.guard_release()):
            for unit in self._local.neighbours.units.values():
                if any(step.kind is Kind.MOUNT and step.name in unit.running for step in unit.components):
                    groups.append(unit.config.group)
        if (groups or self._reports.sent(OldGuardMounts)) and status.synchronised and status.participates:
            self._reports.send(OldGuardMounts, OldGuardMounts(status.ring_seq, tuple(groups)))

    def on_report(self, sender: int, message: OldGuardMounts) -> None:
        """Record a member's report, unless it was sent for an earlier ring."""
        if message.ring == self._status.ring_seq:
            self._groups[sender] = message.groups

    def on_new_table(self) -> None:
        """Forget all reports, in a new ring or after a reload. The members repeat them."""
        self._groups = {}
