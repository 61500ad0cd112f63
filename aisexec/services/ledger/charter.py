"""The charter: the one value that says who votes, how long a lease lasts, and what a takeover needs."""

from __future__ import annotations

from collections.abc import Iterable, Set
from dataclasses import dataclass
from enum import IntFlag
from functools import reduce
from operator import and_, or_
from typing import NamedTuple


class Use(IntFlag):
    """A kind of thing that a node can hold. An absent node is released separately for each."""

    NONE = 0
    LOCKS = 1
    SERVICES = 2
    DURABLE = 4
    ALL = LOCKS | SERVICES | DURABLE


@dataclass(frozen=True, slots=True, order=True)
class Voters:
    """The part of a charter on which all members' files must agree."""

    votes: tuple[tuple[int, int], ...]
    """Pairs of a node id and its votes, sorted."""
    tie_breaker: int = 0
    """The node whose half wins an even split, or 0."""
    device: int = 0
    """The votes of the quorum device."""
    is_proof_only: bool = False
    """True if two partitions can have quorum at once, so that no lease can release a node."""
    stands_alone: bool = False
    """True for the only node and for `two_node`, where a node keeps what it holds when it is cut off."""

    @property
    def nodes(self) -> frozenset[int]:
        return frozenset(nodeid for nodeid, _ in self.votes)

    def has_most_votes(self, nodes: Set[int], *, with_device: bool) -> bool:
        """Return True for more than half of the votes, or for half with the tie breaker."""
        present = sum(votes for nodeid, votes in self.votes if nodeid in nodes) + self.device * with_device
        return 2 * present + (self.tie_breaker in nodes) > sum(votes for _, votes in self.votes) + self.device

    def is_majority(self, nodes: Set[int], *, with_device: bool) -> bool:
        """Return True if these nodes may have a term."""
        if self.is_proof_only:
            return not self.nodes.isdisjoint(nodes)
        return self.has_most_votes(nodes, with_device=with_device)

    def covers(self, nodes: Set[int]) -> bool:
        """Return True if every majority has one of these nodes. The device has no disk to count."""
        return self.nodes <= nodes if self.is_proof_only else self.has_most_votes(nodes, with_device=False)


@dataclass(frozen=True, slots=True, order=True)
class Charter:
    """The settings by which all nodes act. Configuration files and maintenance only propose one."""

    voters: Voters
    lease_ms: int
    device_ms: int = 0
    """How long a node may count the device's vote after the device has given it to others."""
    requires_fence: bool = False
    takeover: Use = Use.NONE
    """What `two_node_takeover` lets either node take by time, at the risk of two holders."""
    unleased: tuple[int, ...] = ()
    """The nodes in maintenance, whose services need no lease."""

    def kept_by(self, nodeid: int) -> Use:
        """Return what a node keeps without a lease, whatever happens to the others."""
        is_alone = self.voters.stands_alone and nodeid in self.voters.nodes
        return Use.ALL & ~self.takeover if is_alone else Use.NONE

    def unleased_for(self, nodeid: int) -> Use:
        """Return what a node may use without a lease."""
        return self.kept_by(nodeid) | (Use.SERVICES if nodeid in self.unleased else Use.NONE)

    def proof_for(self, nodeid: int) -> Use:
        """Return what only proof takes from a node.

        Invariant: this includes `unleased_for`, because no wait outlasts a node that has no lease.
        """
        needs_proof = self.voters.is_proof_only and nodeid in self.voters.nodes
        uses = self.unleased_for(nodeid) | (Use.ALL & ~self.takeover if needs_proof else Use.NONE)
        assert self.unleased_for(nodeid) in uses
        return uses


class Charters(NamedTuple):
    """The charters that some partition may be acting by. Each answer is the strictest of theirs.

    Invariant: the sets of any two terms share a charter, because one is dropped only after disks that cover
    have its successor (rule CHANGE).
    """

    each: tuple[Charter, ...]
    """The charters, sorted and never none."""
    is_doubted: bool = False
    """True if a charter may have been lost with a disk, so that every node needs proof (rule EMPTY)."""

    def with_charters(self, others: Iterable[Charter]) -> Charters:
        return self._replace(each=tuple(sorted({*self.each, *others})))

    @property
    def nodes(self) -> frozenset[int]:
        """The nodes that any charter lists."""
        return frozenset[int]().union(*(one.voters.nodes for one in self.each))

    @property
    def is_proof_only(self) -> bool:
        return any(one.voters.is_proof_only for one in self.each)

    @property
    def is_changing(self) -> bool:
        """True until a commit has left one charter and no doubt."""
        return self.is_doubted or len(self.each) > 1

    def is_majority(self, nodes: Set[int], *, with_device: bool) -> bool:
        """Rule TERM: return True if the nodes are a majority by every charter."""
        return all(one.voters.is_majority(nodes, with_device=with_device) for one in self.each)

    def covers(self, nodes: Set[int]) -> bool:
        return all(one.voters.covers(nodes) for one in self.each)

    def lists(self, nodeid: int) -> bool:
        """Rule LEASE: return True if a node may hold anything. Others await only listed nodes."""
        return all(nodeid in one.voters.nodes for one in self.each)

    @property
    def own_lease(self) -> float:
        """Rule LEASE: the seconds that a node may use. By any charter, the others wait longer."""
        return min(one.lease_ms for one in self.each) / 1000

    @property
    def awaited_lease(self) -> float:
        """Rule RELEASE: the seconds that an absent node may be using, whichever charter it has."""
        return max(one.lease_ms for one in self.each) / 1000

    def kept_by(self, nodeid: int) -> Use:
        return reduce(and_, (one.kept_by(nodeid) for one in self.each))

    def unleased_for(self, nodeid: int) -> Use:
        return reduce(and_, (one.unleased_for(nodeid) for one in self.each))

    def ever_unleased_for(self, nodeid: int) -> Use:
        return reduce(or_, (one.unleased_for(nodeid) for one in self.each))

    def proof_for(self, nodeid: int) -> Use:
        return Use.ALL if self.is_doubted else reduce(or_, (one.proof_for(nodeid) for one in self.each))


def united(sets: Iterable[Charters]) -> Charters:
    """Return the charters and the doubt of all these sets, of which there must be one."""
    first, *others = sets
    is_doubted = first.is_doubted or any(one.is_doubted for one in others)
    return Charters(first.each, is_doubted).with_charters(each for one in others for each in one.each)
