"""Keeps a replica's GTID out of the election until the replica has applied its relay log.

MariaDB's agent publishes the GTID of what a replica has applied, in any monitor that finds no score. The
relay log follows only in post-demote, so the one replica that has acknowledged a write could lose the
election. The agent publishes again in each monitor, and elects only when it has enough GTIDs.

This applies only while a member runs release 1.13.0.
"""

from __future__ import annotations

from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.previous_elections import GTID_SUFFIX, elects_by_gtid


def is_early_gtid(unit: LocalUnit, name: str) -> bool:
    """Return True if the attribute is the GTID of a replica that has rivals, and is owed post-demote."""
    if unit.replica is None or name != resource_name(unit.replica.name) + GTID_SUFFIX:
        return False
    has_rivals = len(unit.group.units) > 2 and elects_by_gtid(unit.env.host.table, unit.group)
    return has_rivals and any("demote" in operations for operations in unit.agent.owed.current.values())
