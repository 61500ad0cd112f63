"""Checks mutual exclusion: no client uses a lock while another client holds a conflicting one."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.one_holder import Holding, judge
from aisexec_tools.sim.cluster.history import History, Record
from aisexec_tools.sim.services.lck.grants import Grant, grants

PROPERTY = "lock exclusion"


def check(history: History) -> None:
    found = (grant for program in programs(history, "lck") for grant in grants(program))
    judge(history, PROPERTY, map(_holding, found))


def _holding(grant: Grant) -> Holding:
    """Return a grant with its uses, and the work of its command, which may outlast the connection."""
    acts: list[Record] = [use.called for use in grant.uses if use.called.at < grant.until]
    lock = grant.asked.about[2]
    acts += [one for one in grant.program.events if (one.event, one.content) == ("works", (lock,))]
    what = f"the lock {grant.resource!r}"
    return Holding(what, str(grant.program), grant.asked, grant.since, grant.until, acts, grant.exclusive)
