"""Checks that an orphan lock stays held until it is purged.

It may be lost only if a ring has quorum without any node that has it.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import index
from aisexec_tools.sim.checkers.standing import may_have_quorum
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.lck.grants import Grant, grants

PROPERTY = "lock orphans"


def check(history: History) -> None:
    """Raise Violation if a conflicting lock is granted while an orphan lock should still exist."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    using = programs(history, "lck")
    found = [grant for program in using for grant in grants(program)]
    calls = [call for program in using for call in program.calls.values()]
    for first in (grant for grant in found if grant.sync_periods and _is_left(grant)):
        purges = (one for one in calls if one.request == "lck.purge" and one.about[1] == first.resource)
        purged = min((one.called.at for one in purges), default=float("inf"))
        for later in found:
            excluded = later.resource == first.resource and (first.exclusive or later.exclusive)
            if excluded and first.since < later.since < purged and _is_known(history, first, later):
                text = f"{later.program} gets {later.resource!r} despite the orphan of {first.program}"
                raise Violation(PROPERTY, text, (first.asked, later.asked))


def _is_left(grant: Grant) -> bool:
    """Return True if the client never released the lock."""
    lock, calls = grant.asked.about[2], grant.program.calls.values()
    return not any(one.request in ("lck.unlock", "lck.take_back") and one.about[2] == lock for one in calls)


def _is_known(history: History, first: Grant, later: Grant) -> bool:
    """Return True if the orphan has been handed down to the node of `later` through all rings with quorum.

    Orphans are kept in memory only, so one is forgotten when a ring has quorum without any node that has it.
    """
    indexed = index(history)
    own = next(one for one in reversed(indexed.tenures[first.program.incarnation]) if one.at <= first.since)
    if own.ring is None:
        return False
    # A later message of the holder's node shows that its request was delivered before.
    sent = {(own.incarnation[0], one.message) for one in own.submitted if one.at > first.since}
    members = indexed.rings[own.ring]
    if len(members) < len(own.members) or any(sent.isdisjoint(one.regular) for one in members):
        return False
    knowing = {one.incarnation for one in members if one.incarnation[0] not in history.corosync}
    for ring in sorted(indexed.rings.values(), key=lambda ring: ring[0].at):
        if ring is members or ring[0].at > later.since:
            continue
        if knowing.intersection(one.incarnation for one in ring if one.synchronised_at is not None):
            if ring[0].at > own.at:
                synchronised = (one.incarnation for one in ring if one.synchronised_at is not None)
                knowing.update(one for one in synchronised if one[0] not in history.corosync)
        elif (ring[0].at > own.at or not history.one_quorum) and any(
            may_have_quorum(history, one) and one.left_at > first.since for one in ring
        ):
            return False
    return later.program.incarnation in knowing
