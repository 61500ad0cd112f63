"""Checks that a checkpoint is kept for at least its retention duration after use, unless it is unlinked."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs, snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.sync_periods import sync_periods
from aisexec_tools.sim.cluster.history import History, Incarnation, Snapshot, Violation

PROPERTY = "checkpoint retention"

CLOCK_TOLERANCE = 0.12
"""The fraction by which a measured duration may fall short, as each clock may drift by up to 5 %."""


def check(history: History) -> None:
    """Check each node's stay in each ring, and the time after the last clients exit. Merges are not covered.
    """
    using = programs(history, "ckpt")
    if history.corrupted or not using:
        return
    unlinked: set[str] = set()
    durations: dict[str, list[int]] = {}
    for program in using:
        for call in program.calls.values():
            if call.request == "ckpt.unlink":
                (checkpoint,) = call.about
                unlinked.add(checkpoint)
            elif call.request == "ckpt.retain":
                _handle, checkpoint, nanoseconds = call.about
                durations.setdefault(checkpoint, []).append(nanoseconds)
    for stay in sync_periods(history, "ckpt"):
        if stay.end is not None:
            _check(stay.begin, stay.end, unlinked, durations)
    last: dict[Incarnation, Snapshot] = {}
    for record in snapshots_of(history, "ckpt", "end", "soon"):
        if record.moment == "soon" and history.settled_at is not None:
            _check(last[record.incarnation], record, unlinked, durations)
        last[record.incarnation] = record


def _check(begin: Snapshot, end: Snapshot, unlinked: set[str], durations: dict[str, list[int]]) -> None:
    lasted = end.at - begin.at
    for ident, one in begin.content.checkpoints.items():
        if not one.opens or one.name in unlinked or ident in end.content.checkpoints:
            continue
        least = min(one.attributes.retention_duration, *durations.get(one.name, [2**63]))
        if lasted < least / 1e9 * (1 - CLOCK_TOLERANCE):
            raise Violation(
                PROPERTY,
                f"{name(begin.incarnation)} had {one.name!r} at {begin.at:.6f}, open at {dict(one.opens)},"
                " but it is"
                f" gone at {end.at:.6f} despite a retention of {least / 1e9} s",
                (begin, end),
            )
