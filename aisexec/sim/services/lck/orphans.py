"""Checks that an orphan lock stays held until it is purged."""

from __future__ import annotations

from aisexec.sim.checkers.calls import programs
from aisexec.sim.cluster.history import Delivered, Ended, History, Submitted, Transitional, Violation
from aisexec.sim.services.lck.grants import Grant, grants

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
    """Return True if all nodes delivered a later message from the holder's node, and no other has stopped."""
    incarnation, unaware = first.program.incarnation, {record.incarnation[0] for record in history.records}
    others, sent = unaware - {incarnation[0]}, set[int]()
    for record in history.records:
        if not first.since < record.at < later.since:
            continue
        if isinstance(record, Submitted) and record.incarnation == incarnation:
            sent.add(record.message)
        elif isinstance(record, Delivered) and record.message in sent:
            unaware.discard(record.incarnation[0])
        elif record.incarnation[0] in {Transitional: unaware, Ended: others}.get(type(record), ()):
            return False
    return bool(others) and not unaware
