"""With a fence nobody does a lost node's work before that is off, however long ago its lease was over.

Whoever has been in a ring with it knows that it is lost.  Nodes that were all started anew since do not: the
start of a cluster waits for a lease.  That is so, too, if they lose it before they have quorum.
"""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.icmap import Value, text
from aisexec.sim.cluster.history import Ended, Heard, Held, History, Regular, Started, Violation
from aisexec.sim.services.amf.cluster import ON_ONE

PROPERTY = "failover fences"

NODES = 16
"""That have an outlet."""


def keys(seed: int) -> Mapping[str, Value]:
    """A third of the clusters has an agent for it."""
    if seed % 3:
        return {}
    outlets = {f"nodelist.node.{place}.fence": text(f"plug={place}") for place in range(NODES)}
    return {"amf.fence": text("fence_sim"), **outlets}


def _same(one: Heard, other: Heard) -> bool:
    return one.life[0] == other.life[0] and one.content[0] == other.content[0]


def check(history: History) -> None:
    """Whoever ran something before is in the same ring, has left in order, is off, or was met by nobody."""
    if history.corrupted or not history.one_holder or "amf.fence" not in history.keys:
        return
    members: dict[int, tuple[int, ...]] = {}
    met: dict[int, set[int]] = {}
    """Nodes with which each was in a ring since it has started."""
    last: dict[str, Heard] = {}
    left: set[int] = set()
    """Nodes that have, in good order, and are not back."""
    over: set[Heard] = set()
    """What was started, and has ended."""
    for record in history.records:
        if isinstance(record, Started):
            met[record.life[0]] = set()
        elif isinstance(record, Regular):
            met.setdefault(record.life[0], set()).update(record.members)
            members[record.life[0]] = record.members
            left.discard(record.life[0])
        elif isinstance(record, Held) and (record.service, record.moment) == ("amf", "leaving"):
            if record.content.gathers and not record.content.decides:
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
            text = f"{service} is started on node {here}, and node {before.life[0]}, which ran it, is not off"
            raise Violation(PROPERTY, text, (before, record))
