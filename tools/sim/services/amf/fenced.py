"""Checks that, with fencing, a lost node's services fail over only once it is off, even if its lease is over.

This holds if some member has shared a ring with the lost node. If all members have restarted since, or lost
the node before they had quorum, the cluster's startup waits only for a lease.
"""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.icmap import Value, text
from aisexec.services.fencing.fence_topology import DEVICE_PREFIX
from aisexec_tools.sim.cluster.history import Ended, History, Notified, Regular, Snapshot, Started, Violation
from aisexec_tools.sim.services.amf.cluster import ON_ONE

PROPERTY = "failover fences"

NODES = 16
"""The number of nodes that get a fence device."""

AGENTS = {
    "crash": "fence_kdump",
    "pdu_a": "fence_sim supply=a",
    "pdu_b": "fence_sim supply=b",
    "disk": "fence_scsi",
}
LEVELS = "crash, pdu_a + pdu_b + disk, default"
"""The topology of a fifth of the seeds with fencing."""


def keys(seed: int) -> Mapping[str, Value]:
    """Return the cmap keys that configure a fence agent, for every third seed."""
    if seed % 3:
        return {}
    fence_devices = {f"nodelist.node.{place}.fence": text(f"plug={place}") for place in range(NODES)}
    levels = device_keys(AGENTS, LEVELS) if seed % 30 in (15, 18) else {}
    return {"amf.fence": text("fence_sim"), **fence_devices, **levels}


def device_keys(agents: Mapping[str, str], levels: str) -> dict[str, Value]:
    """Return the cmap keys for fence devices, given by name, that serve all nodes in these levels."""
    found = {"amf.fence_levels": text(levels)}
    for place, (name, agent) in enumerate(agents.items()):
        found |= {f"{DEVICE_PREFIX}{place}.name": text(name), f"{DEVICE_PREFIX}{place}.agent": text(agent)}
    return found


def _same(one: Notified, other: Notified) -> bool:
    return one.incarnation[0] == other.incarnation[0] and one.content[0] == other.content[0]


def check(history: History) -> None:
    """Check at each start that the previous host is a member, left cleanly, is off, or is unknown to all."""
    if history.corrupted or not history.has_exclusive_takeover or not history.requires_proof:
        return
    members: dict[int, tuple[int, ...]] = {}
    met: dict[int, set[int]] = {}
    """The nodes with which each node has shared a ring since it started."""
    last: dict[str, Notified] = {}
    left: set[int] = set()
    """The nodes that have left cleanly and have not rejoined."""
    over: set[Notified] = set()
    """The start records of the components that have stopped since."""
    for record in history.records:
        if isinstance(record, Started):
            met[record.incarnation[0]] = set()
        elif isinstance(record, Regular):
            met.setdefault(record.incarnation[0], set()).update(record.members)
            members[record.incarnation[0]] = record.members
            left.discard(record.incarnation[0])
        elif isinstance(record, Snapshot) and (record.service, record.moment) == ("amf", "leaving"):
            if record.content.is_gathering and not record.content.may_assign:
                met[record.incarnation[0]] = set(members[record.incarnation[0]])
        elif isinstance(record, Ended) and record.how == "leave":
            left.add(record.incarnation[0])
            gone = {one for one in last.values() if one.incarnation == record.incarnation and one in over}
            last = {service: one for service, one in last.items() if one not in gone}
        elif isinstance(record, Notified) and record.event == "ended":
            over.update(one for one in last.values() if _same(one, record))
        elif isinstance(record, Notified) and record.event == "off":
            last = {
                service: one for service, one in last.items() if one.incarnation[0] != record.incarnation[0]
            }
        elif isinstance(record, Notified) and record.event == "runs":
            component, here = record.content[0], record.incarnation[0]
            service = component.rpartition("=")[2]
            if service not in ON_ONE:
                continue
            before = last.get(service)
            last[service] = record
            if (
                before is None
                or before.incarnation[0] in (here, *members[here])
                or before.incarnation[0] in left
            ):
                continue
            if not any(
                before.incarnation[0] in met[nodeid] for nodeid in set(members[here]) - history.corosync
            ):
                continue
            text = (
                f"{service} started on node {here} before its previous node {before.incarnation[0]} was"
                " fenced"
            )
            raise Violation(PROPERTY, text, (before, record))
