"""The part of an import's report that says how long the converted services take to fail over."""

from __future__ import annotations

from typing import Final

from aisexec.config.failover_report import Describe, takeover_report
from aisexec.config.live_totem import live_totem
from aisexec.config.problems import Problems
from aisexec.config.types.agent_metadata import STOP_TIMEOUT
from aisexec.config.types.failover_time import Loss
from aisexec.config.types.stop_time import agents_of
from aisexec_tools.importing.accounting import Result
from aisexec_tools.importing.assumed import Assumed
from aisexec_tools.importing.translation.draft import ANY_NODES, build

DEVICE_TIMEOUT: Final = 5.0
"""The seconds of the quorum device's timeout that `aisctl init` writes."""


def failover_lines(result: Result, describe: Describe) -> tuple[str, ...]:
    """Return what `aisctl config check` would say about the output, with the default timeouts."""
    assumed = result.assumed or Assumed.of("", result.nodes or ANY_NODES)
    count, cluster = len(assumed.nodes), build(result.amf, assumed.nodes, Problems())
    if count == 1 or not cluster.groups:
        return ()
    totem = live_totem({}, count).settings
    assert totem is not None
    loss, setup = Loss(totem.token, totem.consensus, totem.hold, count - 1), f"{count} nodes"
    if assumed.self_fences:
        setup += ", a watchdog"
    elif assumed.has_devices:
        setup += ", a fence that cuts power" if assumed.cuts_power else ", a fence that may cut no power"
    if count == 2 and not assumed.quorum.two_node:
        loss = loss._replace(device_timeout=DEVICE_TIMEOUT, needs_device=True)
        setup += ", a quorum device"
    lines = [f"Failover with {setup} and the default timeouts:"]
    lines += (f"  {line}" for line in takeover_report(assumed.root, assumed.quorum, loss, cluster, describe))
    agents = (one for unit in cluster.units for one in agents_of(unit))
    if not (assumed.self_fences or assumed.has_devices) and not all(one.times.terminate for one in agents):
        lines += (
            f"  An agent without a 'stop' line has its metadata's timeout, or {STOP_TIMEOUT:g} s if it is not"
            " installed here.",
            "  To fail over sooner, set 'stop' or configure fencing.",
        )
    return tuple(lines)
