"""Checks mutual exclusion: no client uses a lock while another client holds a conflicting one.

A client may go on using a lost lock for the short time that it needs to stop. The one exception is a node
that was paused until another had the lock, which no lease can prevent.
"""

from __future__ import annotations

from collections import defaultdict

from aisexec.services.lease_length import STOPPING
from aisexec.sim.checkers.calls import programs
from aisexec.sim.cluster.history import Called, Ended, History, Notified, Violation
from aisexec.sim.services.lck.grants import Grant, grants

PROPERTY = "lock exclusion"


def check(history: History) -> None:
    """Check every pair of grants on the same resource."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    by_name = defaultdict(list)
    for program in programs(history, "lck"):
        for grant in grants(program):
            by_name[grant.resource].append(grant)
    for listed in by_name.values():
        for index, one in enumerate(listed):
            for other in listed[index + 1 :]:
                _check_pair(history, one, other)


def _check_pair(history: History, one: Grant, other: Grant) -> None:
    """Raise Violation if the earlier of two conflicting grants is used while the later one is held."""
    if not (one.exclusive or other.exclusive):
        return
    first, second = sorted((one, other), key=lambda grant: grant.since)
    uses: list[Called | Notified] = [use.called for use in first.uses if use.called.at < first.until]
    uses += _work_of_command(history, first, second)
    for use in uses:
        at = use.at
        if second.since < at < second.until and not _was_paused(history, first, second, at):
            raise Violation(
                PROPERTY,
                f"{first.program} uses its lock on {first.resource!r} at {at:.6f}, and"
                f" {second.program} has had one since {second.since:.6f}",
                (use, second.asked),
            )


def _work_of_command(history: History, first: Grant, second: Grant) -> list[Notified]:
    """Return the work that a command did under `first`.

    Return nothing if its machine was paused, or if all nodes may have forgotten the lock.
    """
    lock, node = first.asked.about[2], first.program.incarnation[0]
    work = [one for one in first.program.events if (one.event, one.content) == ("works", (lock,))]
    if not work or any(who == node and first.since < end for _, end, who in history.pauses):
        return []
    ends = (one.at for one in history.records if isinstance(one, Ended) and one.incarnation[0] != node)
    is_known = second.program.incarnation[0] != node and not any(
        first.since < at < second.since for at in ends
    )
    return work if is_known else []


def _was_paused(history: History, first: Grant, second: Grant, until: float) -> bool:
    """Return True if the first holder's node was paused during the second grant and has only just resumed."""
    node = first.program.incarnation[0]
    return any(
        name == node and begin < second.since + STOPPING and second.since < end <= until <= end + STOPPING
        for begin, end, name in history.pauses
    )
