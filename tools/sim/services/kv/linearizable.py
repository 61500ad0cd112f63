"""Checker: the calls have one order, which explains every answer and agrees with real time."""

from __future__ import annotations

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.kv.calls import Call, Highest, Observed, has_written, operations, violation
from aisexec_tools.sim.services.kv.recorded import observed
from aisexec_tools.sim.services.kv.replay import Replay

PROPERTY = "store linearizable"


def check(history: History) -> None:
    judge(observed(history))


def judge(seen: Observed) -> None:
    """Raise Violation unless the calls are linearizable."""
    known = Highest((at, one.header.revision, call) for call in seen.served for at, one in call.answers)
    for call in seen.served:
        earlier = known.before(call.began)
        if earlier is not None and call.header.revision - has_written(call) < earlier[0]:
            text = f"{call} has revision {call.header.revision}, after {earlier[1]} has shown {earlier[0]}"
            raise violation(PROPERTY, text, earlier[1], call)
    _judge_deadlines(seen)
    replay = Replay(seen)
    if replay.mismatch is not None:
        raise violation(PROPERTY, replay.mismatch.text, *replay.mismatch.calls)
    if sum(len(one.events) for one in replay.log) < kv.HISTORY_EVENTS_MAX and _is_small(replay):
        _judge_refusals(seen)
    _judge_old_reads(seen)


def _judge_deadlines(seen: Observed) -> None:
    """A call that begins after a write's deadline, on any connection of its node, shows its outcome."""
    served = seen.served
    for write in served:
        if write.deadline < write.ended and has_written(write):
            for call in served:
                is_later = call.node == write.node and call.began > write.deadline
                if is_later and call.header.revision < write.header.revision:
                    text = f"{write} takes effect after {call} which began after the write's deadline"
                    raise violation(PROPERTY, text, write, call)


def _is_small(replay: Replay) -> bool:
    entries = (entry for one in replay.log for event in one.events for entry in event if entry is not None)
    return sum(len(entry.key) + len(entry.value) for entry in entries) < kv.HISTORY_BYTES_MAX


def _oldest_wanted(call: Call) -> int:
    """Return the oldest revision that a call asks for, or zero."""
    reads = (one for one in operations(call.request) if isinstance(one, kv.Range | kv.Watch))
    return min((one.revision for one in reads if one.revision > 0), default=0)


def _judge_refusals(seen: Observed) -> None:
    """While the history has room, only a compaction or a revision without events drops a part of it."""
    written = {call.header.revision for call in seen.served if has_written(call)}
    asked: dict[int, float] = {}
    for call in seen.calls:
        if isinstance(call.request, kv.Compact) and (call.is_done or call.is_unknown):
            asked[call.request.revision] = min(call.began, asked.get(call.request.revision, call.began))
    for call in seen.served:
        at, (_, _, last) = call.answers[-1]
        if isinstance(last, kv.Failure) and last.error is kv.Error.COMPACTED:
            has_cause = last.compacted not in written or asked.get(last.compacted, at + 1) <= at
            is_needed = isinstance(call.request, kv.Watch) or _oldest_wanted(call) < last.compacted
            if not has_cause or not is_needed:
                raise violation(PROPERTY, f"{call} is refused as compacted at {last.compacted}", call)


def _judge_old_reads(seen: Observed) -> None:
    compacted = Highest(
        (call.ended, call.request.revision, call)
        for call in seen.calls
        if isinstance(call.request, kv.Compact) and call.is_done
    )
    for call in seen.calls:
        is_read = isinstance(call.request, kv.Range) and call.is_done
        earlier = compacted.before(call.began) if is_read else None
        if earlier is not None and 0 < _oldest_wanted(call) < earlier[0]:
            raise violation(PROPERTY, f"{call} reads what {earlier[1]} has dropped", earlier[1], call)
