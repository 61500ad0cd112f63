"""Decides whether this node's services can outlast a restart of its daemon, and warns if they cannot."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from aisexec.services.corosync.watchdog.engine import SELF_FENCE_KEY
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.version import VERSION
from aisexec_ipc.status.advice import Act, Advice, Step, aisctl

INTERRUPTS: Final = "A restart of the daemon interrupts"
"""The beginning of the warning. The packages' scripts look for it in the status before an upgrade."""


def restart_obstacle(local: LocalUnits, takeover: Takeover, *, in_maintenance: bool) -> str:
    """Return why a daemon restart must stop the services, with advice, or "" if they can keep running.

    The caller puts the text after the word "because".
    """
    ledger = takeover.ledger
    if local.runs_dlm:
        # dlm_controld would exit while it still has lockspaces, and the node would then have to be fenced.
        return "DLM cannot run without the daemon. Choose a time at which they may stop"
    if in_maintenance:
        # Maintenance normally suspends the lease, so the services can outlast the daemon. Leaving them
        # running is safe even if a lease still applies, because the guard stops them when it expires.
        return ""
    advice = Advice.of(aisctl("maintenance", "on", purpose="to keep them running")).text
    if local.host.context.map.text(SELF_FENCE_KEY) == "yes":
        return f"nothing would feed the watchdog of self_fence. {advice}"
    if not takeover.services_survive_daemon:
        return f"the other nodes take over at once without a quorum provider. {advice}"
    if needed := ledger.explain.needed_for_restart():
        return f"their lease would expire without {needed}. Bring {needed} back first"
    return ""


def restart_warnings(local: LocalUnits, takeover: Takeover, *, in_maintenance: bool) -> Iterator[str]:
    """Yield what an operator has to know before this node's daemon is restarted or upgraded."""
    context = local.host.context
    name = takeover.ledger.fences.name_of(context.nodeid)
    if local.is_busy and (obstacle := restart_obstacle(local, takeover, in_maintenance=in_maintenance)):
        yield f"{INTERRUPTS} the services on {name}, because {obstacle}."
    if (release := context.machine.programs.guard_release()) not in ("", VERSION):
        advice = Advice.of(
            Step(
                Act.RUN,
                argv=("systemctl", "stop", "corosync"),
                purpose="to replace it, which moves or stops them",
            ),
            Step(Act.RUN, argv=("systemctl", "start", "corosync")),
        )
        reason = (
            f"The guard on {name} is still of release {release}, because it has kept the services running."
        )
        yield f"{reason} {advice.text}"
