"""Merges the checkpoints of nodes after a ring change. All nodes compute the same result from the same heads.

For each checkpoint, a version that includes all other versions wins. If there is none, several partitions
have changed the checkpoint, or have each created one with the same name. The winner is then chosen by these
criteria, in order:

* it is durable;
* it includes the newest change made under quorum (aisexec.services.base.precedence);
* it has been written to;
* it is on more nodes;
* it was created first;
* it was changed last;
* it is on the lowest node.

Normally the losers' version vectors are merged into the winner's, because a later merge could otherwise apply
the criteria differently. There are three exceptions:

* A version that loses to a newer change under quorum is not merged in, and neither is a deletion that missed
  the newest changes. The winner keeps its vector, so that an absent node's additions to it still count as
  newer.
* The durable changes of an absent node are not merged in. That node would take them as applied, and
  acknowledge them to its clients.
* For the same reason, nothing is merged in if the ordinary changes of a member need quorum.

A node that lacks a checkpoint although it has seen all its operations counts as having a tombstone for it.

A program that has a deleted checkpoint open on another side can keep using it. The checkpoint then keeps its
name only if it had expired, and was not unlinked.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from aisexec.services.base.precedence import NEVER, QuorateChange, with_newest
from aisexec.services.data.ckpt.heads import Tombstone
from aisexec.services.data.ckpt.messages import (
    COMPLETE,
    DELETED,
    DURABLE,
    NO_CHECKPOINT,
    CheckpointId,
    Head,
    Version,
)
from aisexec.services.data.ckpt.seen import Coverage
from aisexec.services.data.ckpt.state import includes, merged
from aisexec_ipc.layouts.sa import TIME_END
from aisexec_ipc.structure import NamedTuple

Opens = dict[int, int]
"""The open count of a checkpoint on each node."""


class Group(NamedTuple):
    """A group of nodes that have identical checkpoints, and the metadata of those checkpoints."""

    nodes: tuple[int, ...]
    heads: Sequence[Head]
    seen: Coverage | None = None
    """The operations that the nodes have seen, if that is known."""


class Kept(NamedTuple):
    """A checkpoint that survives the merge."""

    head: Head
    version: Version
    """The checkpoint's version after the merge. `head.version` is its version before the merge."""
    unlinked: bool
    nodes: frozenset[int]
    """The nodes that have a complete copy."""
    opens: Opens
    quorate_change: QuorateChange
    """The newest change made under quorum that the checkpoint includes."""


class MergeResult(NamedTuple):
    """The outcome of a merge."""

    kept: list[Kept]
    moved: dict[CheckpointId, CheckpointId]
    """Maps the id of each replaced checkpoint to the id of its replacement."""
    tombstones: list[Tombstone]
    warnings: list[str]
    """Log lines about the data that was lost."""
    agreed: Mapping[CheckpointId, Opens] | None = None
    """The open counts if all nodes already have identical, complete copies; otherwise None.

    If this is set, the other fields are empty, because there is nothing else to merge.
    """
    fallen_back: frozenset[CheckpointId] = frozenset()
    """The ids in `moved` that have lost no conflict, but have no complete copy and yield to a fallback."""
    lost: frozenset[CheckpointId] = frozenset()
    """The ids in `moved` that were written to under quorum, and have lost to a namesake."""
    dropped: frozenset[CheckpointId] = frozenset()
    """The ids of the checkpoints that are neither kept nor deleted."""


class _Candidate(NamedTuple):
    head: Head
    nodes: frozenset[int]
    quorate_change: QuorateChange


def merge(
    groups: Iterable[Group],
    opens: Mapping[CheckpointId, Opens],
    serials: Mapping[int, int],
    holds_answers: bool = False,
    follows_restore: bool = False,
) -> MergeResult:
    """Merge the checkpoint metadata of all groups of nodes, and return the result.

    `serials` holds a fresh serial number from each node, which no operation of that node uses.
    `holds_answers` is True if a member's changes need quorum.
    With `follows_restore`, no tombstone deletes a durable checkpoint: a restore may have undone the deletion.
    """
    result = MergeResult([], {}, [], [])
    groups = list(groups)
    live, fallbacks, tombstones = _sort(groups)
    _infer_tombstones(groups, {**fallbacks, **live}, tombstones)
    chosen = _choose_versions(live, serials, result, holds_answers)
    for head_id, candidates in fallbacks.items():
        owner = candidates[0].head.replaced_by
        if owner not in chosen:
            if head_id not in chosen:
                chosen.update(_choose_versions({head_id: candidates}, serials, result, holds_answers))
            if head_id in chosen:
                result.moved[owner] = head_id
    result = result._replace(fallen_back=frozenset(result.moved))
    durable = {head.id for group in groups for head in group.heads if head.flags & DURABLE}
    for ident in durable & chosen.keys():
        head = chosen[ident].head
        chosen[ident] = chosen[ident]._replace(head=head._replace(flags=head.flags | DURABLE))
        if follows_restore:
            tombstones.pop(ident, None)
    nameless = _nameless(chosen, _users(opens, result.moved), tombstones)
    written = {ident for ident, kept in chosen.items() if kept.quorate_change != NEVER}
    _choose_names(chosen, nameless, result)
    _apply_tombstones(chosen, opens, tombstones, result)
    dropped = (live.keys() | fallbacks.keys()) - chosen.keys() - tombstones.keys()
    return result._replace(lost=frozenset(written - chosen.keys()), dropped=frozenset(dropped))


