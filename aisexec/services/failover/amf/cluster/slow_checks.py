"""The advice that the history adds to a check which has timed out."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Cluster, Unit, is_service_block
from aisexec.services.failover.amf.drivers.systemd import is_systemd_check
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.runner.action_results import CHECK
from aisexec.services.history.entries import Entry

SLOW_CHECK_ADVICE: Final = "if the node was only busy, raise 'fall' or 'check_timeout' in amf.conf"


def advice_for(entry: Entry, cluster: Cluster, unit: Unit | None) -> str:
    """Return what keeps a check that has timed out from failing a healthy step, or ""."""
    has_timed_out = entry.action == CHECK and entry.has_failed and entry.status is None
    if not has_timed_out or unit is None or not is_service_block(cluster.groups[unit.group], unit):
        return ""  # the OpenAIS formats have neither key
    steps = (step for step in unit.components if short_name(step.name) == entry.step)
    # If systemd does not answer, the unit's check has no result, and does not count as failed.
    return "" if all(map(is_systemd_check, steps)) else SLOW_CHECK_ADVICE
