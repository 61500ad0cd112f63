"""Checks that a checkpoint has the same sections, data, attributes and open counts on all nodes.

Complete copies are compared after each synchronisation. All copies are compared at the end of a run, when the
faults are healed and the transfers have had time to finish.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.sync_periods import concurrent_snapshots
from aisexec_tools.sim.cluster.history import History, Snapshot, Violation
from aisexec_tools.sim.services.ckpt.snapshot import CheckpointSnapshot

PROPERTY = "checkpoint agreement"


def check(history: History) -> None:
    """Compare the snapshots that nodes took at the same point in the total order."""
    if history.corrupted:
        return
    for records in concurrent_snapshots(history, "ckpt"):
        first = records[0]
        for record in records:
            if record.moment != "in step":
                _check_complete(record)
            if record.content.checkpoints.keys() != first.content.checkpoints.keys():
                raise _differ(first, record, "which checkpoints there are")
        for ident in first.content.checkpoints:
            _compare(records, ident)


def _check_complete(record: Snapshot) -> None:
    for held in record.content.checkpoints.values():
        if not held.complete:
            what = f"{name(record.incarnation)} still lacks part of {held.name!r} at {record.at:.6f}"
            raise Violation(PROPERTY, what, (record,))


def _compare(records: list[Snapshot], ident: tuple[int, int]) -> None:
    """Compare one checkpoint's metadata on all nodes, and its sections on the nodes with a complete copy."""
    first = records[0]
    head = _head(first.content.checkpoints[ident])
    whole: Snapshot | None = None
    for record in records:
        held: CheckpointSnapshot = record.content.checkpoints[ident]
        if _head(held) != head:
            raise _differ(first, record, f"the metadata of {held.name!r}: {head} and {_head(held)}")
        if not held.complete:
            continue
        whole = whole or record
        ours, theirs = whole.content.checkpoints[ident].sections, held.sections
        if ours != theirs:
            keys = sorted(key for key in ours.keys() | theirs.keys() if ours.get(key) != theirs.get(key))
            what = f"section {keys[0]!r} of {held.name!r}: {ours.get(keys[0])} and {theirs.get(keys[0])}"
            raise _differ(whole, record, what)


def _head(held: CheckpointSnapshot) -> tuple[object, ...]:
    return held.name, held.unlinked, held.attributes, held.opens


def _differ(one: Snapshot, two: Snapshot, what: str) -> Violation:
    return Violation(
        PROPERTY,
        f"{name(one.incarnation)} and {name(two.incarnation)} ({one.moment}, ring {one.ring}) differ in"
        f" {what[:400]}",
        (one, two),
    )
