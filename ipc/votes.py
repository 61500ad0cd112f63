"""The arithmetic of votequorum(5), shared by the daemon and by the tools that predict quorum."""

from __future__ import annotations

from collections.abc import Container, Sequence
from enum import IntEnum


class TieBreaker(IntEnum):
    """Selects the partition that keeps quorum after an even split (runtime.votequorum.atb_type)."""

    NONE = 0
    LOWEST = 1
    HIGHEST = 2
    LIST = 3


def is_two_node(configured: bool, voters: int) -> bool:
    """Return whether one vote suffices: `two_node` applies only while there is no third voter."""
    return configured and voters <= 2


def votes_needed(expected: int, present: int, *, two_node: bool = False, at_least: int = 0) -> int:
    """Return the quorum: more than half of the expected votes and of the votes present.

    `at_least` is the previous quorum, in cases where it must not decrease.
    """
    return 1 if two_node else max(at_least, (expected + 2) // 2, (present + 2) // 2)


def is_tie(votes: int, expected: int, gone: int, needed: int) -> bool:
    """Return whether this partition has half the votes (rounded down) and the lost nodes lack quorum."""
    return votes == expected // 2 and gone < needed


def first_of_list(nodes: Sequence[int], known: Container[int]) -> int | None:
    """Return the first node of auto_tie_breaker_node's list that is or was a member (`known`), or None."""
    return next((nodeid for nodeid in nodes if nodeid in known), None)


def should_lower_expected_votes(
    nodes: int, quorum: int, *, someone_left: bool, has_tie_breaker: bool
) -> bool:
    """Return whether last_man_standing recalculates after its window.  It assumes one vote per node."""
    return (nodes >= quorum and someone_left) or (nodes <= quorum and has_tie_breaker)
