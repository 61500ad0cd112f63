"""Checks that a follower of a durable checkpoint has every change that was stored before it became active.

A role is assigned by a message in the total order. A change of the follower's own stands for that message:
after it, the follower asks once and reads what is named.
"""

from __future__ import annotations

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.ckpt.power import has_lost_all_disks, is_removed, may_remove
from aisexec_tools.sim.services.ckpt.writes import Write, Writes

PROPERTY = "checkpoint following"


def check(history: History) -> None:
    """Check the copy that each follower has after each report."""
    using = programs(history, "ckpt")
    if history.corrupted or not history.keys.get("ckpt.durable") or not using or has_lost_all_disks(history):
        return
    if history.votes is not None and not history.votes.provider:
        return  # no checkpoint is durable, and each partition has its own
    writes = Writes(history)
    answered = sorted(writes.by_call.values(), key=lambda write: write.call.until)
    removals = [call for program in using for call in program.calls.values() if may_remove(call)]
    for program in using:
        calls, activated = list(program.calls.values()), None
        for place, call in enumerate(calls):
            if _is_ordered(call):
                activated = call
            elif call.request == "ckpt.changes" and call.done and activated is not None:
                stored = {
                    write.key: write
                    for write in answered
                    if write.name == call.about[1] and write.call.until < activated.called.at
                }
                for write in stored.values():
                    if not is_removed(write, removals, history.ended_at):
                        _check_copy(program, calls, place, write, writes)


def _is_ordered(call: Call) -> bool:
    """Return True if the answer to a call shows that it has been delivered."""
    is_change = call.request in ("ckpt.create", "ckpt.overwrite", "ckpt.write")
    return is_change and call.answer is not None and call.answer.error in (CsError.OK, CsError.EXIST)


def _check_copy(program: ClientHistory, calls: list[Call], place: int, write: Write, writes: Writes) -> None:
    """Check the copy of one section that the reports up to `calls[place]` have led to."""
    asked = calls[place]
    naming = [index for index in range(place + 1) if _names(calls[index], asked, write.key)]
    if not naming:
        raise Violation(PROPERTY, f"{program} gets no reset at its first call", (asked.called,))
    about = (*asked.about, write.key)
    reads = (call for call in calls[naming[-1] :] if call.request == "ckpt.copy" and call.about == about)
    read = next(reads, None)
    if read is None or read.answer is None or read.answer.error not in (CsError.OK, CsError.NOT_EXIST):
        return
    data = read.answer.result[0] if read.done else None
    if why := writes.lost(write, data, max(read.until, asked.until)):
        raise Violation(PROPERTY, f"in the copy of {program}, {why}", (write.call.called, asked.called))


def _names(call: Call, asked: Call, key: bytes) -> bool:
    """Return True if a call is a report for the same handle that tells the follower to read the section."""
    if call.request != "ckpt.changes" or call.about != asked.about or call.answer is None or not call.done:
        return False
    (keys,) = call.answer.result
    return keys is None or key in keys
