"""Applies the result of a merge (aisexec.services.data.ckpt.merge) to this node's registry."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.data.ckpt.limits import CKPT_TOMBSTONES_MAX
from aisexec.services.data.ckpt.merge import Kept, MergeResult
from aisexec.services.data.ckpt.messages import DURABLE, UNCLOSED_SHIFT, CheckpointId
from aisexec.services.data.ckpt.receiver import Incoming
from aisexec.services.data.ckpt.registry import Registry
from aisexec.services.data.ckpt.state import Checkpoint


def adopt(
    registry: Registry, result: MergeResult, *, nodeid: int, members: frozenset[int], mark: int, now: float
) -> None:
    """Replace the registry's checkpoints with those chosen by the merge.

    The content of some may still have to be fetched. `nodeid` is this node. `mark` becomes
    Checkpoint.idle_mark and must be the same on all nodes.
    """
    if result.agreed is not None:
        for known in registry.table:
            known.opens = dict(result.agreed.get(known.id, ()))
            _mark_complete_everywhere(known, members)
            registry.update_retention(known, mark, now)
        return
    ours = _ours(registry.table)
    replaced: dict[CheckpointId, list[Checkpoint]] = {}
    for old, new in result.moved.items():
        replaced.setdefault(new, []).extend(ours.get(old, ()))
    registry.table.clear()
    for kept in result.kept:
        candidates = ours.get(kept.head.id, [])
        checkpoint = _known(kept, candidates, nodeid in kept.nodes)
        if checkpoint is None:
            checkpoint = _new(kept, [*candidates, *replaced.get(kept.head.id, ())])
        elif nodeid in kept.nodes:
            checkpoint.incoming = checkpoint.previous = None
        _bring_up_to_date(checkpoint, kept, members, now)
        registry.table.add(checkpoint)
    tombstones = sorted(result.tombstones, key=lambda tombstone: (tombstone.time, tombstone.id))
    registry.tombstones = {tombstone.id: tombstone for tombstone in tombstones[-CKPT_TOMBSTONES_MAX:]}
    registry.count()
    for checkpoint in registry.table:
        registry.update_retention(checkpoint, mark, now)


def _mark_complete_everywhere(checkpoint: Checkpoint, members: frozenset[int]) -> None:
    checkpoint.incoming = checkpoint.previous = None
    checkpoint.missing_on = frozenset()
    checkpoint.snapshots = 0
    if checkpoint.active not in members:
        checkpoint.set_active(0)


def _ours(checkpoints: Iterable[Checkpoint]) -> dict[CheckpointId, list[Checkpoint]]:
    """Return all local copies by id, including the previous copies kept during transfers."""
    found: dict[CheckpointId, list[Checkpoint]] = {}
    for checkpoint in checkpoints:
        for one in (checkpoint, checkpoint.previous):
            if one is not None:
                found.setdefault(one.id, []).append(one)
    return found


def _is_complete(checkpoint: Checkpoint) -> bool:
    return checkpoint.incoming is None or checkpoint.incoming.is_done


def _known(kept: Kept, candidates: Iterable[Checkpoint], complete: bool) -> Checkpoint | None:
    """Return the local copy that has the version chosen by the merge, or None. It may be incomplete."""
    for checkpoint in candidates:
        incoming = checkpoint.incoming
        usable = _is_complete(checkpoint) if complete else incoming is not None and incoming.has_index
        if usable and checkpoint.version == kept.head.version:
            return checkpoint
    return None


def _new(kept: Kept, candidates: Iterable[Checkpoint]) -> Checkpoint:
    """Return an empty checkpoint that will receive a transfer.

    Its `previous` field holds the newest complete local copy until the transfer has finished.
    """
    checkpoint = Checkpoint(kept.head.id, kept.head.name, kept.head.attributes)
    checkpoint.incoming = Incoming(checkpoint)
    complete = [one for one in candidates if _is_complete(one)]
    checkpoint.previous = max(complete, key=lambda one: (one.last_update, one.id), default=None)
    if checkpoint.previous is not None:
        checkpoint.previous.previous = checkpoint.previous.incoming = None
    checkpoint.used = kept.head.used
    return checkpoint


def _bring_up_to_date(
    checkpoint: Checkpoint, kept: Kept, members: frozenset[int], now: float
) -> None:
    head = kept.head
    checkpoint.version = dict(kept.version)
    checkpoint.attributes = head.attributes
    checkpoint.last_update = head.last_update
    checkpoint.quorate_change = max(checkpoint.quorate_change, kept.quorate_change)
    checkpoint.unlinked = kept.unlinked
    checkpoint.durable = head.flags & DURABLE != 0
    checkpoint.opens = dict(kept.opens)
    checkpoint.unclosed = head.flags >> UNCLOSED_SHIFT
    checkpoint.missing_on = members - kept.nodes
    checkpoint.set_active(head.active if head.active in members else 0)
    checkpoint.idle_mark = head.idle_mark
    checkpoint.idle_since = None if head.idle < 0 else now - head.idle
    checkpoint.waiting = set()
    checkpoint.snapshots = 0
