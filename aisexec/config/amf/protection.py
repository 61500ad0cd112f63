"""Validate self-fencing, and find the services that nothing protects if their stop fails."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from aisexec.config.fence_keys import fence_topology
from aisexec.config.model import Quorum
from aisexec.config.problems import Problems
from aisexec.config.schema import Values
from aisexec.config.types.cluster import Cluster, Kind
from aisexec.config.types.stop_time import command_timeout


def _has_watchdog(root: Values) -> bool:
    return root.one("resources").value("watchdog_device") not in (None, "", "off")


def check_self_fence(root: Values, quorum: Quorum, problems: Problems) -> None:
    """Refuse `self_fence` where no watchdog would reset an isolated node."""
    section = root.one("amf")
    if section.value("self_fence") != "yes":
        return
    where = section.where_of("self_fence")
    if not _has_watchdog(root):
        write = "write 'watchdog_device: /dev/watchdog' in section resources"
        problems.error(where, "self_fence needs a watchdog", write)
    if not quorum.provider or quorum.two_node:
        how = "with two_node" if quorum.two_node else "without a quorum provider"
        what = f"self_fence cannot work {how}, because an isolated node keeps its services"
        problems.error(where, what, "use a quorum device or three nodes, or set fence instead")


def unprotected_services(root: Values, cluster: Cluster) -> Iterator[str]:
    """Yield a line for each service that can fail over from a node that has no fence and no watchdog."""
    if not cluster.groups or root.one("amf").value("self_fence") == "yes":
        return
    fenced = _fenced_nodes(root)
    for group in cluster.groups:
        units = [cluster.units[number] for number in group.units]
        exposed = [unit.node for unit in units if unit.nodeid and unit.nodeid not in fenced]
        if not exposed or len(units) < 2 or (len(group.instances) == 1 and not group.active):
            continue
        steps = (one for unit in units for one in unit.components if one.kind is not Kind.CLEANUP)
        risk = "may run twice if its node freezes"
        if any(one.kind in (Kind.AGENT, Kind.COMMANDS) or command_timeout(one) for one in steps):
            risk = "may run twice if its node freezes, or is isolated and fails to stop it"
        yield f"{group.label} (on {', '.join(exposed)}) {risk}"


def _fenced_nodes(root: Values) -> set[int]:
    """Return the nodes whose services are taken over only after fencing."""
    if root.one("amf").value("fence_required") == "no":
        return set()
    topology, targets = fence_topology(root)
    fenced = set()
    for target in targets:
        with suppress(ValueError):  # check_fence reports it
            if topology.levels(target):
                fenced.add(target.nodeid)
    return fenced
