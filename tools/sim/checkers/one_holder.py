"""Judges "one holder" for locks and services: nobody acts on something while another holds it.

The only excuse is a machine that was paused and that no fence has to power off. No lease can stop such a
machine in time. Violations are reported as "lock exclusion" or "one active".

The check also covers `two_node_takeover` with required fencing, and a service that is renamed by restarting
nodes.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import permutations
from typing import NamedTuple

from aisexec.config.types.lease_length import STOPPING
from aisexec_tools.sim.cluster.history import History, Record, Violation


class Holding(NamedTuple):
    """A period in which a client held a lock, or a node ran a component."""

    what: str
    who: str
    began: Record
    since: float
    until: float
    acts: Sequence[Record]
    """The records that show the holder acting on what it holds."""
    exclusive: bool = True
    is_guarded: bool = False
    """True if the guard enforces the lease. A `pause` step does not suspend the guard, and is no excuse."""


def judge(history: History, name: str, holdings: Iterable[Holding]) -> None:
    """Raise a Violation of the property `name` if a holder acts while a conflicting holding lasts."""
    if history.corrupted or not history.promises_one_holder:
        return
    by_thing = defaultdict(list)
    for holding in holdings:
        by_thing[holding.what].append(holding)
    for listed in by_thing.values():
        for one, other in permutations(listed, 2):
            if not (one.exclusive or other.exclusive) or (one.since > other.since and not one.is_guarded):
                continue  # a client that has lost its lock may not know yet, which is harmless until it acts
            if one.is_guarded and one.who == other.who and one.since == one.until == other.since:
                continue  # one holder has paused and continued within the same instant
            for act in one.acts:
                if other.since <= act.at < other.until and not _is_excused(history, one, other, act.at):
                    text = (
                        f"{one.who} acts on {one.what} at {act.at:.6f}, and {other.who} has held it since"
                        f" {other.since:.6f}"
                    )
                    raise Violation(name, text, (act, other.began))


def _is_excused(history: History, one: Holding, other: Holding, at: float) -> bool:
    """Return True if an unfenced machine was paused when it should have stopped, and had no time to since."""
    if one.is_guarded or history.requires_fence:
        return False
    deadline = other.since + STOPPING
    for begin, end, nodeid in sorted(history.pauses):
        if nodeid == one.began.incarnation[0] and begin < deadline and other.since < end + STOPPING:
            if begin <= at <= end + STOPPING:
                return True
            deadline = max(deadline, end + STOPPING)
    return False
