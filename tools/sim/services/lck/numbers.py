"""Checks that each fencing token is higher than all earlier ones, across all resources.

Nodes that never learnt of a token, or have lost their disks since, can rely only on their clocks. Correct
clocks suffice for the two daemons of a pair once they have shared a ring.
"""

from __future__ import annotations

from math import inf

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import Tenure, index
from aisexec_tools.sim.cluster.history import History, Started, Violation
from aisexec_tools.sim.services.lck.grants import Grant, grants

PROPERTY = "lock numbers"


def check(history: History) -> None:
    """A token counts as earlier if its client had it before the other lock was requested."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    granted = [grant for program in programs(history, "lck") for grant in grants(program)]
    known = sorted(granted, key=lambda grant: grant.since)
    by_number: dict[int, Grant] = {}
    for grant in known:
        other = by_number.get(grant.number)
        if other is not None and not _may_go_back(history, other, grant):
            text = f"{grant.program} and {other.program} both have lock {grant.number}"
            raise Violation(PROPERTY, text, (grant.asked, other.asked))
        by_number[grant.number] = grant
    highest: Grant | None = None
    place = 0
    for grant in sorted(granted, key=lambda grant: grant.asked.at):
        while place < len(known) and known[place].since < grant.asked.at:
            if highest is None or known[place].number > highest.number:
                highest = known[place]
            place += 1
        if highest is None or grant.number > highest.number:
            continue
        if not _may_go_back(history, highest, grant):
            raise Violation(
                PROPERTY,
                f"{grant.program} gets lock {grant.number} of {grant.resource!r}, asked for at"
                f" {grant.asked.at:.6f}, and {highest.program} had {highest.number} of {highest.resource!r}"
                f" at {highest.since:.6f}",
                (grant.asked, highest.asked),
            )


def _may_go_back(history: History, one: Grant, later: Grant) -> bool:
    """Return True if neither a node's memory nor the clocks order the two tokens."""
    is_ahead = _follows_restart(history, one) and not _share_token_clock(history, one, later)
    return (history.clocks_set or is_ahead) and _unheard_of(history, one, later)


def _follows_restart(history: History, one: Grant) -> bool:
    """Return True if a node has restarted before the grant, which puts the tokens ahead of the clocks."""
    starts = (start for start in history.records if isinstance(start, Started) and start.at <= one.since)
    return any(start.ring_seq for start in starts)


def _share_token_clock(history: History, one: Grant, later: Grant) -> bool:
    """Return True if the daemons of the two grants form a pair, and have synchronised in the same ring."""
    tenures, daemons = index(history).tenures, (one.program.incarnation, later.program.incarnation)
    if len({nodeid for nodeid, _ in tenures}) != 2:
        return False
    first, second = (
        {stay.ring for stay in tenures[daemon] if (stay.synchronised_at or inf) <= later.since}
        for daemon in daemons
    )
    return bool(first & second)


def _unheard_of(history: History, one: Grant, later: Grant) -> bool:
    """Return True if knowledge of the token of `one` cannot have reached the ring that granted `later`."""
    sync_periods = [stay for some in index(history).tenures.values() for stay in some]
    lost = [start for start in history.records if isinstance(start, Started) and not start.ring_seq]
    knowing = _ring_of(history, one) - history.corosync  # corosync has no lock service to remember a token
    happened: list[Tenure | Started] = [*lost, *sync_periods]
    for each in sorted(happened, key=lambda each: each.at):
        if not one.since < each.at <= later.since:
            continue
        if isinstance(each, Started):
            knowing.discard(each.incarnation[0])
        elif each.synchronised_at is not None and knowing.intersection(each.members):
            knowing |= {each.incarnation[0]} - history.corosync
    return knowing.isdisjoint(_ring_of(history, later))


def _ring_of(history: History, grant: Grant) -> set[int]:
    sync_periods = index(history).tenures[grant.program.incarnation]
    return {
        nodeid for stay in sync_periods if stay.at <= grant.since <= stay.left_at for nodeid in stay.members
    }
