"""Checks that a membership view is identical on all its nodes and contains exactly the nodes of their ring.

View numbers must increase, and each node's description must be the one that it sent itself.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import index, name
from aisexec_tools.sim.checkers.sync_periods import concurrent_snapshots, sync_periods
from aisexec_tools.sim.cluster.history import History, Incarnation, Snapshot, Violation
from aisexec_tools.sim.cluster.machine import host_name
from aisexec_tools.sim.services.clm.snapshot import ViewSnapshot

PROPERTY = "cluster views"


def check(history: History) -> None:
    """Check the views after each synchronisation and at the end of the run."""
    if history.corrupted:
        return
    for records in concurrent_snapshots(history, "clm"):
        for record in records:
            if record.content != records[0].content:
                raise _wrong(
                    record, f"{name(records[0].incarnation)} has {_brief(records[0].content)}", records[0]
                )
    last: dict[Incarnation, int] = {}
    for stay in sync_periods(history, "clm"):
        view: ViewSnapshot = stay.begin.content
        members = () if stay.ring is None else _members(history, stay.begin)
        if tuple(sorted(view.nodes)) != members:
            raise _wrong(stay.begin, f"its ring has {members}")
        if view.number <= last.get(stay.incarnation, -1):
            raise _wrong(stay.begin, f"the view before it was number {last[stay.incarnation]}")
        last[stay.incarnation] = view.number
        for nodeid, node in view.nodes.items():
            if node.name.value[: node.name.length] != host_name(nodeid).encode() or not node.boot_timestamp:
                raise _wrong(stay.begin, f"node {nodeid} is described as {node}")


def _members(history: History, record: Snapshot) -> tuple[int, ...]:
    tenures = index(history).tenures[record.incarnation]
    return next(p.members for p in tenures if p.ring is not None and p.ring.id == record.ring)


def _wrong(record: Snapshot, what: str, *others: Snapshot) -> Violation:
    text = (
        f"{name(record.incarnation)} has {_brief(record.content)} at {record.at:.6f} ({record.moment});"
        f" {what}"
    )
    return Violation(PROPERTY, text, (record, *others))


def _brief(view: ViewSnapshot) -> str:
    since = {nodeid: node.initial_view_number for nodeid, node in view.nodes.items()}
    return f"view {view.number} with nodes since {since}"