Candidates = dict[CheckpointId, list[_Candidate]]


def _sort(groups: Iterable[Group]) -> tuple[Candidates, Candidates, dict[CheckpointId, Tombstone]]:
    """Split the heads into three maps by id: live checkpoints, fallback copies, and tombstones."""
    live: Candidates = {}
    fallbacks: Candidates = {}
    tombstones: dict[CheckpointId, Tombstone] = {}
    for group in groups:
        nodes = frozenset(group.nodes)
        for head in group.heads:
            if head.flags & DELETED:
                known = tombstones.get(head.id)
                versions = (head.version, known.version if known else {})
                unlinked = head.unlinked or (known is not None and known.unlinked)
                change = max(head.quorate_change, known.quorate_change if known else NEVER)
                tombstones[head.id] = Tombstone(head.id, unlinked, head.last_update, merged(versions), change)
            else:
                target = live if head.replaced_by == NO_CHECKPOINT else fallbacks
                target.setdefault(head.id, []).append(_Candidate(head, nodes, head.quorate_change))
    return live, fallbacks, tombstones


def _infer_tombstones(
    groups: Sequence[Group], copies: Candidates, tombstones: dict[CheckpointId, Tombstone]
) -> None:
    """Add the tombstones that a group has forgotten. Durable state decides about durable checkpoints."""
    unknown = copies.keys() - tombstones.keys()
    for group in groups:
        if group.seen is None:
            continue
        for ident in sorted(unknown - {head.id for head in group.heads}):
            heads = [one.head for one in copies[ident]]
            seen = [head for head in heads if group.seen.includes(ident, head.version)]
            if seen and not any(head.flags & DURABLE for head in heads):
                # Only an unlink ends a checkpoint that has no limit on its retention.
                unlinked = any(head.attributes.retention_duration == TIME_END for head in seen)
                time = max(head.last_update for head in seen)
                tombstones[ident] = Tombstone(ident, unlinked, time, merged(head.version for head in seen))


def _choose_versions(
    live: Candidates, serials: Mapping[int, int], result: MergeResult, holds_answers: bool
) -> dict[CheckpointId, Kept]:
    chosen: dict[CheckpointId, Kept] = {}
    for ident in sorted(live):
        complete = [c for c in live[ident] if c.head.flags & COMPLETE]
        if len(complete) == 1:  # the common case, and there may be thousands
            head, nodes, change = complete[0]
            chosen[ident] = Kept(head, head.version, head.unlinked, nodes, {}, change)
            continue
        complete = _group_equal(complete)
        newest = [c for c in complete if not any(_is_older(c, other) for other in complete)]
        newest = [_with_ancestors(c, complete) for c in newest]
        if not newest:
            continue
        conflicting = with_newest(_durable_first(newest), lambda candidate: candidate.quorate_change)
        best = max(conflicting, key=_rank)
        version = dict(best.head.version)
        if len(conflicting) > 1:
            # Create a new version that includes the operations of all conflicting partitions.
            settled = merged(c.head.version for c in conflicting)
            waits = any(c.head.flags & DURABLE for c in conflicting)
            if waits:
                version |= {nodeid: last for nodeid, last in settled.items() if nodeid in serials}
            elif not holds_answers:
                version |= settled
            lowest = min(best.nodes)
            version[lowest] = max(version.get(lowest, 0), serials.get(lowest, 0))
        if len(newest) > 1:
            result.warnings.append(_conflict_warning(best, newest, "was changed"))
        unlinked = any(c.head.unlinked for c in conflicting)
        chosen[ident] = Kept(best.head, version, unlinked, best.nodes, {}, best.quorate_change)
    return chosen


def _durable_first(candidates: list[_Candidate]) -> list[_Candidate]:
    """Return the durable candidates if there are any, and otherwise all candidates.

    Durable checkpoints change only under quorum, even if a power cut has lost the record of that.
    """
    durable = [one for one in candidates if one.head.flags & DURABLE]
    return durable or candidates


def _group_equal(candidates: Iterable[_Candidate]) -> list[_Candidate]:
    """Combine the candidates that have equal versions."""
    found: list[_Candidate] = []
    for candidate in candidates:
        for index, other in enumerate(found):
            if other.head.version == candidate.head.version:
                change = max(other.quorate_change, candidate.quorate_change)
                found[index] = other._replace(nodes=other.nodes | candidate.nodes, quorate_change=change)
                break
        else:
            found.append(candidate)
    return found


def _is_older(candidate: _Candidate, other: _Candidate) -> bool:
    return candidate is not other and includes(other.head.version, candidate.head.version)


