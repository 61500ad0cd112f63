"""Rules VOTERS, PROMISE, INHERIT and LOWERED: the voters and the quorum that others may be counting on.

A node's own configuration says nothing about that, because a reload, a restart or `corosync-quorumtool`
changes it in one partition only. See tests/model/voters.pml, and option BY_HAND of
tests/model/succession.pml.
"""

from __future__ import annotations

from collections.abc import Set
from dataclasses import dataclass
from typing import Final

from aisexec.services.ledger.messages import Hello
from aisexec.services.ledger.voters import VoterSet, most_cautious

PROMISED_MAX: Final = 8
"""The most unconfirmed voter sets that a node tells apart. Beyond that, a change needs all their nodes."""


@dataclass(slots=True)
class AgreedVoters:
    """What one node knows of the voters that may be in force. All but `needed` is in the ledger file."""

    confirmed: VoterSet | None = None
    """The voters of this node's last confirmed record. None before the first, as after an upgrade."""
    promised: tuple[VoterSet, ...] = ()
    """The other voters that it has acknowledged since. Another member may have seen them confirmed."""
    needed: int = 0
    """The fewest votes that it may count as quorum. Its record with that number is on disks that cover."""

    def other_than(self, current: VoterSet) -> list[VoterSet]:
        """Return the voters that may still be in force, although this node has `current`."""
        return [one for one in (self.confirmed, *self.promised) if one is not None and one != current]

    def may_be_changed_by(self, nodes: Set[int], current: VoterSet) -> bool:
        """Return True if no partition without these nodes can have quorum by any other voters."""
        return all(old.may_be_changed_by(nodes) for old in self.other_than(current))

    def has_promised(self, current: VoterSet) -> bool:
        """Return True if these voters would count as old ones after another change."""
        return current == self.confirmed or current in self.promised

    def promise(self, current: VoterSet) -> None:
        """Note that this node may acknowledge a record under these voters."""
        if not self.has_promised(current):
            if len(self.promised) >= PROMISED_MAX:
                self.promised = (most_cautious(self.promised)._replace(needed=1),)
            self.promised += (current,)

    def has_old_voters(self, current: VoterSet) -> bool:
        """Return True if this node has had voters confirmed, and others than `current` may be in force."""
        return self.confirmed is not None and bool(self.other_than(current))

    def inherit(self, hello: Hello) -> None:
        """Rule INHERIT: without confirmed voters of its own, a node takes each member's as old voters.

        A hello does not list the member's own old voters. If it has any, a change needs all its nodes.
        """
        if self.confirmed is None:
            self.promise(hello.voters._replace(needed=1) if hello.has_old_voters else hello.voters)

    def confirm(self, current: VoterSet) -> None:
        """Note that enough nodes have changed to these voters."""
        self.confirmed, self.promised = current, ()

    @property
    def lowest_quorum(self) -> int:
        """The fewest votes with which a ring that has this node may trust leases."""
        return self.needed if self.confirmed is None else min(self.needed, self.confirmed.needed)
