"""Checks that an acknowledged write stays until it is overwritten or deleted, or its section expires.

The check covers the writer's later reads, and the state of the writer's node when it leaves the ring. Other
checkers cover the other nodes and merges. The answer to FIRST_SECTION must also agree with the client's
writes and deletions.
"""

from __future__ import annotations

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import Call, programs
from aisexec_tools.sim.checkers.sync_periods import SyncPeriod, sync_periods
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.ckpt.snapshot import CheckpointSnapshot
from aisexec_tools.sim.services.ckpt.writes import Write, Writes

PROPERTY = "checkpoint durability"

Latest = dict[tuple[int, int, bytes], Write]
"""The last write for each combination of pid, handle number and section id."""


def check(history: History) -> None:
    """Check all writes that returned OK."""
    if history.corrupted or not programs(history, "ckpt"):
        return
    writes = Writes(history)
    for stay in sync_periods(history, "ckpt"):
        latest: Latest = {}
        for program, call in stay.answered:
            write = writes.by_call.get(id(call))
            if write is not None:
                latest[program.connected.pid, call.about[0], write.key] = write
            elif call.request == "ckpt.read":
                write = latest.get((program.connected.pid, call.about[0], call.about[2]))
                data = call.answer.result[0] if call.answer is not None and call.done else None
                if write is not None and (why := writes.lost(write, data, call.until)):
                    raise Violation(PROPERTY, f"{program} reads: {why}", (write.call.called, call.called))
        _check_end(stay, latest, writes)
        _check_first_sections(stay, writes)


def _check_first_sections(stay: SyncPeriod, writes: Writes) -> None:
    earlier: dict[tuple[int, int], list[Call]] = {}
    for program, call in stay.answered:
        calls = earlier.setdefault((program.connected.pid, call.about[0]), [])
        if call.request == "ckpt.first":
            for one in calls:
                if why := _contradiction(one, call, writes):
                    raise Violation(PROPERTY, f"{program} asks for the first section: {why}", (call.called,))
        elif call.done and call.called.at > stay.begin.at:
            calls.append(call)


def _contradiction(earlier: Call, first: Call, writes: Writes) -> str:
    """Explain why the answer to `first` contradicts a successful call, or return an empty string."""
    assert first.answer is not None
    if first.answer.error == CsError.NO_SECTIONS and (write := writes.by_call.get(id(earlier))):
        return writes.lost(write, None, first.until)
    is_deleted = earlier.request == "ckpt.delete" and first.answer.result == (earlier.about[2],)
    if is_deleted and not writes.may_exist_after(earlier, first.until):
        return f"it gets {earlier.about[2]!r}, which it has deleted at {earlier.until:.6f}"
    return ""


def _check_end(stay: SyncPeriod, latest: Latest, writes: Writes) -> None:
    end = stay.end
    if end is None:
        return
    for (pid, number, key), write in latest.items():
        if (pid, number) not in end.content.handles:
            continue  # the client has closed the checkpoint
        held: CheckpointSnapshot | None = end.content.checkpoints.get(end.content.handles[pid, number])
        if held is None:
            raise Violation(PROPERTY, f"{write.program} has the missing {write.name!r} open", (end,))
        section = held.sections.get(key)
        data = None if section is None else section.data
        if held.complete and (why := writes.lost(write, data, end.at)):
            raise Violation(PROPERTY, f"its node leaves its ring: {why}", (write.call.called, end))
