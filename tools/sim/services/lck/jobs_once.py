"""Checks that a cron job scheduled on all nodes runs on exactly one, even if their clocks differ.

The job must run if its ring can grant the lock.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import ClientHistory, programs
from aisexec_tools.sim.checkers.index import index, name
from aisexec_tools.sim.checkers.standing import boot_time, is_majority, may_take_over, takeover_wait
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.services.lck.grants import grants

PROPERTY = "jobs once"


def check(history: History) -> None:
    """Compare runs within one ring only: the record of a run is in memory and can be lost with its nodes."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    done: dict[tuple[int, object], Notified] = {}
    for program in programs(history, "lck"):
        for record in (one for one in program.events if one.event == "job"):
            tenures = index(history).tenures[record.incarnation]
            ring = next(one.ring for one in reversed(tenures) if one.at <= record.at)
            other = done.setdefault((record.content[0], ring), record)
            if other is not record:
                text = f"{name(record.incarnation)} and {name(other.incarnation)} do the same job in one ring"
                raise Violation(PROPERTY, text, (other, record))
    ran = {minute for minute, _ in done}
    for program in programs(history, "lck"):
        for record in (one for one in program.events if one.event == "job skipped"):
            if record.content[0] not in ran and _had_to_run(history, program, record):
                text = f"{program} skips the job of minute {record.content[0]}, which runs on no node"
                raise Violation(PROPERTY, text, (record,))


def _had_to_run(history: History, program: ClientHistory, skipped: Notified) -> bool:
    """Return True if the job's ring had long been entitled to grant locks, and no client was in the way."""
    began, tenures = skipped.content[1], index(history).tenures[skipped.incarnation]
    tenure = next(one for one in reversed(tenures) if one.at <= skipped.at)
    if tenure.verdict is None or not tenure.verdict.quorate or not may_take_over(history, tenure.members):
        return False
    if history.votes is not None and history.votes.device and not is_majority(history, tenure.members):
        return False  # the device may have withdrawn its vote
    wait = takeover_wait(history) + boot_time(history) * history.requires_fence
    if began < tenure.verdict.at + wait or tenure.left_at < skipped.at + history.takeover_time:
        return False
    resources = {call.about[1] for call in program.calls.values()}
    for other in (one for one in programs(history, "lck") if one is not program):
        asked = (call for call in other.calls.values() if call.request in ("lck.lock", "lck.ask"))
        if any(
            call.about[1] in resources
            and call.called.at < skipped.at
            and (call.request == "lck.ask" or began - wait < call.until)
            for call in asked
        ):
            return False
        if any(
            grant.resource in resources
            and grant.since < skipped.at
            and (grant.sync_periods or began - wait < grant.until)
            for grant in grants(other)
        ):
            return False
    return True
