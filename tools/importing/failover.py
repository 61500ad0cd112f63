"""The part of an import's report that says how long the converted services take to fail over."""

from __future__ import annotations

from typing import Final

from aisexec.config.failover_report import Describe, takeover_lines
from aisexec.config.live_totem import live_totem
from aisexec.config.problems import Problems
from aisexec.config.types.agent_metadata import STOP_TIMEOUT
from aisexec.config.types.disks import needs_disk_proof
from aisexec.config.types.failover_time import RESET_FACTOR, Loss
from aisexec.config.types.stop_time import agents_of
from aisexec_tools.importing.accounting import Result
from aisexec_tools.importing.translation.draft import ANY_NODES, build

DEVICE_TIMEOUT: Final = 5.0
"""The seconds of the quorum device's timeout that `aisctl init` writes."""


def failover_lines(result: Result, describe: Describe) -> tuple[str, ...]:
    """Return the times with the default corosync.conf. The input does not have that file."""
    count = len(result.nodes or ANY_NODES)
    cluster = build(result.amf, result.nodes, Problems())
    if count == 1 or not cluster.groups:
        return ()
    totem = live_totem({}, count).settings
    assert totem is not None
    loss, setup = Loss(totem.token, totem.consensus, totem.hold, count - 1), f"{count} nodes"
    if result.watchdog_timeout:
        loss = loss._replace(reset_time=RESET_FACTOR * result.watchdog_timeout)
        setup += ", a watchdog"
    if result.fence_delay is not None and not result.watchdog_timeout:
        loss = loss._replace(fence_delay=result.fence_delay if count == 2 else 0.0, awaits_lease=False)
        setup += ", a fence that cuts power"
    elif count == 2:
        loss = loss._replace(device_timeout=DEVICE_TIMEOUT, needs_device=True)
        setup += ", a quorum device"
    lines = [f"Failover with {setup} and the default timeouts:"]
    is_unfenced = loss.awaits_lease and not loss.reset_time
    manual = [one.number for one in cluster.groups if is_unfenced and needs_disk_proof(cluster, one)]
    lines += (f"  {line}" for line in takeover_lines(loss, cluster, describe, manual=manual))
    agents = (one for unit in cluster.units for one in agents_of(unit))
    if is_unfenced and not all(one.times.terminate for one in agents):
        lines += (
            f"  An agent without a 'stop' line has its metadata's timeout, or {STOP_TIMEOUT:g} s if it is not"
            " installed here.",
            "  To fail over sooner, set 'stop' or configure fencing.",
        )
    return tuple(lines)
