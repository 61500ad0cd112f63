"""Checks that a node does not take a checkpoint that it merely lacks for a lost or an empty one.

* No handle is dead while its ring has the checkpoint.
* A call on a dead handle does not succeed, and does not report a missing section.
* While an absent node has a checkpoint that this node was fetching, no client here replaces or loses it
  before the wait has ended.
"""

from __future__ import annotations

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import Call, programs, snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.standing import must_have_quorum, waits_for_all
from aisexec_tools.sim.checkers.sync_periods import SyncPeriod, sync_periods
from aisexec_tools.sim.cluster.history import History, Incarnation, Snapshot, Violation
from aisexec_tools.sim.services.ckpt.failover import needs_quorum
from aisexec_tools.sim.services.ckpt.retention import CLOCK_TOLERANCE
from aisexec_tools.sim.services.simulated import Handle

PROPERTY = "checkpoint handles"

PROMISED_WAIT = 30.0
"""The seconds for which the manual lets a partition with quorum wait for a checkpoint."""

WITHOUT_CONTENT = frozenset(
    f"ckpt.{verb}" for verb in ("close", "follow", "identify", "read pinned", "unlink", "unpin")
)
"""The calls that need no copy of a handle's checkpoint."""

Ident = tuple[int, int]


def waits_in_the_end(history: History) -> bool:
    """Return True if a node's calls wait for quorum at the end, and that node may indeed lack it."""
    for record in snapshots_of(history, "ckpt", "end"):
        end = record.content
        is_refusing = end.awaits_quorum and needs_quorum(history)
        if (is_refusing or (end.is_awaiting and end.keeps_idle)) and not must_have_quorum(history):
            return True
        if is_refusing and waits_for_all(history, record.incarnation):
            return True
    return False


def check(history: History) -> None:
    """Check each snapshot after a synchronisation, and the calls that follow it."""
    if history.corrupted or not programs(history, "ckpt"):
        return
    snapshots = snapshots_of(history, "ckpt", "leaving", "in step", "end")
    _check_dead_handles(snapshots)
    previous: dict[Incarnation, SyncPeriod] = {}
    for stay in sync_periods(history, "ckpt"):
        _check_answers(stay)
        before = previous.get(stay.incarnation)
        if before is not None and before.end is not None:
            _check_wait(before.end, stay, snapshots)
        previous[stay.incarnation] = stay


def _check_dead_handles(snapshots: list[Snapshot]) -> None:
    last: dict[tuple[Incarnation, Handle], Ident] = {}
    for record in snapshots:
        for handle, ident in record.content.handles.items():
            if ident is not None:
                last[record.incarnation, handle] = ident
                continue
            held = record.content.checkpoints.get(last.get((record.incarnation, handle)))
            if held is not None and record.moment != "leaving":
                raise Violation(
                    PROPERTY,
                    f"handle {handle[1]} of program {handle[0]} is dead at {record.at:.6f}, although"
                    f" {name(record.incarnation)} has its checkpoint {held.name!r}",
                    (record,),
                )


def _check_answers(stay: SyncPeriod) -> None:
    dead = {handle for handle, ident in stay.begin.content.handles.items() if ident is None}
    for program, call in stay.answered:
        if call.request in WITHOUT_CONTENT or (program.connected.pid, call.about[0]) not in dead:
            continue
        # The answer to an earlier change can be held back until after the merge.
        if _has_error(call, CsError.NOT_EXIST) or (call.done and call.called.at > stay.begin.at):
            answer = "OK" if call.done else "NOT_EXIST"
            text = f"{program} gets {answer} for {call.request}, although its node lacks {call.about[1]!r}"
            raise Violation(PROPERTY, text, (stay.begin, call.called))


def _check_wait(left: Snapshot, stay: SyncPeriod, snapshots: list[Snapshot]) -> None:
    """Check the calls on the plain checkpoints that the node was fetching when it left its previous ring."""
    now = stay.begin.content
    deadline = stay.begin.at + PROMISED_WAIT * (1 - CLOCK_TOLERANCE)
    names = {one.name for one in now.checkpoints.values()}
    for ident, held in left.content.checkpoints.items():
        if held.complete or held.durable or held.unlinked or held.name in names or ident in now.deleted:
            continue
        until = min(deadline, _kept_until(ident, left, snapshots))
        waiting = {handle for handle, its in left.content.handles.items() if its == ident}
        for program, call in stay.answered:
            if call.until >= until or call.request in WITHOUT_CONTENT or call.about[1] != held.name:
                continue
            handle = program.connected.pid, call.about[0]
            is_lost = handle in waiting and _has_error(call, CsError.BAD_HANDLE)
            if is_lost or (call.request == "ckpt.open" and call.done and _creates(stay, call)):
                what = "loses" if is_lost else "replaces"
                text = f"{program} {what} {held.name!r} at {call.until:.6f}, while an absent node has it"
                raise Violation(PROPERTY, text, (left, call.called))


def _creates(stay: SyncPeriod, call: Call) -> bool:
    """Return True unless the open may have found a checkpoint that another node has created."""
    later = {} if stay.end is None else stay.end.content.checkpoints
    return any(one.name == call.about[1] and ident[0] == stay.incarnation[0] for ident, one in later.items())


def _kept_until(ident: Ident, left: Snapshot, snapshots: list[Snapshot]) -> float:
    """Return until when a member of the ring that was left is seen to have kept a complete copy."""
    until = 0.0
    keepers: set[Incarnation] = set()
    for record in snapshots:
        held = record.content.checkpoints.get(ident)
        if held is None or not held.complete:
            keepers.discard(record.incarnation)
        elif record.ring == left.ring:
            keepers.add(record.incarnation)
        if record.incarnation in keepers:
            until = record.at
    return until


def _has_error(call: Call, error: CsError) -> bool:
    return call.answer is not None and call.answer.error == error