def _with_ancestors(candidate: _Candidate, others: Iterable[_Candidate]) -> _Candidate:
    """Return the candidate with the newest `quorate_change` of itself and the versions that it includes."""
    past = (other.quorate_change for other in others if _is_older(other, candidate))
    return candidate._replace(quorate_change=max(candidate.quorate_change, *past, NEVER))


def _rank(candidate: _Candidate) -> tuple[bool, int, int, int, int]:
    head = candidate.head
    lowest = min(candidate.nodes)
    return head.last_update > 0, len(candidate.nodes), -head.id.serial, head.last_update, -lowest


def _nameless(
    chosen: Mapping[CheckpointId, Kept],
    users: Mapping[CheckpointId, Opens],
    tombstones: Mapping[CheckpointId, Tombstone],
) -> set[CheckpointId]:
    """Return the checkpoints that a tombstone will drop or unlink. They do not compete for their names."""
    both = tombstones.keys() & chosen.keys()
    over = (ident for ident in both if _prevails(tombstones[ident], chosen[ident]))
    return {ident for ident in over if tombstones[ident].unlinked or not users.get(ident)}


def _prevails(tombstone: Tombstone, kept: Kept) -> bool:
    return tombstone.quorate_change > kept.quorate_change or includes(tombstone.version, kept.version)


def _choose_names(
    chosen: dict[CheckpointId, Kept], nameless: set[CheckpointId], result: MergeResult
) -> None:
    """Resolve name conflicts: keep one linked checkpoint per name, and redirect the others to it."""
    by_name: dict[bytes, list[Kept]] = {}
    for kept in chosen.values():
        if not kept.unlinked and kept.head.id not in nameless:
            by_name.setdefault(kept.head.name, []).append(kept)
    for conflicting in by_name.values():
        if len(conflicting) > 1:
            candidates = [_Candidate(kept.head, kept.nodes, kept.quorate_change) for kept in conflicting]
            # Compare only the ring: the progress counters of different checkpoints are unrelated.
            newest = with_newest(_durable_first(candidates), lambda one: one.quorate_change[:1])
            best = max(newest, key=_rank)
            if sum(c.head.last_update > 0 for c in candidates) > 1:
                result.warnings.append(_conflict_warning(best, candidates, "was created"))
            for loser in candidates:
                if loser is not best:
                    del chosen[loser.head.id]
                    result.moved[loser.head.id] = best.head.id


def _apply_tombstones(
    chosen: dict[CheckpointId, Kept],
    opens: Mapping[CheckpointId, Opens],
    tombstones: dict[CheckpointId, Tombstone],
    result: MergeResult,
) -> None:
    """Drop the checkpoints that have a tombstone, unless they are open or were changed after the deletion.

    A deletion made under quorum also overrides changes by nodes that had not seen the deletion.
    """
    users = _users(opens, result.moved)
    for ident, kept in chosen.items():
        tombstone = tombstones.get(ident)
        now_open = users.get(ident, {})
        version, unlinked = kept.version, kept.unlinked
        if tombstone is not None:
            both = merged((version, tombstone.version))
            if _prevails(tombstone, kept):
                if not now_open:
                    if both != tombstone.version:
                        tombstones[ident] = tombstone._replace(version=both)
                        result.warnings.append(_deletion_warning(kept))
                    continue
                unlinked = unlinked or tombstone.unlinked
                version = both
            del tombstones[ident]
        result.kept.append(kept._replace(version=version, unlinked=unlinked, opens=now_open))
    result.tombstones.extend(tombstones.values())


def _users(
    opens: Mapping[CheckpointId, Opens], moved: Mapping[CheckpointId, CheckpointId]
) -> dict[CheckpointId, Opens]:
    users: dict[CheckpointId, Opens] = {}
    for ident, counts in opens.items():
        into = users.setdefault(final_id(ident, moved), {})
        for nodeid, count in counts.items():
            into[nodeid] = into.get(nodeid, 0) + count
    return users


def final_id(ident: CheckpointId, moved: Mapping[CheckpointId, CheckpointId]) -> CheckpointId:
    """Follow a chain of replacements to its end."""
    seen = {ident}
    while (ident := moved.get(ident, ident)) not in seen:
        seen.add(ident)
    return ident


def quoted(name: bytes) -> str:
    """Format a checkpoint's name for the log."""
    return repr(name.decode("utf-8", "backslashreplace"))


def listed_nodes(nodes: Iterable[int]) -> str:
    """Format node ids for the log."""
    listed = " ".join(map(str, sorted(nodes)))
    return f"node {listed}" if " " not in listed else f"nodes {listed}"


def _deletion_warning(kept: Kept) -> str:
    return (
        f"Checkpoint {quoted(kept.head.name)} was deleted under quorum during a partition: dropped the copy"
        f" of {listed_nodes(kept.nodes)}"
    )


def _conflict_warning(best: _Candidate, conflicting: Sequence[_Candidate], what: str) -> str:
    dropped = frozenset[int]().union(*(c.nodes for c in conflicting if c is not best))
    return (
        f"Checkpoint {quoted(best.head.name)} {what} in several partitions: kept the copy of"
        f" {listed_nodes(best.nodes)}, dropped the copy of {listed_nodes(dropped)}"
    )
