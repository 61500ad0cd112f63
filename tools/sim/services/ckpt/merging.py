"""Checks that a merge keeps a version that some member had, and never one that was already superseded.

If several partitions have changed a checkpoint, all versions but one are lost; another checker verifies that
all nodes keep the same one. If all nodes with the newest version fail before it is transferred, the older
copies become valid again.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import Ring, Tenure, index, name
from aisexec_tools.sim.checkers.sync_periods import sync_periods
from aisexec_tools.sim.cluster.history import History, Incarnation, Snapshot, Violation
from aisexec_tools.sim.services.ckpt.snapshot import CheckpointSnapshot

PROPERTY = "checkpoint merging"

Ident = tuple[int, int]

FOREVER = 2**63 - 1

CHANGES = frozenset(f"ckpt.{verb}" for verb in ("create", "delete", "expire", "overwrite", "retain", "write"))


class Change(NamedTuple):
    """A call that may have changed a checkpoint."""

    name: str
    begin: float
    end: float
    ring: Ring | None
    """The ring that the caller's node was in when the call ended."""


def check(history: History) -> None:
    """Check the merge of each ring."""
    if history.corrupted or not programs(history, "ckpt"):
        return
    before = _brought(history)
    checker = _MergeChecker(history, before)
    for stay in sync_periods(history, "ckpt"):
        brought = before.get(stay.ring, [])
        for ident, held in stay.begin.content.checkpoints.items():
            if held.complete and not held.durable:  # the checker in power.py covers durable checkpoints
                checker.check(stay.begin, ident, held, brought)
        _check_names(stay.begin, brought)


def _check_names(now: Snapshot, brought: list[Snapshot]) -> None:
    """Check that a checkpoint which was not deleted survives the merge, or that a namesake does."""
    names = {one.name for one in now.content.checkpoints.values() if not one.unlinked}
    deleted = set().union(*(record.content.deleted for record in brought))
    all_of = [(by, ident, one) for by in brought for ident, one in by.content.checkpoints.items()]
    # The winner of a name may have been deleted at once, because no client had it open.
    names |= {one.name for _, ident, one in all_of if ident in now.content.deleted - deleted}
    deleted |= {ident for _, ident, one in all_of if one.unlinked or one.durable}
    for record, ident, one in all_of:
        lasts = one.attributes.retention_duration > 0 and ident not in deleted
        if one.complete and lasts and one.name not in names:
            raise Violation(
                PROPERTY,
                f"{name(now.incarnation)} has no {one.name!r} at {now.at:.6f}, although"
                f" {name(record.incarnation)} had it"
                " before the merge and it was not deleted",
                (now, record),
            )


def _brought(history: History) -> dict[Ring | None, list[Snapshot]]:
    """Return, for each ring, the snapshots that its members took just before they joined it."""
    found: dict[Ring | None, list[Snapshot]] = {}
    tenures = {
        (incarnation, tenure.ring.id): tenure
        for incarnation, mine in index(history).tenures.items()
        for tenure in mine
        if tenure.ring is not None
    }
    for record in index(history).for_services:
        if isinstance(record, Snapshot) and record.service == "ckpt" and record.moment == "leaving":
            tenure = tenures.get((record.incarnation, record.ring))
            if tenure is not None:
                found.setdefault(tenure.next_ring, []).append(record)
    return found


