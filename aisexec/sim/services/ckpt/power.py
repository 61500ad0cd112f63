"""Checks that a node with writable durable state has every acknowledged write to a durable checkpoint.

Two partitions thus cannot resume from different states: one would lack the other's acknowledged writes.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.sim.checkers.calls import programs, snapshots_of, snapshots_since
from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import History, Snapshot, Started, Violation
from aisexec.sim.services.ckpt.snapshot import CheckpointSnapshot
from aisexec.sim.services.ckpt.writes import Write, Writes

PROPERTY = "durable checkpoints"

CHANGES = frozenset({"ckpt.unlink", "ckpt.delete", "ckpt.expire", "ckpt.retain"})
"""The calls that can legitimately remove data. A run with any of them is not checked."""


def is_unavailable_at_end(history: History) -> bool:
    """Return True if durable state is still unavailable on some node at the end of the run."""
    ends = snapshots_of(history, "ckpt", "end")
    return bool(history.keys.get("ckpt.durable")) and any(not one.content.is_writable for one in ends)


def check(history: History) -> None:
    """Check the snapshots taken after each synchronisation and at the end."""
    using = programs(history, "ckpt")
    if history.corrupted or not history.keys.get("ckpt.durable") or not using:
        return
    if any(call.request in CHANGES for program in using for call in program.calls.values()):
        return
    nodes = {record.incarnation[0] for record in history.records if isinstance(record, Started)}
    if history.disks_lost and history.disks_lost >= nodes:
        return  # all disks were lost, so no node can know of the earlier state
    writes = Writes(history)
    answered = sorted(writes.by_call.values(), key=lambda write: write.call.until)
    for record, since in snapshots_since(history, "ckpt"):
        if record.content.is_writable:
            _check(record, since, answered, writes)


def _check(record: Snapshot, since: float, answered: list[Write], writes: Writes) -> None:
    durable = {one.name: one for one in record.content.checkpoints.values() if one.durable}
    latest: dict[tuple[str, bytes], Write] = {}
    for write in answered:
        if write.call.until < since:
            latest[write.name, write.key] = write
    for write in _sections(latest, durable):
        one = durable.get(write.name)
        section = None if one is None else one.sections.get(write.key)
        why = writes.lost(write, None if section is None else section.data, record.at)
        if why:
            raise Violation(
                PROPERTY, f"{name(record.incarnation)} resumed: {why}", (write.call.called, record)
            )


def _sections(
    latest: dict[tuple[str, bytes], Write], durable: dict[str, CheckpointSnapshot]
) -> Iterator[Write]:
    """Yield the writes that the node must have, which excludes checkpoints that it is still fetching."""
    for write in latest.values():
        one = durable.get(write.name)
        if one is None or one.complete:
            yield write
