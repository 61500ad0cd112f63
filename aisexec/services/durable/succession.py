"""Which nodes may go on with durable state after a ring has broken, or all power was gone: pure.

Nodes that go on form a *view*: they write to their disks that it exists before any change of it counts.  A
node knows the newest view that it was in, also if it has not got all of its state yet.  So of nodes that
meet, the newest view that one of them knows is the newest that there is, if no newer one can have been formed
without them: see `decide`.  A change counts when it is on the disks of so many nodes that no others could
go on without it: see `is_stored`.

(B. Liskov, J. Cowling, Viewstamped Replication Revisited, 2012; a quorum device, which votes and remembers
nothing, and two nodes that both have quorum are additions.)
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from functools import lru_cache
from typing import Final, NamedTuple

Nodes = AbstractSet[int]
NOBODY: Final = frozenset[int]()

ANSWERS_KEPT: Final = 64
"""Of `is_stored`."""

ERA: Final = 1 << 40
"""Numbers of rings in one: see `in_era`."""
ERA_SECONDS: Final = 256
ERA_MAX: Final = (1 << 24) - 1


class Electorate(NamedTuple):
    """Who votes, as one configuration has it."""

    votes: tuple[tuple[int, int], ...]
    """Nodes and their votes, in order."""
    expected: int
    """Votes in the whole cluster, with those of a quorum device."""
    needed: int
    """The fewest that may ever be quorum."""
    device: int = 0
    two_node: bool = False
    """Each node has quorum by itself."""

    @property
    def nodes(self) -> frozenset[int]:
        """All that are configured."""
        return frozenset(nodeid for nodeid, _ in self.votes)

    def of(self, nodes: Nodes) -> int:
        """Votes of these."""
        known = dict(self.votes)
        return sum(known.get(nodeid, 1) for nodeid in nodes)

    @property
    def total(self) -> int:
        """All votes that there may be."""
        return max(self.expected, self.of(self.nodes) + self.device)

    def others_may_have_quorum(self, nodes: Nodes) -> bool:
        """All that are not among these together, and the device with them."""
        return self.total - self.of(nodes) >= self.needed


class Number(NamedTuple):
    """Of a view; a newer one has a higher number."""

    ring_seq: int
    time: int
    """Seconds since 1970: a power cut may take back the number of a ring, which is not synced."""


class View(NamedTuple):
    """Nodes that go on together with durable state."""

    number: Number
    members: frozenset[int]
    """Who has all of the state on disk."""
    former: frozenset[int]
    """They may go on with a view before this one, unless they know of it."""
    electorates: tuple[Electorate, ...]
    """By all of these, what is said here of quorum has to be true."""
    is_first: bool = False
    """Nothing counts before all nodes know of it: later, who knows of no view has lost his disk."""

    def others_may_have_quorum(self, nodes: Nodes) -> bool:
        """Those that are not among these."""
        return any(one.others_may_have_quorum(nodes) for one in self.electorates)


class Standing(NamedTuple):
    """What a node brings along."""

    view: View | None = None
    """The newest that it knows."""
    whole: bool = False
    """It has the state of that view."""
    position: int = 0
    """Changes that went into it; of a node that is not whole: into the state that replaces what it had."""
    unbroken: bool = False
    """It has been running since all knew of a view, has gone on since, and did not lose quorum."""
    off: frozenset[int] = NOBODY
    """Nodes that are known to have done nothing since then."""


class Verdict(NamedTuple):
    """Of nodes that have met."""

    sources: frozenset[int]
    """Their state counts, and is the same; others take it over."""
    awaited: frozenset[int]
    """Without these nobody goes on; empty with `may_go_on`, or when they are not known by number."""
    may_go_on: bool


def decide(told: Mapping[int, Standing], present: Nodes, configured: Collection[Electorate]) -> Verdict:
    """Do these nodes have the newest state, if they have quorum?

    told: of those that may hold durable state.  present: also of others.
    """
    views = [one.view for one in told.values() if one.view is not None]
    newest = max((view.number for view in views), default=None)
    electorates = {e for view in views if view.number == newest for e in view.electorates} | set(configured)
    if newest is None:
        return _begin(frozenset(told), present, electorates)
    members = frozenset[int]().union(*(view.members for view in views if view.number == newest))
    former = frozenset[int]().union(*(view.former for view in views if view.number == newest))
    knowing = {n: one for n, one in told.items() if one.view is not None and one.view.number == newest}
    best = max((one.position for one in knowing.values() if one.whole), default=-1)
    sources = frozenset(n for n, one in knowing.items() if one.whole and one.position == best)
    remembering = frozenset(n for n, one in told.items() if one.view is not None)
    missing = (members | former) - remembering
    # What was acknowledged may be where nobody is heard from, or who has it was about to take over more.
    ahead = {nodeid for nodeid, one in knowing.items() if one.position > best}
    behind = members - (remembering - ahead)
    may_go_on = (
        bool(sources)
        and (not behind or any(one.others_may_have_quorum(behind) for one in electorates))
        and (
            not missing
            or not any(one.others_may_have_quorum(remembering) for one in electorates)
            or any(_succeeds(one, missing, electorates) for one in knowing.values())
        )
    )
    if not may_go_on and all(view.is_first for view in views):
        return _begin(frozenset(told), present, electorates)
    return Verdict(sources, NOBODY if may_go_on else missing, may_go_on)


def _begin(nodes: frozenset[int], present: Nodes, configured: Collection[Electorate]) -> Verdict:
    """Nobody knows of anything that counts: there may be some where nobody is heard from."""
    complete = all(one.total - one.device <= one.of(present) for one in configured)
    missing = frozenset[int]().union(*(one.nodes for one in configured)) - present
    return Verdict(nodes, NOBODY if complete else missing, complete)


def _succeeds(one: Standing, missing: Nodes, electorates: Iterable[Electorate]) -> bool:
    """Nobody else can have had quorum since the view, or used it."""
    alone = any(electorate.two_node for electorate in electorates)
    return one.unbroken and one.whole and (not alone or missing <= one.off)


def is_known(view: View, knowing: Nodes, present: Nodes) -> bool:
    """Can nobody go on without this view any more?

    knowing: whose disks say that there is this view.  present: all in the ring that may hold durable state.
    """
    return not view.others_may_have_quorum(knowing) or (present | view.former) <= knowing


@lru_cache(maxsize=ANSWERS_KEPT)
def is_stored(view: View, having: frozenset[int]) -> bool:
    """Can nobody go on without a change of this view, which is known?  having: whose disks have it.

    Of several disks one is never enough, though nobody could go on without its node: it may be replaced.
    Asked for each commit of each disk, with few different answers.
    """
    enough = len(having) > 1 and not view.others_may_have_quorum(having)
    return not view.is_first and (view.members <= having or enough)


def in_era(known: Number, ring_seq: int, *, begins: bool) -> Number:
    """The number of a view in this ring.  known: no view has had it, or a higher one, as far as nodes know.

    An era begins when an operator gives nodes up, whose rings may have had any number: if they come back
    after all, theirs is the older view.  It is counted by the clock, as new machines know of none before.
    """
    era = known.ring_seq // ERA
    if begins:
        era = min(max(era + 1, known.time // ERA_SECONDS), ERA_MAX)
    return known._replace(ring_seq=max(known.ring_seq, era * ERA + ring_seq % ERA))


def succeeding(
    number: Number, told: Mapping[int, Standing], verdict: Verdict, by: Iterable[Electorate]
) -> View:
    """The view of nodes that go on.  number: higher than those of all views that they know."""
    views = [one.view for one in told.values() if one.view is not None]
    newest = max((view.number for view in views), default=None)
    before = [view for view in views if view.number == newest]
    former = NOBODY
    if not any(told[nodeid].unbroken for nodeid in verdict.sources):
        former = former.union(*(view.members | view.former for view in before))
    electorates = {*by, *(one for view in before for one in view.electorates)}
    is_first = all(view.is_first for view in views)
    return View(number, verdict.sources, former, tuple(sorted(electorates)), is_first)


def renewed(view: View, members: frozenset[int], by: Iterable[Electorate]) -> View:
    """Its successor in the same ring, when it is known: what was before it does not matter any more."""
    number = view.number._replace(time=view.number.time + 1)
    return View(number, members, NOBODY, tuple(sorted(set(by))))


def needs_renewal(view: View, by: Iterable[Electorate]) -> bool:
    """Does it say more than it has to?"""
    return view.is_first or not view.former <= view.members or set(view.electorates) != set(by)
