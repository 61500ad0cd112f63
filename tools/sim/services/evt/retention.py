"""Checker: retained events are the same on all nodes, last as long as requested, and reach late subscribers.

A cleared event never comes back.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import ClientHistory, programs, snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.sync_periods import sync_periods
from aisexec_tools.sim.cluster.history import History, Incarnation, Snapshot, Violation
from aisexec_tools.sim.services.evt.delivery import taken

PROPERTY = "event retention"

CLOCK_TOLERANCE = 0.12
"""The share of a retention time that may be cut short, since each simulated clock drifts by up to 5 %."""


def check(history: History) -> None:
    """Compare the nodes' snapshots with what clients requested and received."""
    using = programs(history, "evt")
    if history.corrupted or not using:
        return
    _check_times(history, using)
    _check_cleared(history, using)
    if history.settled_at is None:
        return
    ends = snapshots_of(history, "evt", "end")
    for record in ends:
        if record.content.retained != ends[0].content.retained:
            raise _differ(ends[0], record)
    at = {record.incarnation: record for record in ends}
    for program in using:
        if program.incarnation in at:
            _check_subscriber(program, at[program.incarnation])


def _check_cleared(history: History, using: list[ClientHistory]) -> None:
    """Check that a cleared event is gone from the clearing node at once, and from all nodes at the end."""
    cleared = {
        call.about[2]: call
        for program in using
        for call in program.calls.values()
        if call.request == "evt.clear" and call.done
    }
    for record in snapshots_of(history, "evt", "leaving", "in step", "end"):
        for event in record.content.retained.keys() & cleared.keys():
            call = cleared[event]
            if record.at > call.until and (
                record.moment == "end" or record.incarnation == call.called.incarnation
            ):
                raise Violation(
                    PROPERTY,
                    f"{name(record.incarnation)} retains event {event:x} at {record.at:.6f}, which was"
                    " cleared at"
                    f" {call.until:.6f}",
                    (call.called, record),
                )


def _check_times(history: History, using: list[ClientHistory]) -> None:
    """Check that the publisher's node keeps an event for its retention time, within the same ring."""
    ended = {
        call.about[-1] if call.request == "evt.clear" else call.about[0]
        for program in using
        for call in program.calls.values()
        if call.request in ("evt.clear", "evt.unlink")
    }
    seen: dict[tuple[Incarnation, int], float] = {}
    """When a client on a node first got an event, which proves that the node had delivered it."""
    for program in using:
        for got in taken(program):
            key = program.incarnation, got.event
            seen[key] = min(got.answer.at, seen.get(key, float("inf")))
    for stay in sync_periods(history, "evt"):
        if stay.end is None:
            continue
        for program, call in stay.answered:
            if call.request != "evt.publish" or not call.done or not call.about[3]:
                continue
            assert call.answer is not None
            event = call.answer.result[0]
            lasts = call.about[3] / 1e9 * (1 - CLOCK_TOLERANCE)
            if not seen.get((stay.incarnation, event), float("inf")) < stay.end.at < call.called.at + lasts:
                continue
            if event not in stay.end.content.retained and not {event, call.about[1]} & ended:
                raise Violation(
                    PROPERTY,
                    f"{program} publishes event {event:x} at {call.called.at:.6f} to be retained for"
                    f" {call.about[3] / 1e9} s, and at {stay.end.at:.6f} it is gone",
                    (call.called, stay.end),
                )


def _check_subscriber(program: ClientHistory, end: Snapshot) -> None:
    """Check that a subscriber has received every event that its channel retains at the end."""
    if program.ended is not None and program.ended.at < end.at:
        return
    subscribed: set[int] = set()
    for call in program.calls.values():
        if call.request == "evt.subscribe" and call.done:
            subscribed.add(call.about[0])
        elif call.request in ("evt.unsubscribe", "evt.close"):
            subscribed.discard(call.about[0])
    got = {(entry.channel, entry.event) for entry in taken(program)}
    for number in subscribed:
        channel = end.content.handles.get((program.connected.pid, number))
        for event, where in end.content.retained.items():
            if where == channel and (number, event) not in got:
                raise Violation(
                    PROPERTY,
                    f"{program} has subscribed to {channel} and has not got event {event:x}, which is"
                    f" retained there at {end.at:.6f}",
                    (end,),
                )


def _differ(one: Snapshot, two: Snapshot) -> Violation:
    events = one.content.retained.keys() ^ two.content.retained.keys()
    who = one if min(events, default=0) in one.content.retained else two
    other = two if who is one else one
    what = f"retains event {min(events, default=0):x} at {who.at:.6f}"
    return Violation(
        PROPERTY, f"{name(who.incarnation)} {what}, {name(other.incarnation)} does not", (one, two)
    )
