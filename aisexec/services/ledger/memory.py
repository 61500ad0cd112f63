"""What one node remembers of its last term, and how that goes into the next one.

None of this is stored. A node that has restarted is no witness, and its next term treats it as one that may
have missed anything.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from math import ceil, inf

from aisexec.services.ledger.messages import NO_TERM, Absence, BeginTerm, LastRing, TermId, Use
from aisexec.services.ledger.term import Term


class Memory:
    """The last term that has begun on this node, and what has happened since."""

    def __init__(self) -> None:
        self.term: Term | None = None
        self.began_at = 0.0
        self.last_ring = LastRing()
        self.lineage = 0
        """Stays the same for as long as each term continues this node's last."""
        self.deadlines: dict[int, float] = {}
        """For each node outside the term's ring, the time when its lease is over and its clients have
        stopped.
        """
        self.cleared: dict[int, Use] = {}
        """What each node is known not to hold, because it has left cleanly or is off."""
        self.cut_off: set[int] = set()
        """The absent nodes that a fence has cut off from storage, and that may still be running."""
        self.confirmed_off: set[int] = set()
        """The absent nodes whose `ConfirmOff` this node has delivered. Alerts and DLM depend on it."""
        self.escorts: frozenset[int] = frozenset()
        """The voters without a ledger that have been in every ring with this node since the term."""
        self.has_complete_tables = False
        """True if the term, or one that it covers, could claim everything, and no table was dropped since."""
        self.unreported: dict[int, Absence] = {}
        """The nodes that were suspects when they became members, and have not reported in an earlier ring."""
        self.reported: set[int] = set()
        """The members that have reported in this ring which services they run."""
        self.clients_stop_at = -inf
        """The time until which clients on any node, present or not, may use locks that no table shows."""
        self._ended_at: float | None = None
        """The term's last token rotation, or None while its ring is intact."""
        self._has_lost_quorum = False
        self._device_votes_since = inf

    @property
    def term_id(self) -> TermId:
        """The id of the last term, or NO_TERM."""
        return NO_TERM if self.term is None else self.term.id

    @property
    def is_ring_intact(self) -> bool:
        """True if the current ring has had a term, although it may have lost quorum since."""
        return self.term is not None and self._ended_at is None

    def begin(self, term: Term, escorts: Set[int], now: float, *, quorate: bool) -> bool:
        """Adopt a term that has just begun. Return True if it continues this node's previous term."""
        continues = self.term is not None and term.previous == self.term.id
        self.lineage += not continues
        self.has_complete_tables &= continues
        self.unreported = dict(term.unreported)
        leaving = {nodeid: use for nodeid, use in self.cleared.items() if nodeid in term.members}
        self.cleared = {nodeid: absence.cleared for nodeid, absence in term.absences.items()} | leaving
        self.cut_off = {nodeid for nodeid, absence in term.absences.items() if absence.is_cut_off}
        self.deadlines = {nodeid: now + absence.wait_ms / 1000 for nodeid, absence in term.absences.items()}
        self.term, self.began_at, self.escorts = term, now, frozenset(escorts)
        self._ended_at, self._has_lost_quorum = None, not quorate
        return continues

    def forget(self) -> None:
        """Stop being a witness, because this node's tables may no longer be those of its last term."""
        self.term, self.has_complete_tables, self._has_lost_quorum = None, False, True

    def clear(self, nodeid: int, use: Use) -> None:
        """Record that a node holds nothing of these kinds."""
        self.cleared[nodeid] = self.cleared.get(nodeid, Use.NONE) | use

    def suspect(self, nodeid: int) -> None:
        """Make a node a suspect, even if it has reported its services."""
        before = Absence(0) if self.term is None else self.term.absences.get(nodeid, Absence(0))
        self.reported.discard(nodeid)
        self.unreported.setdefault(nodeid, before._replace(is_suspect=True))

    def on_ring_broken(self, last_rotation_at: float, member_deadlines: Mapping[int, float]) -> None:
        """Start counting the leases of the term's members, which can no longer be renewed."""
        assert self.is_ring_intact
        self._ended_at = last_rotation_at
        self.deadlines.update(member_deadlines)

    def on_members(self, members: Set[int]) -> None:
        """Apply a transitional or regular configuration."""
        self.escorts &= members

    def on_new_ring(self, members: Set[int]) -> None:
        """Forget that members had left or were off: they are back, and may be granted things (rule PROOF)."""
        self.unreported = {
            nodeid: one for nodeid, one in self.unreported.items() if nodeid not in self.reported
        }
        self.reported = set()
        self.confirmed_off -= members
        self.cut_off -= members
        self.cleared = {nodeid: use for nodeid, use in self.cleared.items() if nodeid not in members}

    def on_quorum_lost(self) -> None:
        """Note that other nodes may have had quorum since the term."""
        self._has_lost_quorum = True

    @property
    def kept_device_vote(self) -> bool:
        """True if the quorum device has voted for this node without a break since the term."""
        is_unbroken = self._ended_at is not None and self._device_votes_since <= self._ended_at
        return is_unbroken and not self._has_lost_quorum

    @property
    def has_device_vote(self) -> bool:
        """True if the quorum device voted for this node at its last poll."""
        return self._device_votes_since < inf

    def on_device_voted(self, votes: bool, now: float) -> None:
        """Note a poll of the quorum device. While it does not vote for this node, it may vote for others."""
        self._device_votes_since = min(self._device_votes_since, now) if votes else inf

    def absences(self, members: Set[int], now: float) -> dict[int, Absence]:
        """Return what the term knows about the nodes that are not among `members`."""
        if self.term is None:
            return {}
        found = {}
        for nodeid in self.deadlines.keys() - members:
            before, deadline = self.term.absences.get(nodeid, Absence(0)), self.deadlines[nodeid]
            before = self.unreported.get(nodeid, before)
            has_expired = before.has_expired or (self._ended_at is not None and deadline <= self._ended_at)
            wait_ms = ceil(1000 * (deadline - now))
            found[nodeid] = before._replace(
                wait_ms=wait_ms,
                cleared=self.cleared.get(nodeid, Use.NONE),
                has_expired=has_expired,
                is_cut_off=nodeid in self.cut_off,
            )
        return found

    def propose(self, ring_seq: int, wall_time: int, now: float, lease: float) -> BeginTerm:
        """Return the message with which the coordinator begins a term. `lease` is what others await."""
        ended_at = -inf if self._ended_at is None else self._ended_at
        return BeginTerm(
            TermId(ring_seq, max(wall_time, self.term_id.time + 1) % 2**64),
            kept_device_vote=self.kept_device_vote,
            kept_lease=now - ended_at < lease and not self._has_lost_quorum,
        )
