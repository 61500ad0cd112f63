"""The charter is the agreed cluster configuration: the voters, the lease and the takeover policy."""

from __future__ import annotations

from collections.abc import Iterable, Set
from dataclasses import dataclass, field
from enum import IntFlag
from functools import reduce
from operator import and_, or_
from typing import Final

from aisexec_ipc.structure import NamedTuple

_ADDED: Final = {"added": True}
"""Marks a field that files of format 2 lack. The codec leaves it out while it has its default."""


class Use(IntFlag):
    """A kind of resource that a node can hold. An absent node is released separately for each kind."""

    NONE = 0
    LOCKS = 1
    SERVICES = 2
    DURABLE = 4
    ALL = LOCKS | SERVICES | DURABLE


@dataclass(frozen=True, slots=True, order=True)
class Voters:
    """The quorum configuration in a charter. It changes only if all members' configuration files agree."""

    votes: tuple[tuple[int, int], ...]
    """Pairs of a node id and its votes, sorted."""
    tie_breaker: int = 0
    """The id of the node whose partition wins an even split, or 0 if there is no tie breaker."""
    device: int = 0
    """The votes of the quorum device."""
    is_proof_only: bool = False
    """True if two partitions can have quorum at once. A takeover then needs proof, such as a fence."""
    stands_alone: bool = False
    """True in a one-node or `two_node` cluster, where an isolated node keeps what it holds."""

    @property
    def nodes(self) -> frozenset[int]:
        return frozenset(nodeid for nodeid, _ in self.votes)

    def has_most_votes(self, nodes: Set[int], *, with_device: bool) -> bool:
        """Return True if the nodes have more than half of the votes, or half including the tie breaker."""
        total = sum(votes for _, votes in self.votes) + self.device
        present = sum(votes for nodeid, votes in self.votes if nodeid in nodes)
        if with_device:
            present += self.device
        wins_tie = 2 * present == total and self.tie_breaker in nodes
        return 2 * present > total or wins_tie

    def is_majority(self, nodes: Set[int], *, with_device: bool) -> bool:
        """Return True if these nodes may have a term."""
        if self.is_proof_only:
            return not self.nodes.isdisjoint(nodes)
        return self.has_most_votes(nodes, with_device=with_device)

    def covers(self, nodes: Set[int]) -> bool:
        """Return True if every possible majority includes one of these nodes.

        The quorum device's vote is left out, because the device stores no charter.
        """
        return self.nodes <= nodes if self.is_proof_only else self.has_most_votes(nodes, with_device=False)


@dataclass(frozen=True, slots=True, order=True)
class FenceScope:
    """The nodes to which a required fence applies. By default it applies to all.

    A node that only votes often has no fence device, and must not block the cluster when it is lost.
    """

    is_limited: bool = False
    hosts: tuple[int, ...] = ()
    """The nodes that may run services, sorted."""
    fenceable: tuple[int, ...] = ()
    """The nodes that have a fence device, sorted."""

    def uses_of(self, nodeid: int) -> Use:
        """Return the uses that a required fence protects on this node."""
        services = Use.SERVICES if nodeid in self.hosts or not self.is_limited else Use.NONE
        locks = Use.LOCKS if nodeid in self.fenceable or not self.is_limited else Use.NONE
        return services | locks


EVERY_NODE: Final = FenceScope()


