"""Checks that, with fencing, a lost node's services fail over only once it is off, even if its lease is over.

This holds if some member has shared a ring with the lost node. If all members have restarted since, or lost
the node before they had quorum, the cluster's startup waits only for a lease.
"""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.icmap import Value, text
from aisexec.sim.cluster.history import Ended, Heard, Held, History, Regular, Started, Violation
from aisexec.sim.services.amf.cluster import ON_ONE

PROPERTY = "failover fences"

NODES = 16
"""The number of nodes that get a fence device."""


def keys(seed: int) -> Mapping[str, Value]:
    """Return the cmap keys that configure a fence agent, for every third seed."""
    if seed % 3:
        return {}
    outlets = {f"nodelist.node.{place}.fence": text(f"plug={place}") for place in range(NODES)}
    return {"amf.fence": text("fence_sim"), **outlets}


def _same(one: Heard, other: Heard) -> bool:
    return one.life[0] == other.life[0] and one.content[0] == other.content[0]


def check(history: History) -> None:
    """Check at each start that the previous host is a member, left cleanly, is off, or is unknown to all."""
    if history.corrupted or not history.one_holder or "amf.fence" not in history.keys:
        return
    members: dict[int, tuple[int, ...]] = {}
    met: dict[int, set[int]] = {}
    """The nodes with which each node has shared a ring since it started."""
    last: dict[str, Heard] = {}
    left: set[int] = set()
    """The nodes that have left cleanly and have not rejoined."""
    over: set[Heard] = set()
    """The start records of the components that have stopped since."""
    for record in history.records:
        if isinstance(record, Started):
            met[record.life[0]] = set()
        elif isinstance(record, Regular):
            met.setdefault(record.life[0], set()).update(record.members)
            members[record.life[0]] = record.members
            left.discard(record.life[0])
        elif isinstance(record, Held) and (record.service, record.moment) == ("amf", "leaving"):
            if record.content.is_gathering and not record.content.may_assign:
                met[record.life[0]] = set(members[record.life[0]])
        elif isinstance(record, Ended) and record.how == "leave":
            left.add(record.life[0])
            gone = {one for one in last.values() if one.life == record.life and one in over}
            last = {service: one for service, one in last.items() if one not in gone}
        elif isinstance(record, Heard) and record.event == "ended":
            over.update(one for one in last.values() if _same(one, record))
        elif isinstance(record, Heard) and record.event == "off":
            last = {service: one for service, one in last.items() if one.life[0] != record.life[0]}
        elif isinstance(record, Heard) and record.event == "runs":
            component, here = record.content[0], record.life[0]
            service = component.rpartition("=")[2]
            if service not in ON_ONE:
                continue
            before = last.get(service)
            last[service] = record
            if before is None or before.life[0] in (here, *members[here]) or before.life[0] in left:
                continue
            if not any(before.life[0] in met[nodeid] for nodeid in members[here]):
                continue
            text = f"{service} started on node {here} before its previous node {before.life[0]} was fenced"
            raise Violation(PROPERTY, text, (before, record))
