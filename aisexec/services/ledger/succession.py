"""Rule SUCCESSION: which ring may trust leases if votequorum can give quorum to two partitions at once.

That happens with `last_man_standing`, `allow_downscale` or `master_wins`, with a tie breaker and an odd
total, and while nodes disagree on the voters. A node of the other partition then keeps renewing its
lease. Only one ring can have a majority of the newest term, so every other ring waits for proof.

A term becomes the newest one only by such a majority, by having all nodes, or by proof that all absent nodes
have stopped. Being the only quorum at the time is not enough, because absent nodes keep their memory of the
older term. See tests/model/succession.pml.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set

from aisexec.services.ledger.messages import Hello
from aisexec.services.ledger.term import absent_voters_differ, cautious_voters, joined_records
from aisexec.services.ledger.voters import VoterSet

TieChoice = Callable[[Set[int]], int]
"""Returns the node that decides an even split of the given nodes."""


def may_have_rival(
    hellos: Mapping[int, Hello], members: Set[int], voters: VoterSet, choose: TieChoice
) -> bool:
    """Return True if absent nodes may have quorum, too, and may be acting on it."""
    voters = cautious_voters(voters, joined_records(hellos))
    if absent_voters_differ(hellos, voters):  # rule DISPUTE
        return not is_successor(hellos, members, voters, choose)
    if voters.covers(members, with_device=voters.of(members) < voters.needed):
        return False
    if voters.two_node:
        return False  # the nodes' records need proof already, unless the operator has accepted the risk
    if _has_tie_breaker(hellos, voters) and 2 * voters.needed == voters.total:
        return False  # only two halves of the cluster can be rivals, and rule TIE chooses one
    return not is_successor(hellos, members, voters, choose)


def has_unchangeable_voters(hellos: Mapping[int, Hello], members: Set[int]) -> bool:
    """Rule MIXED: return True if the members' voters differ, and they may not change one of them.

    Their quorum may then rest on voters that the absent nodes know to have been replaced.
    """
    voter_sets = {hello.voters for hello in hellos.values()}
    return len(voter_sets) > 1 and not all(one.may_be_changed_by(members) for one in voter_sets)


def is_successor(hellos: Mapping[int, Hello], members: Set[int], voters: VoterSet, choose: TieChoice) -> bool:
    """Return True if the members have most votes of the newest term that any of them knows.

    A member that has restarted, or has no ledger, may have been in a later term and does not count.
    """
    if voters.of(members) + voters.device >= voters.total:
        return True
    newest = max(hello.last_ring.seq for hello in hellos.values())
    remembering = {nodeid for nodeid, hello in hellos.items() if hello.last_ring.seq}
    for _, last, weights in {hello.last_ring for hello in hellos.values() if hello.last_ring.seq == newest}:
        kept = last & remembering
        if kept != last and weights != voters.weights_of(last):
            return False  # another part of that ring may be a majority by the old votes
        lead = voters.of(kept) - voters.of(last - kept)
        if lead < 0 or (lead == 0 and not (_has_tie_breaker(hellos, voters) and choose(last) in kept)):
            return False
    return True


def _has_tie_breaker(hellos: Mapping[int, Hello], voters: VoterSet) -> bool:
    """Return True if all nodes choose the tie breaker in the same way."""
    digests = {record.tie_digest for record in joined_records(hellos).values() if record.has_ledger}
    return len(digests) == 1 and any(digests) and not voters.device
