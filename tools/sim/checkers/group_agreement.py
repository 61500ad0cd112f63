"""Check that members of a CPG group see the same messages and views in the same order (cpg_overview(3)).

Clients are compared if their nodes go through the same configurations. After a partition heals, their events
may differ until the services are synchronised. A client is compared only between its join and its exit.

A client that joins in the middle of a fragmented message does not receive it, although older members do.
corosync behaves the same, and its wire format allows no fix.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import combinations

from aisexec_tools.sim.checkers.groups import Membership, Seen, Segment, content, memberships, show
from aisexec_tools.sim.checkers.index import Index, Ring, index
from aisexec_tools.sim.cluster.history import History, ProgramSent, ProgramView, Violation

PROPERTY = "group agreement"

Content = tuple[object, ...]


class _RingEvents:
    """The events that one client received in one ring."""

    def __init__(self, membership: Membership, segment: Segment, *, complete: bool) -> None:
        self.membership = membership
        self.segment = segment
        self.seen: list[Seen] = segment.seen
        self.content: list[Content] = [content(entry) for entry in segment.seen]
        self.complete = complete
        """True if the events reach to the end of the ring, or to the end of a settled run."""

    def since_synchronised(self) -> int | None:
        at = self.segment.synchronised_at
        return at if at >= 0 else None

    def place_of_joining(self, other: _RingEvents) -> int | None:
        """Return the index of the view that announced the other client's join, if there is one."""
        process = other.membership.process
        for place, entry in enumerate(self.seen):
            if isinstance(entry, ProgramView) and any(j[:2] == process for j in entry.joined):
                return place
        return None


def check(history: History) -> None:
    """Compare all pairs of clients that share a ring and its successor."""
    if history.corrupted:
        return
    pieces: dict[int, ProgramSent] = {}
    together: dict[tuple[bytes, Ring | None, Ring | None], list[_RingEvents]] = defaultdict(list)
    for membership in memberships(history):
        pieces.update((s.message, s) for s in membership.sent if s.pieces)
        for segment in membership.segments:
            follower = segment.tenure.next_ring
            complete = not segment.ends and (follower is not None or history.settled_at is not None)
            part = _RingEvents(membership, segment, complete=complete)
            together[membership.group, segment.tenure.ring, follower].append(part)
    comparer = _Comparer(index(history), pieces)
    for parts in together.values():
        for one, two in combinations(parts, 2):
            comparer.compare(one, two)


class _Comparer:
    def __init__(self, indexed: Index, pieces: dict[int, ProgramSent]) -> None:
        self._index = indexed
        self._pieces = pieces

    def compare(self, one: _RingEvents, two: _RingEvents) -> None:
        if one.segment.begins and (not two.segment.begins or one.place_of_joining(two) is None):
            one, two = two, one
        if two.segment.begins:
            self._compare_with_joiner(one, two)
        else:
            self._compare_members(one, two)

    def _compare_members(self, one: _RingEvents, two: _RingEvents) -> None:
        same_base = one.segment.base == two.segment.base
        if same_base and one.content == two.content and one.complete is two.complete:
            return
        if one.complete and two.complete:
            synchronised = one.segment.synchronised_at >= 0, two.segment.synchronised_at >= 0
            if synchronised[0] != synchronised[1]:
                raise Violation(
                    PROPERTY,
                    f"{one.membership} is {'' if synchronised[0] else 'not '}synchronised in ring"
                    f" {one.segment.tenure.ring}, {two.membership} is{' not' if synchronised[0] else ''}",
                )
        starts = (0, 0) if same_base else (one.since_synchronised(), two.since_synchronised())
        newcomer = one.segment.newcomer or two.segment.newcomer
        self._compare_from(one, two, starts, self._since(one) if same_base and not newcomer else None)

    def _compare_with_joiner(self, one: _RingEvents, joiner: _RingEvents) -> None:
        if not joiner.seen or joiner.membership is one.membership:
            return
        if joiner.segment.synchronised_at != 0:  # it joined before the services were synchronised
            starts = one.since_synchronised(), joiner.since_synchronised()
        else:
            place = one.place_of_joining(joiner)
            if place is None and one.complete and not one.segment.begins:
                raise Violation(
                    PROPERTY,
                    f"{one.membership} is not notified in ring {one.segment.tenure.ring} that"
                    f" {joiner.membership} joins, which gets {show(joiner.seen[0])} there",
                    (joiner.seen[0],),
                )
            starts = place, 0
        self._compare_from(one, joiner, starts, None)

    def _since(self, part: _RingEvents) -> float | None:
        """Return the time at which all members had synchronised in the first ring of the segment's base."""
        base = part.segment.base[0]
        if not isinstance(base, Ring):
            return None
        times = [tenure.synchronised_at for tenure in self._index.rings[base]]
        known = [at for at in times if at is not None]
        return max(known) if len(known) == len(times) else None

    def _compare_from(
        self, one: _RingEvents, two: _RingEvents, starts: tuple[int | None, int | None], since: float | None
    ) -> None:
        """Compare two event lists from the indexes `starts`.

        Both clients saw all fragments of messages sent after `since`; None means that this time is unknown.
        """
        if starts[0] is None or starts[1] is None:
            return
        sides = [
            [
                (entry, seen)
                for entry, seen in zip(part.content[start:], part.seen[start:], strict=True)
                if not self._excused(entry, since)
            ]
            for part, start in ((one, starts[0]), (two, starts[1]))
        ]
        left, right = sides
        at = next((i for i, (x, y) in enumerate(zip(left, right, strict=False)) if x[0] != y[0]), None)
        if at is None:
            at = min(len(left), len(right))
            if len(left) == len(right) or not (one if len(left) == at else two).complete:
                return
        seen = [side[at][1] if at < len(side) else None for side in sides]
        raise Violation(
            PROPERTY,
            f"in ring {one.segment.tenure.ring} {one.membership} gets {show(seen[0])} where"
            f" {two.membership} gets {show(seen[1])}",
            tuple(entry for entry in seen if entry is not None),
        )

    def _excused(self, entry: Content, since: float | None) -> bool:
        if entry[0] == "view":
            return False
        sent = self._pieces.get(entry[2])  # type: ignore[call-overload]
        return sent is not None and (since is None or sent.at <= since)
