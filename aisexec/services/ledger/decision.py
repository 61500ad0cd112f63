"""Rules LEASE, RELEASE and START: what this node may do now."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from functools import reduce
from math import inf
from operator import and_

from aisexec.services.ledger.charter import Charters, Use
from aisexec.services.ledger.facts import UNLISTED, Facts, TermId, Wait
from aisexec.services.ledger.terms import removed
from aisexec_ipc.structure import NamedTuple


class Claim(IntEnum):
    """What a partition may grant or start. The values are sent in the messages of locks and AMF."""

    NOTHING = 0
    """The partition may grant nothing. Its members keep their resources only until their leases expire."""
    EVERYTHING = 1
    """The partition may grant or start anything that no member holds."""
    OWN = 3
    """The partition may keep the resources that its members hold, and move them between members."""

    @classmethod
    def decode(cls, value: int) -> Claim:
        """Return the claim in a message. An unknown one grants nothing, because its limits are unknown.

        To grant too little only makes clients wait. To grant too much can give a resource two holders.
        """
        try:
            return cls(value)
        except ValueError:
            return cls.NOTHING


class Absence(NamedTuple):
    """An absent node's `Wait`, together with the conditions that end it."""

    wait: Wait
    needs_proof: Use
    """The uses that only proof releases, because a charter or the fence policy rules out a timeout."""
    services_end: float
    """The time by which the node's slowest service has stopped. It is ignored if services need proof."""

    def ends_at(self, use: Use) -> float:
        """Return the time at which the wait for this use expires, or infinity if the use needs proof."""
        if use in self.needs_proof:
            return inf
        return self.services_end if use is Use.SERVICES else self.wait.until


class Decision(NamedTuple):
    """What the services on this node may do. It is valid until a fact changes, or until `expires_at`."""

    is_deciding: bool = True
    """True until the coordinator has announced whether the ring has a term."""
    accepts_commands: bool = False
    """True if a command that is delivered now takes effect.

    The value depends only on delivered messages, so all members agree on it.
    """
    term: TermId | None = None
    """The current term, or None if this node may not act."""
    clear: Use = Use.NONE
    settled: Use = Use.NONE
    renewable: Use = Use.NONE
    """The uses whose unexpired lease an early term renews. `is_deciding` is still True in such a term."""
    is_sole: bool = False
    """True if no other partition can have a term now, or has had one that this term does not know of."""
    lineage: int = 0
    lease: float = 0.0
    """The seconds for which this node may use what it holds, after its last token rotation in a term."""
    may_hold: bool = False
    """True if this node may hold resources. It is False until the cluster has agreed to add the node."""
    kept: Use = Use.NONE
    """The uses that this node keeps when it is isolated, in a one-node or `two_node` cluster."""
    unleased: Use = Use.NONE
    """The uses that need no lease on this node: `kept`, plus services while the node is in maintenance."""
    inherited: Use = Use.NONE
    """The uses that this node may have held without a lease before its daemon restarted.

    These are the uses that need no lease under at least one charter, and under this node's own configuration.
    The other nodes take them over only after proof.
    """
    requires_fence: bool = False
    """True if this partition fences a lost node before it takes over."""
    is_fenced_first: bool = False
    """True if every other partition must fence this node before it takes over."""
    absences: Mapping[int, Absence] = {}
    expires_at: float = inf

    def claim(self, use: Use) -> Claim:
        """Rule START: return what this partition may grant or start."""
        if use in self.clear:
            return Claim.EVERYTHING
        return Claim.OWN if use in self.settled else Claim.NOTHING

    def may_be_replaced(self, use: Use) -> bool:
        """Return True if other nodes may take over this use once this node's lease expires.

        The result is the same while this node is in maintenance, although its services then need no lease.
        """
        return use not in self.kept

    def awaited(self, use: Use) -> list[int]:
        """Return the absent nodes that may hold something of these kinds."""
        return [nodeid for nodeid, absence in self.absences.items() if use not in absence.wait.released]

    def is_released(self, nodeid: int, use: Use) -> bool:
        """Return True if a node outside the ring is known to hold nothing of this kind."""
        return use in self.clear or (self.term is not None and nodeid not in self.awaited(use))

    def has_left(self, nodeid: int, use: Use) -> bool:
        """Return True if proof, rather than a timeout, has released an absent node for this use."""
        return nodeid in self.absences and use in self.absences[nodeid].wait.proven

    def stopped_at(self, nodeid: int, seconds: float, digest: int) -> float:
        """Return the time by which an absent node has stopped a service whose stop takes `seconds`.

        `digest` identifies the configured stop times from which `seconds` comes. If the absent node announced
        a different digest, the time for its slowest service applies.
        """
        absence = self.absences[nodeid]
        times = absence.wait.times
        if Use.SERVICES in absence.needs_proof or digest != times.digest or times.reset_ms:
            return absence.ends_at(Use.SERVICES)
        return min(absence.services_end, absence.wait.until + seconds)


