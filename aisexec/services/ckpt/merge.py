"""What becomes of the checkpoints of nodes that meet: every node decides the same, from the same heads.

Of one checkpoint the version counts that all others went into.  Where there is none, both sides have
changed it while they were apart, or have created one of the same name each; then one of them is kept:
the one that knows the newest change made under quorum (aisexec.services.precedence), and among equals the one
with content before one that no program ever wrote to, the one that more nodes have, the one created first,
the one changed last, that of the lowest node.

What lost to a newer change made under quorum has changed nothing, nor has a deletion that did not know the
newest changes.  The version that won stays what it was: what a node that was away has added to it is newer.
All others that lost are settled with it, since the rules could turn out otherwise when other nodes meet; but
not durable changes of a node that is away: it would take them for done, and answer its programs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

from aisexec.services.ckpt.heads import DELETED, DURABLE, NOBODY, WHOLE, Grave, Head
from aisexec.services.ckpt.messages import CheckpointId
from aisexec.services.ckpt.state import Version, includes, merged
from aisexec.services.precedence import NEVER, QuorateChange, with_newest

Opens = dict[int, int]
"""How often a checkpoint is open, by node."""


class Rules(IntEnum):
    """Those of the oldest node count."""

    FIRST_RELEASE = 0
    """Deletions that were in vain are settled."""
    QUORUM = 1
    DELETIONS_FIRST = 2
    """From version 1.3.3: what is deleted takes nobody's name, and what is durable goes before all that is
    not.  And see above, of durable changes."""


class Group(NamedTuple):
    """Nodes that agree on everything, and what they say."""

    nodes: tuple[int, ...]
    heads: Sequence[Head]


class Kept(NamedTuple):
    """A checkpoint that there is from now on."""

    head: Head
    version: Version
    """From now on; that of the head is how the nodes that have it know it."""
    unlinked: bool
    nodes: frozenset[int]
    """Who has all of it."""
    opens: Opens
    quorate_change: QuorateChange
    """The newest in its past; NEVER where not all nodes know of such changes."""


class Merger(NamedTuple):
    """The whole decision."""

    kept: list[Kept]
    moved: dict[CheckpointId, CheckpointId]
    """Those that others have taken the place of."""
    graves: list[Grave]
    stories: list[str]
    """What was lost, for the log."""
    agreed: Mapping[CheckpointId, Opens] | None = None
    """All nodes had all of the same: only who has which one open is news."""


class _Candidate(NamedTuple):
    head: Head
    nodes: frozenset[int]
    quorate_change: QuorateChange


def merge(
    groups: Iterable[Group],
    opens: Mapping[CheckpointId, Opens],
    serials: Mapping[int, int],
    rules: Rules,
) -> Merger:
    """What all come to.

    serials: of every node a number that no operation of its bears.
    """
    result = Merger([], {}, [], [])
    groups = list(groups)
    living, spare, graves = _sort(groups)
    chosen = _choose_versions(living, serials, result, rules)
    for head_id, candidates in spare.items():
        owner = candidates[0].head.replaced_by
        if owner not in chosen:
            if head_id not in chosen:
                chosen.update(_choose_versions({head_id: candidates}, serials, result, rules))
            if head_id in chosen:
                result.moved[owner] = head_id
    for ident in sorted(living.keys() - chosen.keys() - result.moved.keys()):
        name = next((c.head.name for c in living[ident]), b"")
        result.stories.append(f"Checkpoint {_shown(name)} is lost: no node that had all of it is left")
    durable = {head.id for group in groups for head in group.heads if head.flags & DURABLE}
    for ident in durable & chosen.keys():
        head = chosen[ident].head
        chosen[ident] = chosen[ident]._replace(head=head._replace(flags=head.flags | DURABLE))
    nameless = _nameless(chosen, _users(opens, result.moved), graves) if rules > Rules.QUORUM else set()
    _choose_names(chosen, nameless, result, rules)
    _bury(chosen, opens, graves, result, settle_all=rules is Rules.FIRST_RELEASE)
    return result


Candidates = dict[CheckpointId, list[_Candidate]]


def _sort(groups: Iterable[Group]) -> tuple[Candidates, Candidates, dict[CheckpointId, Grave]]:
    """By id: checkpoints, those whose place has been taken, and deleted ones."""
    living: Candidates = {}
    spare: Candidates = {}
    graves: dict[CheckpointId, Grave] = {}
    for group in groups:
        nodes = frozenset(group.nodes)
        for head in group.heads:
            if head.flags & DELETED:
                known = graves.get(head.id)
                versions = (head.version, known.version if known else {})
                unlinked = head.unlinked or (known is not None and known.unlinked)
                change = max(head.quorate_change, known.quorate_change if known else NEVER)
                graves[head.id] = Grave(head.id, unlinked, head.last_update, merged(versions), change)
            else:
                place = living if head.replaced_by == NOBODY else spare
                place.setdefault(head.id, []).append(_Candidate(head, nodes, head.quorate_change))
    return living, spare, graves


def _choose_versions(
    living: Candidates, serials: Mapping[int, int], result: Merger, rules: Rules
) -> dict[CheckpointId, Kept]:
    chosen: dict[CheckpointId, Kept] = {}
    for ident in sorted(living):
        whole = [c for c in living[ident] if c.head.flags & WHOLE]
        if len(whole) == 1:  # almost always, and there may be thousands
            head, nodes, change = whole[0]
            chosen[ident] = Kept(head, head.version, head.unlinked, nodes, {}, change)
            continue
        whole = _united(whole)
        newest = [_with_past(c, whole) for c in whole if not any(_is_older(c, other) for other in whole)]
        if not newest:
            continue
        rivals = with_newest(_durable_first(newest, rules), lambda candidate: candidate.quorate_change)
        best = max(rivals, key=_rank)
        version = dict(best.head.version)
        if len(rivals) > 1:
            # Both sides' operations are settled with it, and nobody else has this version.
            settled = merged(c.head.version for c in rivals)
            waits = rules > Rules.QUORUM and any(c.head.flags & DURABLE for c in rivals)
            version |= {nodeid: last for nodeid, last in settled.items() if nodeid in serials or not waits}
            lowest = min(best.nodes)
            version[lowest] = max(version.get(lowest, 0), serials.get(lowest, 0))
        if len(newest) > 1:
            result.stories.append(_story(best, newest, "was changed"))
        unlinked = any(c.head.unlinked for c in rivals)
        chosen[ident] = Kept(best.head, version, unlinked, best.nodes, {}, best.quorate_change)
    return chosen


def _durable_first(candidates: list[_Candidate], rules: Rules) -> list[_Candidate]:
    """These were changed under quorum, though no disk knows that of the ring that a power cut has ended."""
    durable = [one for one in candidates if one.head.flags & DURABLE and rules > Rules.QUORUM]
    return durable or candidates


def _united(candidates: Iterable[_Candidate]) -> list[_Candidate]:
    """Equal versions put together."""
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


def _with_past(candidate: _Candidate, others: Iterable[_Candidate]) -> _Candidate:
    """What went into it counts for it, also if it was changed where there was no quorum."""
    past = (other.quorate_change for other in others if _is_older(other, candidate))
    return candidate._replace(quorate_change=max(candidate.quorate_change, *past, NEVER))


def _rank(candidate: _Candidate) -> tuple[bool, int, int, int, int]:
    head = candidate.head
    lowest = min(candidate.nodes)
    return head.last_update > 0, len(candidate.nodes), -head.id.serial, head.last_update, -lowest


def _nameless(
    chosen: Mapping[CheckpointId, Kept],
    users: Mapping[CheckpointId, Opens],
    graves: Mapping[CheckpointId, Grave],
) -> set[CheckpointId]:
    """Those that `_bury` is going to drop or to unlink."""
    over = (ident for ident in graves.keys() & chosen.keys() if _prevails(graves[ident], chosen[ident]))
    return {ident for ident in over if graves[ident].unlinked or not users.get(ident)}


def _prevails(grave: Grave, kept: Kept) -> bool:
    return grave.quorate_change > kept.quorate_change or includes(grave.version, kept.version)


def _choose_names(
    chosen: dict[CheckpointId, Kept], nameless: set[CheckpointId], result: Merger, rules: Rules
) -> None:
    """Of several linked ones with one name only one remains; who has another one open gets that."""
    by_name: dict[bytes, list[Kept]] = {}
    for kept in chosen.values():
        if not kept.unlinked and kept.head.id not in nameless:
            by_name.setdefault(kept.head.name, []).append(kept)
    for rivals in by_name.values():
        if len(rivals) > 1:
            candidates = [_Candidate(kept.head, kept.nodes, kept.quorate_change) for kept in rivals]
            # Only in different rings can there be two of one name; of two, progress says nothing.
            newest = with_newest(_durable_first(candidates, rules), lambda one: one.quorate_change[:1])
            best = max(newest, key=_rank)
            if sum(c.head.last_update > 0 for c in candidates) > 1:
                result.stories.append(_story(best, candidates, "was created"))
            for loser in candidates:
                if loser is not best:
                    del chosen[loser.head.id]
                    result.moved[loser.head.id] = best.head.id


def _bury(
    chosen: dict[CheckpointId, Kept],
    opens: Mapping[CheckpointId, Opens],
    graves: dict[CheckpointId, Grave],
    result: Merger,
    *,
    settle_all: bool,
) -> None:
    """Deleted ones stay so, unless a program has them open or has changed them since.

    One that was deleted under quorum was not changed since by those who did not know.
    """
    users = _users(opens, result.moved)
    for ident, kept in chosen.items():
        grave = graves.get(ident)
        now_open = users.get(ident, {})
        version, unlinked = kept.version, kept.unlinked
        if grave is not None:
            both = merged((version, grave.version))
            if _prevails(grave, kept):
                if not now_open:
                    if both != grave.version:
                        graves[ident] = grave._replace(version=both)
                        result.stories.append(_deletion(kept))
                    continue
                unlinked = unlinked or grave.unlinked
                version = both
            elif settle_all:
                version = both
            del graves[ident]
        result.kept.append(kept._replace(version=version, unlinked=unlinked, opens=now_open))
    result.graves.extend(graves.values())


def _users(
    opens: Mapping[CheckpointId, Opens], moved: Mapping[CheckpointId, CheckpointId]
) -> dict[CheckpointId, Opens]:
    users: dict[CheckpointId, Opens] = {}
    for ident, counts in opens.items():
        into = users.setdefault(_final(ident, moved), {})
        for nodeid, count in counts.items():
            into[nodeid] = into.get(nodeid, 0) + count
    return users


def _final(ident: CheckpointId, moved: Mapping[CheckpointId, CheckpointId]) -> CheckpointId:
    """Where a chain of moves ends."""
    seen = {ident}
    while (ident := moved.get(ident, ident)) not in seen:
        seen.add(ident)
    return ident


def _shown(name: bytes) -> str:
    return repr(name.decode("utf-8", "backslashreplace"))


def _nodes(nodes: Iterable[int]) -> str:
    listed = " ".join(map(str, sorted(nodes)))
    return f"node {listed}" if " " not in listed else f"nodes {listed}"


def _deletion(kept: Kept) -> str:
    return (
        f"Checkpoint {_shown(kept.head.name)} was deleted under quorum while nodes were apart: dropped that"
        f" of {_nodes(kept.nodes)}"
    )


def _story(best: _Candidate, rivals: Sequence[_Candidate], what: str) -> str:
    dropped = frozenset[int]().union(*(c.nodes for c in rivals if c is not best))
    return (
        f"Checkpoint {_shown(best.head.name)} {what} on several sides while they were apart: kept that of"
        f" {_nodes(best.nodes)}, dropped that of {_nodes(dropped)}"
    )