class _MergeChecker:
    def __init__(self, history: History, brought: dict[Ring | None, list[Snapshot]]) -> None:
        self._passages = index(history).tenures
        self._choices: dict[Ident, set[Ring | None]] = {}
        """For each checkpoint, the rings whose members joined with different versions of it."""
        for ring, records in brought.items():
            versions: dict[Ident, CheckpointSnapshot] = {}
            for one in records:
                for ident, held in one.content.checkpoints.items():
                    if held.complete and _state(versions.setdefault(ident, held)) != _state(held):
                        self._choices.setdefault(ident, set()).add(ring)
        self._changes = list(self._find_changes(history))
        self._had: dict[tuple[Incarnation, Ident], list[tuple[float, CheckpointSnapshot]]] = {}
        for record in index(history).for_services:
            if isinstance(record, Snapshot) and record.service == "ckpt":
                for ident, held in record.content.checkpoints.items():
                    if held.complete:
                        self._had.setdefault((record.incarnation, ident), []).append((record.at, held))

    def _find_changes(self, history: History) -> Iterator[Change]:
        for program in programs(history, "ckpt"):
            for call in program.calls.values():
                if call.request in CHANGES:
                    end = min(call.until, history.ended_at)
                    ring = self._passage(program.incarnation, end).ring
                    yield Change(call.about[1], call.called.at, end, ring)

    def _passage(self, incarnation: Incarnation, at: float) -> Tenure:
        return next(p for p in reversed(self._passages[incarnation]) if p.at <= at)

    def check(self, now: Snapshot, ident: Ident, held: CheckpointSnapshot, brought: list[Snapshot]) -> None:
        """Check one node's copy of one checkpoint after a synchronisation."""
        others = [
            (record, other)
            for record in brought
            if (other := record.content.checkpoints.get(ident)) is not None and other.complete
        ]
        fetching = (record for record in brought if _fetches(record, held.name))
        kept = (held, held._replace(unlinked=False))  # another partition may have unlinked it
        if any(self._had_before(record, ident, one) for record in fetching for one in kept):
            return
        if all(other.sections != held.sections for _, other in others):
            raise Violation(
                PROPERTY,
                f"{name(now.incarnation)} has {held.name!r} at {now.at:.6f} with sections"
                f" {_brief(held)}; before the merge it had {[_brief(other) for _, other in others]}",
                (now, *(record for record, _ in others)),
            )
        for record, other in others:
            since = self._replaced(record, ident, other, held)
            if since is not None and not self._changed_elsewhere(record, ident, held.name, since):
                raise Violation(
                    PROPERTY,
                    f"{name(now.incarnation)} has {held.name!r} at {now.at:.6f} with sections"
                    f" {_brief(held)}, as"
                    f" {name(record.incarnation)} had it at {since:.6f}; but then that became"
                    f" {_brief(other)}",
                    (now, record),
                )

    def _replaced(
        self, record: Snapshot, ident: Ident, other: CheckpointSnapshot, held: CheckpointSnapshot
    ) -> float | None:
        """Return when the node that now has `other` had the version `held`, or None if it never did."""
        if _state(other) == _state(held) or any(
            section.expiration != FOREVER and key not in held.sections
            for key, section in other.sections.items()
        ):
            return None  # a section may have expired in another partition
        return self._had_before(record, ident, held)

    def _had_before(self, record: Snapshot, ident: Ident, held: CheckpointSnapshot) -> float | None:
        """Return when the record's node had the same state as `held`, or None if it never did."""
        had = self._had.get((record.incarnation, ident), [])
        return next((at for at, one in had if at < record.at and _state(one) == _state(held)), None)

    def _changed_elsewhere(self, record: Snapshot, ident: Ident, checkpoint: str, since: float) -> bool:
        """Return True if the checkpoint may have changed, after `since`, in a ring without this node.

        A merge that chooses between versions counts as a change, because it creates a new version.
        """
        tenures = self._passages[record.incarnation]
        own = {tenure.ring for tenure in tenures}
        # Other nodes may have left that ring long before this node did.
        since = max((one.at for one in tenures if one.at < since), default=since)
        return bool(self._choices.get(ident, set()) - own) or any(
            change.name == checkpoint and change.end >= since and change.begin <= record.at
            for change in self._changes
            if change.ring not in own
        )


def _fetches(record: Snapshot, checkpoint: str) -> bool:
    """Return True if the node is fetching a checkpoint of this name, and so keeps its old copy as a fallback.
    """
    return any(one.name == checkpoint and not one.complete for one in record.content.checkpoints.values())


def _state(held: CheckpointSnapshot) -> tuple[object, ...]:
    return held.sections, held.attributes, held.unlinked


def _brief(held: CheckpointSnapshot) -> dict[str, bytes]:
    return {key.decode(): (section.data or b"")[:14] for key, section in held.sections.items()}
