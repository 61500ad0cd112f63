"""auto_tie_breaker: in an even split, the half with the designated node keeps quorum (votequorum(5))."""

from __future__ import annotations

from aisexec.services.corosync.votequorum.state import Ballot, Flag
from aisexec_ipc.votes import TieBreaker, first_of_list, is_tie


def breaks_tie(ballot: Ballot, total_votes: int) -> bool:
    """Return True if the votes are tied and this partition wins the tie."""
    gone = len(ballot.previous_members) - len(ballot.members)
    return (
        ballot.tie_breaker is not TieBreaker.NONE
        and is_tie(total_votes, ballot.us.expected_votes, gone, ballot.quorum)
        and has_tie_breaker(ballot)
    )


def has_tie_breaker(ballot: Ballot) -> bool:
    """Return True if the designated tie-breaking node is in this partition."""
    match ballot.tie_breaker:
        case TieBreaker.LOWEST:
            return has_lowest(ballot)
        case TieBreaker.HIGHEST:
            return ballot.is_member(ballot.highest)
        case _:
            return _has_first_of_list(ballot)


def has_lowest(ballot: Ballot) -> bool:
    """Return True if the lowest node of the last quorate membership is in this partition."""
    return ballot.is_member(ballot.lowest)


def _has_first_of_list(ballot: Ballot) -> bool:
    """Return True if the first listed node that is in the current or previous ring is in this partition."""
    known = {*ballot.members, *ballot.previous_members}
    return first_of_list(ballot.options.tie_breaker_nodes, known) in ballot.members


def has_master(ballot: Ballot) -> bool:
    """Return True if a member's quorum device casts its vote with master_wins set."""
    wanted = Flag.QDEVICE_MASTER_WINS | Flag.QDEVICE_CAST_VOTE
    return any(node.flags & wanted == wanted for node in ballot.voters.members)
