"""The number of a lock is higher than those of all that were granted before, whatever they lock.

A half of the nodes that takes over from the other half without having heard it has only its clock for that.
"""

from __future__ import annotations

from aisexec.sim.checkers.calls import programs
from aisexec.sim.checkers.index import index
from aisexec.sim.cluster.history import History, Violation
from aisexec.sim.services.lck.grants import Grant, grants

PROPERTY = "lock numbers"


def check(history: History) -> None:
    """Before: it was known to its program when the other one was asked for."""
    if history.corrupted or not history.one_holder:
        return
    granted = [grant for program in programs(history, "lck") for grant in grants(program)]
    by_number = {grant.number: grant for grant in granted}
    for grant in granted:
        if by_number[grant.number] is not grant:
            other = by_number[grant.number]
            text = f"{grant.program} and {other.program} both have lock {grant.number}"
            raise Violation(PROPERTY, text, (grant.asked, other.asked))
    highest: Grant | None = None
    known = sorted(granted, key=lambda grant: grant.since)
    place = 0
    for grant in sorted(granted, key=lambda grant: grant.asked.at):
        while place < len(known) and known[place].since < grant.asked.at:
            if highest is None or known[place].number > highest.number:
                highest = known[place]
            place += 1
        if highest is None or grant.number > highest.number:
            continue
        if not (history.clocks_set and _halves_in_turn(history, highest, grant)):
            raise Violation(
                PROPERTY,
                f"{grant.program} gets lock {grant.number} of {grant.resource!r}, asked for at"
                f" {grant.asked.at:.6f}, and {highest.program} had {highest.number} of {highest.resource!r}"
                f" at {highest.since:.6f}",
                (grant.asked, highest.asked),
            )


def _halves_in_turn(history: History, one: Grant, later: Grant) -> bool:
    """The node of the later one has not met any of the ring in which the first one was granted, since."""
    passages = index(history).passages
    first = {
        nodeid
        for passage in passages[one.program.life]
        if passage.at <= one.since <= passage.left_at
        for nodeid in passage.members
    }
    meanwhile = [
        passage
        for life, some in passages.items()
        for passage in some
        if life[0] == later.program.life[0] and one.since <= passage.at <= later.since
    ]
    last = [stay for stay in passages[later.program.life] if stay.at <= later.since <= stay.left_at]
    return all(first.isdisjoint(passage.members) for passage in (*meanwhile, *last))
