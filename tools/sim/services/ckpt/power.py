"""Checks that a node with writable durable state has every acknowledged write to a durable checkpoint.

Two partitions thus cannot resume from different states: one would lack the other's acknowledged writes. Nor
does any node, with or without writable state, answer a read as if an acknowledged section did not exist.

A write may be lost only after an unlink or the retention time of the same checkpoint.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import Call, programs, snapshots_of, snapshots_since
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.standing import must_have_durable_state
from aisexec_tools.sim.checkers.sync_periods import sync_periods
from aisexec_tools.sim.cluster.history import History, Snapshot, Started, Violation
from aisexec_tools.sim.services.ckpt.snapshot import CheckpointSnapshot
from aisexec_tools.sim.services.ckpt.writes import FOREVER, Write, Writes

PROPERTY = "durable checkpoints"


def is_unavailable_at_end(history: History) -> bool:
    """Return True if durable state is unavailable at the end, and an absent node may indeed have newer state.
    """
    if not history.keys.get("ckpt.durable") or must_have_durable_state(history):
        return False
    return any(not snapshot.content.is_writable for snapshot in snapshots_of(history, "ckpt", "end"))


def check(history: History) -> None:
    """Check the snapshots taken after each synchronisation and at the end."""
    using = programs(history, "ckpt")
    if history.corrupted or not history.keys.get("ckpt.durable") or not using or has_lost_all_disks(history):
        return
    writes = Writes(history)
    answered = sorted(writes.by_call.values(), key=lambda write: write.call.until)
    removals = [call for program in using for call in program.calls.values() if may_remove(call)]
    for record, since in snapshots_since(history, "ckpt"):
        if record.content.is_writable:
            kept = [write for write in answered if not is_removed(write, removals, record.at)]
            _check(record, since, kept, writes)
    _check_reads(history, answered, removals, writes)


def _check_reads(history: History, answered: list[Write], removals: list[Call], writes: Writes) -> None:
    """Check that no read misses a section that was acknowledged before the reader's ring was synchronised."""
    synchronised = {id(record): since for record, since in snapshots_since(history, "ckpt")}
    snapshots = snapshots_of(history, "ckpt", "leaving", "in step", "end")
    lasting = {one.name for record in snapshots for one in record.content.checkpoints.values() if one.durable}
    lasting -= {call.about[0 if call.request == "ckpt.unlink" else 1] for call in removals}
    for stay in sync_periods(history, "ckpt"):
        since = synchronised[id(stay.begin)]
        latest = {(write.name, write.key): write for write in answered if write.call.until < since}
        for program, call in stay.answered:
            if call.request != "ckpt.read" or call.answer is None or call.answer.error != CsError.NOT_EXIST:
                continue
            write = latest.get(call.about[1:3]) if call.about[1] in lasting else None
            if write is not None and call.called.at > since and (why := writes.lost(write, None, call.until)):
                raise Violation(PROPERTY, f"{program} reads: {why}", (write.call.called, call.called))


def has_lost_all_disks(history: History) -> bool:
    """Return True if all disks were lost, so that no node can know of the earlier state."""
    nodes = {record.incarnation[0] for record in history.records if isinstance(record, Started)}
    return bool(history.disks_lost) and history.disks_lost >= nodes - history.corosync


def may_remove(call: Call) -> bool:
    """Return True if a call may remove a whole checkpoint. `Writes` accounts for the removal of sections."""
    is_refused = call.answer is not None and call.answer.error == CsError.NOT_EXIST
    shortens = call.request == "ckpt.retain" and call.about[2] != FOREVER
    return (call.request == "ckpt.unlink" or shortens) and not is_refused


def is_removed(write: Write, removals: list[Call], at: float) -> bool:
    """Return True if the checkpoint that was written may have been removed by the time `at`."""
    handle = write.call.about[0]
    opened = min(call.called.at for call in write.program.calls.values() if call.about[0] == handle)
    return any(
        (call.about[0] == write.name and call.until >= opened)
        if call.request == "ckpt.unlink"
        else call.about[1] == write.name
        for call in removals
        if call.called.at <= at
    )


def _check(record: Snapshot, since: float, answered: list[Write], writes: Writes) -> None:
    durable = {
        stored.name: stored
        for stored in record.content.checkpoints.values()
        if stored.durable and not stored.unlinked
    }
    latest: dict[tuple[str, bytes], Write] = {}
    for write in answered:
        if write.call.until < since:
            latest[write.name, write.key] = write
    for write in _sections(latest, durable):
        checkpoint = durable.get(write.name)
        section = None if checkpoint is None else checkpoint.sections.get(write.key)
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
        checkpoint = durable.get(write.name)
        if checkpoint is None or checkpoint.complete:
            yield write
