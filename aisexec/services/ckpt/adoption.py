"""Taking over what the nodes have decided on (aisexec.services.ckpt.merge)."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.ckpt.heads import DURABLE
from aisexec.services.ckpt.limits import CKPT_TOMBSTONES_MAX
from aisexec.services.ckpt.merge import Kept, Merger
from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.ckpt.receiver import Incoming
from aisexec.services.ckpt.registry import Registry
from aisexec.services.ckpt.state import Checkpoint


def adopt(
    registry: Registry, merger: Merger, *, nodeid: int, aisexec_members: frozenset[int], mark: int, now: float
) -> None:
    """Have all checkpoints that there are from now on, some of them yet without content.

    nodeid: ours.  mark: see Checkpoint.idle_mark; the same on all nodes.
    """
    if merger.agreed is not None:
        for known in registry.table:
            known.opens = dict(merger.agreed.get(known.id, ()))
            _have_everywhere(known, aisexec_members)
            registry.settle(known, mark, now)
        return
    ours = _ours(registry.table)
    replaced: dict[CheckpointId, list[Checkpoint]] = {}
    for old, new in merger.moved.items():
        replaced.setdefault(new, []).extend(ours.get(old, ()))
    registry.table.clear()
    for kept in merger.kept:
        candidates = ours.get(kept.head.id, [])
        checkpoint = _known(kept, candidates, nodeid in kept.nodes)
        if checkpoint is None:
            checkpoint = _new(kept, [*candidates, *replaced.get(kept.head.id, ())])
        elif nodeid in kept.nodes:
            checkpoint.incoming = checkpoint.previous = None
        _bring_up_to_date(checkpoint, kept, aisexec_members, now)
        registry.table.add(checkpoint)
    graves = sorted(merger.graves, key=lambda grave: (grave.time, grave.id))
    registry.graves = {grave.id: grave for grave in graves[-CKPT_TOMBSTONES_MAX:]}
    registry.count()
    for checkpoint in registry.table:
        registry.settle(checkpoint, mark, now)


def _have_everywhere(checkpoint: Checkpoint, aisexec_members: frozenset[int]) -> None:
    checkpoint.incoming = checkpoint.previous = None
    checkpoint.lacking = frozenset()
    checkpoint.told = 0
    if checkpoint.active not in aisexec_members:
        checkpoint.set_active(0)


def _ours(checkpoints: Iterable[Checkpoint]) -> dict[CheckpointId, list[Checkpoint]]:
    """Everything we have, also what was to be replaced, by id."""
    found: dict[CheckpointId, list[Checkpoint]] = {}
    for checkpoint in checkpoints:
        for one in (checkpoint, checkpoint.previous):
            if one is not None:
                found.setdefault(one.id, []).append(one)
    return found


def _is_whole(checkpoint: Checkpoint) -> bool:
    return checkpoint.incoming is None or checkpoint.incoming.is_done


def _known(kept: Kept, candidates: Iterable[Checkpoint], whole: bool) -> Checkpoint | None:
    """The version that was chosen, if we have it, or part of it."""
    for checkpoint in candidates:
        incoming = checkpoint.incoming
        usable = _is_whole(checkpoint) if whole else incoming is not None and incoming.has_index
        if usable and checkpoint.version == kept.head.version:
            return checkpoint
    return None


def _new(kept: Kept, candidates: Iterable[Checkpoint]) -> Checkpoint:
    """Nothing of it is here but its head; the best of what we had is kept until it is complete."""
    checkpoint = Checkpoint(kept.head.id, kept.head.name, kept.head.attributes)
    checkpoint.incoming = Incoming(checkpoint)
    whole = [one for one in candidates if _is_whole(one)]
    checkpoint.previous = max(whole, key=lambda one: (one.last_update, one.id), default=None)
    if checkpoint.previous is not None:
        checkpoint.previous.previous = checkpoint.previous.incoming = None
    checkpoint.used = kept.head.used
    return checkpoint


def _bring_up_to_date(
    checkpoint: Checkpoint, kept: Kept, aisexec_members: frozenset[int], now: float
) -> None:
    head = kept.head
    checkpoint.version = dict(kept.version)
    checkpoint.attributes = head.attributes
    checkpoint.last_update = head.last_update
    checkpoint.quorate_change = max(checkpoint.quorate_change, kept.quorate_change)
    checkpoint.unlinked = kept.unlinked
    checkpoint.durable = head.flags & DURABLE != 0
    checkpoint.opens = dict(kept.opens)
    checkpoint.lacking = aisexec_members - kept.nodes
    checkpoint.set_active(head.active if head.active in aisexec_members else 0)
    checkpoint.idle_mark = head.idle_mark
    checkpoint.idle_since = None if head.idle < 0 else now - head.idle
    checkpoint.waiting = set()
    checkpoint.told = 0