def decide(facts: Facts, now: float) -> Decision:
    """Return what this node may do."""
    here = facts.nodeid
    ring = facts.ring
    memory = facts.memory
    charters = memory.charters
    # This node holds a use without a lease only if its own configuration allows that too. Being stricter than
    # the charters is always safe. It is needed when the configuration adds nodes, because the new nodes may
    # know none of the agreed charters, and so may not know that this node holds without a lease.
    by_wish = charters if facts.wish is None else Charters((facts.wish,))
    # The other nodes may have ended this node's maintenance while its disk was full. They cannot have changed
    # what it keeps, because a proof-only charter is dropped only after all disks have its successor.
    unleased = charters.unleased_for(here) if facts.are_charters_current else charters.kept_by(here)
    # A disk that has missed the beginning of maintenance brings back an older charter. That does not end the
    # maintenance, because no term can drop the newer charter before this node has taken a lease again.
    if Use.SERVICES in facts.unleased and any(here in charter.unleased for charter in charters.each):
        unleased |= Use.SERVICES
    decision = Decision(
        is_deciding=not ring.stage.is_decided,
        accepts_commands=ring.stage.has_term,
        lineage=facts.lineage,
        lease=charters.own_lease,
        may_hold=charters.lists(here),
        kept=charters.kept_by(here) & by_wish.kept_by(here),
        unleased=unleased & by_wish.unleased_for(here),
        inherited=charters.ever_unleased_for(here) & by_wish.ever_unleased_for(here),
        requires_fence=requires_fence(facts),
        is_fenced_first=all(Use.SERVICES in charter.fenced_for(here) for charter in charters.each),
    )
    if ring.stage.has_early_term and facts.is_quorate and decision.may_hold:
        return decision._replace(renewable=renewable(facts))
    if not (ring.stage.has_term and facts.is_quorate):
        return decision
    proven_off = removed(facts, charters.removed)
    waits = (wait.with_proof(Use.ALL) if wait.nodeid in proven_off else wait for wait in memory.waits)
    absences = {wait.nodeid: _released(judge(facts, wait), now) for wait in waits}
    # A use is clear once every absent node is released for it.
    clear = reduce(and_, (absence.wait.released for absence in absences.values()), Use.ALL)
    settled = memory.settled | clear
    deadlines: list[float] = []
    for absence in absences.values():
        unreleased = Use.ALL & ~absence.wait.released
        deadlines.extend(map(absence.ends_at, unreleased))
    decision = decision._replace(
        term=memory.term,
        clear=clear,
        settled=settled,
        is_sole=is_sole(charters, clear, settled),
        absences=absences,
        expires_at=min(deadlines, default=inf),
    )
    assert ring.members.isdisjoint(absences), "a member reports what it holds, and no time releases it"
    assert all(absence.wait.proven in absence.wait.released for absence in absences.values())
    assert decision.kept in decision.unleased in charters.proof_for(here), "others would outwait no lease"
    assert decision.lease <= charters.awaited_lease
    assert decision.expires_at > now
    return decision


def renewable(facts: Facts) -> Use:
    """Rule LEASE: return the uses that this node may renew in an early term.

    If the ring ends before the term is opened, the other members wait only for a node that has asked, and
    only for the uses that they have not released.
    """
    if facts.nodeid not in facts.ring.renewing:
        return Use.NONE
    own_waits = (wait for wait in facts.memory.waits if wait.nodeid == facts.nodeid)
    return facts.memory.settled & ~next((wait.released for wait in own_waits), Use.NONE)


def is_sole(charters: Charters, clear: Use, settled: Use) -> bool:
    """Return True if no other partition can have a term.

    Under a proof-only charter, a lost node may have a term of its own until it is released.
    """
    return Use.DURABLE in clear or (Use.DURABLE in settled and not charters.is_proof_only)


def requires_fence(facts: Facts) -> bool:
    """Return True if a charter or any member's configuration requires fencing."""
    return any(charter.requires_fence for charter in (*facts.memory.charters.each, *facts.ring.wishes))


def unfenced(facts: Facts, wait: Wait) -> Use:
    """Return the uses for which a node has to be fenced. Members' files can add to the charters."""
    return wait.unfenced((*facts.memory.charters.each, *facts.ring.wishes))


def judge(facts: Facts, wait: Wait) -> Absence:
    """Rule RELEASE: return the conditions that end the wait for an absent node.

    This is the only place where the fence policy and the stop times adjust a wait.
    """
    nodeid = wait.nodeid
    times = wait.times
    needs_proof = wait.needs_proof
    if nodeid == UNLISTED:
        expected = max(status.expected_nodes for status in facts.ring.statuses.values())
        is_complete = len(facts.memory.charters.nodes | facts.ring.members) >= expected
        return Absence(wait, Use.NONE if is_complete else Use.ALL, wait.until)
    if requires_fence(facts) and facts.memory.charters.is_proof_only:
        # Under a proof-only charter the absent node may still have quorum. A fence that has only cut off its
        # storage leaves it running, so every use needs proof that it is off.
        needs_proof = Use.ALL
    else:
        needs_proof |= unfenced(facts, wait)
    stop_time = max(times.stop_ms / 1000, facts.services.stop_times.get(nodeid, 0.0))
    # A watchdog ends the node's services by its reset, however long they would take to stop.
    services_end = wait.until + (times.reset_ms / 1000 or stop_time)
    return Absence(wait, needs_proof, services_end)


def _released(absence: Absence, now: float) -> Absence:
    """Return the absence with those uses released whose wait has expired by `now`."""
    ended = Use(sum(use for use in Use.ALL if absence.ends_at(use) <= now))
    return absence._replace(wait=absence.wait._replace(released=absence.wait.released | ended))
