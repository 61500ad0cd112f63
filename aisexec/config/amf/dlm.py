"""Check the services that run DLM, the kernel's lock manager for GFS2 and lvmlockd."""

from __future__ import annotations

from contextlib import suppress

from aisexec.config.fence_keys import fence_topology
from aisexec.config.model import Quorum
from aisexec.config.problems import Problems, Where
from aisexec.config.schema import Values
from aisexec.config.types.cluster import Cluster

SEE_MANUAL = "see docs/operating/gfs2.md"


def check_dlm(root: Values, quorum: Quorum, cluster: Cluster, where: Where, problems: Problems) -> None:
    """Refuse a configuration in which DLM could start while a lost node still writes. `where` is amf.conf."""
    steps = [(unit, one) for unit in cluster.units for one in unit.components if one.is_dlm]
    if not steps:
        return
    if len({unit.group for unit, _ in steps}) > 1 or any(one.standby for _, one in steps):
        what = "ocf:aisexec:dlm must be in one service, and not in one with replicas"
        problems.error(where, what, f"give it its own service with copies = all; {SEE_MANUAL}")
    if not quorum.provider:
        write = "write 'provider: corosync_votequorum' in section quorum"
        problems.error(root.one("quorum").where, "ocf:aisexec:dlm needs a quorum provider", write)
    section = root.one("amf")
    if section.value("fence_required") == "no":
        what = "ocf:aisexec:dlm needs fencing, because a lease does not stop the kernel from writing"
        problems.error(section.where_of("fence_required"), what, "remove fence_required")
    powered_off = _nodes_that_fencing_powers_off(root)
    if names := dict.fromkeys(unit.node for unit, _ in steps if unit.nodeid not in powered_off):
        what = f"ocf:aisexec:dlm needs fencing that powers off {', '.join(names)}"
        problems.error(where, what, f"put a power switch into every fence level; {SEE_MANUAL}")


def _nodes_that_fencing_powers_off(root: Values) -> set[int]:
    topology, targets = fence_topology(root)
    found = set()
    for target in targets:
        with suppress(ValueError):  # check_fence reports it
            levels = topology.levels(target)
            if levels and all(any(device.cuts_power for device in level) for level in levels):
                found.add(target.nodeid)
    return found
