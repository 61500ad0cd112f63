"""Checks that a membership view is identical on all its nodes and contains exactly the nodes of their ring.

View numbers must increase, and each node's description must be the one that it sent itself.
"""

from __future__ import annotations

from aisexec.sim.checkers.index import index, name
from aisexec.sim.checkers.stays import stays, together
from aisexec.sim.cluster.history import Held, History, Life, Violation
from aisexec.sim.cluster.machine import host_name
from aisexec.sim.services.clm.snapshot import ViewHeld

PROPERTY = "cluster views"


def check(history: History) -> None:
    """Check the views after each synchronisation and at the end of the run."""
    if history.corrupted:
        return
    for records in together(history, "clm"):
        for record in records:
            if record.content != records[0].content:
                raise _wrong(record, f"{name(records[0].life)} has {_brief(records[0].content)}", records[0])
    last: dict[Life, int] = {}
    for stay in stays(history, "clm"):
        view: ViewHeld = stay.begin.content
        members = () if stay.ring is None else _members(history, stay.begin)
        if tuple(sorted(view.nodes)) != members:
            raise _wrong(stay.begin, f"its ring has {members}")
        if view.number <= last.get(stay.life, -1):
            raise _wrong(stay.begin, f"the view before it was number {last[stay.life]}")
        last[stay.life] = view.number
        for nodeid, node in view.nodes.items():
            if node.name.value[: node.name.length] != host_name(nodeid).encode() or not node.boot_timestamp:
                raise _wrong(stay.begin, f"node {nodeid} is described as {node}")


def _members(history: History, record: Held) -> tuple[int, ...]:
    passages = index(history).passages[record.life]
    return next(p.members for p in passages if p.ring is not None and p.ring.id == record.ring)


def _wrong(record: Held, what: str, *others: Held) -> Violation:
    text = f"{name(record.life)} has {_brief(record.content)} at {record.at:.6f} ({record.moment}); {what}"
    return Violation(PROPERTY, text, (record, *others))


def _brief(view: ViewHeld) -> str:
    since = {nodeid: node.initial_view_number for nodeid, node in view.nodes.items()}
    return f"view {view.number} with nodes since {since}"
