"""Checks that the notifications a tracking client receives add up to the memberships of its node's rings."""

from __future__ import annotations

from aisexec_ipc.layouts.clm import ClmChange
from aisexec_tools.sim.checkers.calls import ClientHistory, programs, snapshots_of
from aisexec_tools.sim.checkers.index import index
from aisexec_tools.sim.cluster.history import History, Notified, Snapshot, Violation

PROPERTY = "cluster tracking"


def check(history: History) -> None:
    """Check the notifications of each membership client."""
    if history.corrupted:
        return
    ends = {record.incarnation: record for record in snapshots_of(history, "clm", "end")}
    for program in programs(history, "clm"):
        rings = {
            tenure.ring.id.seq: frozenset(tenure.members)
            for tenure in index(history).tenures[program.incarnation]
            if tenure.ring is not None
        }
        known: frozenset[int] | None = None
        for record in program.events:
            known = _after(program, record, known, rings)
        _check_missing(history, program)
        end = ends.get(program.incarnation)
        if end is not None and known is not None and _tracks_until(program, end.at):
            there = frozenset(end.content.nodes)
            if known != there:
                raise Violation(
                    PROPERTY,
                    f"{program} has heard of members {sorted(known)} in the end, there are {sorted(there)}",
                    (program.events[-1], end),
                )


def _check_missing(history: History, program: ClientHistory) -> None:
    """Raise Violation if a tracking client was not notified of a view whose members changed."""
    since = until = float("inf")
    for call in program.calls.values():
        if call.request == "clm.track" and call.about != ("current",):
            since = min(since, call.until)
        elif call.request == "clm.stop":
            until = call.called.at
    if program.ended is not None:
        until = min(until, program.ended.at)
    heard = {record.content[0] for record in program.events}
    installed = {
        tenure.ring.id: tenure.at
        for tenure in index(history).tenures[program.incarnation]
        if tenure.ring is not None
    }
    before: Snapshot | None = None
    for record in snapshots_of(history, "clm", "in step"):  # an aborted view need not be reported
        if record.incarnation != program.incarnation:
            continue
        changed = before is not None and before.content.nodes.keys() != record.content.nodes.keys()
        # The change may have been reported in a synchronisation that was later aborted.
        numbers = range(before.content.number + 1, record.content.number + 1) if before is not None else ()
        in_time = since < installed.get(record.ring, 0.0) and record.at < until
        if changed and in_time and not any(number in numbers for number in heard):
            raise Violation(
                PROPERTY,
                f"{program} tracks changes since {since:.6f} and is not told of view {record.content.number}"
                f" with {sorted(record.content.nodes)} at {record.at:.6f}",
                (record,),
            )
        before = record


def _tracks_until(program: ClientHistory, end: float) -> bool:
    requests = {call.request for call in program.calls.values() if call.about != ("current",)}
    return (
        "clm.stop" not in requests
        and "clm.track" in requests
        and (program.ended is None or program.ended.at >= end)
    )


def _after(
    program: ClientHistory, record: Notified, known: frozenset[int] | None, rings: dict[int, frozenset[int]]
) -> frozenset[int] | None:
    """Check one notification and return the members that the client now knows; None if it knows only some."""
    number, count, *nodes = record.content
    there = frozenset(nodeid for nodeid, _, change in nodes if change != ClmChange.LEFT)
    left = frozenset(nodeid for nodeid, _, change in nodes if change == ClmChange.LEFT)
    found = there if known is None or len(there) == count else (known - left) | there
    expected = rings.get(number, frozenset())
    if count != len(expected) or not found <= expected or (known is not None and found != expected):
        raise Violation(
            PROPERTY,
            f"{program} hears at {record.at:.6f} that view {number} has {count} members, {sorted(there)} are"
            f" there and {sorted(left)} left; the ring of that number has {sorted(expected)}",
            (record,),
        )
    return found if found == expected else None