@dataclass(frozen=True, slots=True, order=True)
class Charter:
    """The settings that all nodes obey. Configuration files and maintenance mode only propose a charter."""

    voters: Voters
    lease_ms: int
    device_ms: int = 0
    """How long a node may still count the quorum device's vote after the device has voted for other nodes."""
    requires_fence: bool = False
    takeover: Use = Use.NONE
    """The uses that `two_node_takeover` lets a node take over without proof, at the risk of two holders."""
    unleased: tuple[int, ...] = ()
    """The nodes in maintenance, whose services need no lease."""
    scope: FenceScope = field(default=EVERY_NODE, metadata=_ADDED)
    removed: tuple[int, ...] = field(default=(), metadata=_ADDED)
    """The nodes that were proven off and then removed from the nodelist. An older charter may list them."""

    def fenced_for(self, nodeid: int) -> Use:
        """Return the uses that may be taken over from a node only after the required fence."""
        is_required = self.requires_fence and nodeid in self.voters.nodes
        return self.scope.uses_of(nodeid) if is_required else Use.NONE

    def kept_by(self, nodeid: int) -> Use:
        """Return the uses that a node keeps indefinitely, even when it is isolated."""
        is_alone = self.voters.stands_alone and nodeid in self.voters.nodes
        return Use.ALL & ~self.takeover if is_alone else Use.NONE

    def unleased_for(self, nodeid: int) -> Use:
        """Return the uses that a node may hold without a lease, including its services in maintenance."""
        return self.kept_by(nodeid) | (Use.SERVICES if nodeid in self.unleased else Use.NONE)

    def proof_for(self, nodeid: int) -> Use:
        """Return the uses that may be taken over from a node only after proof, such as a fence.

        Invariant: the result includes `unleased_for`, because a node without a lease never stops by itself.
        """
        needs_proof = self.voters.is_proof_only and nodeid in self.voters.nodes
        uses = self.unleased_for(nodeid) | (Use.ALL & ~self.takeover if needs_proof else Use.NONE)
        assert self.unleased_for(nodeid) in uses
        return uses


class Charters(NamedTuple):
    """The set of charters that may be in force in some partition. The methods give the strictest answer.

    Invariant: the sets of any two terms share a charter. A charter is dropped only after every possible
    majority includes a node that has stored its successor (rule CHANGE).
    """

    each: tuple[Charter, ...]
    """The charters, sorted. There is at least one."""
    is_doubted: bool = False
    """True if a charter may have been lost with a disk. Every takeover then needs proof (rule EMPTY)."""

    def with_charters(self, others: Iterable[Charter]) -> Charters:
        return self._replace(each=tuple(sorted({*self.each, *others})))

    @property
    def removed(self) -> frozenset[int]:
        """The nodes that any charter records as proven off and removed."""
        return frozenset(nodeid for charter in self.each for nodeid in charter.removed)

    @property
    def nodes(self) -> frozenset[int]:
        """The nodes that any charter lists."""
        return frozenset[int]().union(*(charter.voters.nodes for charter in self.each))

    @property
    def is_proof_only(self) -> bool:
        return any(charter.voters.is_proof_only for charter in self.each)

    @property
    def is_changing(self) -> bool:
        """True while a commit is needed, because the set has several charters or `is_doubted` is set."""
        return self.is_doubted or len(self.each) > 1

    def is_majority(self, nodes: Set[int], *, with_device: bool) -> bool:
        """Rule TERM: return True if the nodes are a majority under every charter."""
        return all(charter.voters.is_majority(nodes, with_device=with_device) for charter in self.each)

    def covers(self, nodes: Set[int]) -> bool:
        return all(charter.voters.covers(nodes) for charter in self.each)

    def lists(self, nodeid: int) -> bool:
        """Rule LEASE: return True if every charter lists the node.

        Only such a node may hold resources, because a partition waits only for the nodes that it knows.
        """
        return all(nodeid in charter.voters.nodes for charter in self.each)

    @property
    def own_lease(self) -> float:
        """Rule LEASE: the shortest lease of the set, in seconds. A node applies it to its own resources."""
        return min(charter.lease_ms for charter in self.each) / 1000

    @property
    def awaited_lease(self) -> float:
        """Rule RELEASE: the longest lease of the set, in seconds. A node assumes it for absent nodes."""
        return max(charter.lease_ms for charter in self.each) / 1000

    def kept_by(self, nodeid: int) -> Use:
        return reduce(and_, (charter.kept_by(nodeid) for charter in self.each))

    def unleased_for(self, nodeid: int) -> Use:
        return reduce(and_, (charter.unleased_for(nodeid) for charter in self.each))

    def ever_unleased_for(self, nodeid: int) -> Use:
        return reduce(or_, (charter.unleased_for(nodeid) for charter in self.each))

    def proof_for(self, nodeid: int) -> Use:
        if self.is_doubted:
            return Use.ALL
        return reduce(or_, (charter.proof_for(nodeid) for charter in self.each))


def united(sets: Iterable[Charters]) -> Charters:
    """Return the union of one or more sets of charters. The union is doubted if any of the sets is."""
    first, *others = sets
    is_doubted = first.is_doubted or any(other.is_doubted for other in others)
    added = (charter for other in others for charter in other.each)
    return Charters(first.each, is_doubted).with_charters(added)
