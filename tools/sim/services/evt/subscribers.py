"""Checker: a subscriber gets every event of its channel that its node delivers.

This covers events delivered after the subscription was acknowledged, and earlier ones that are still retained
then. Channels that are ever unlinked are exempt. A node multicasts every event that it has accepted.
`overflow` says which events a subscriber may lose.

If only another partition has delivered an event, the subscriber gets a lost-event notice after the merge.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container

from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs, serial, snapshots_of
from aisexec_tools.sim.cluster.history import Answered, Delivered, History, Incarnation, Submitted, Violation
from aisexec_tools.sim.services.evt.delivery import notices, taken
from aisexec_tools.sim.services.evt.overflow import Overflow
from aisexec_tools.sim.services.evt.retention import CLOCK_TOLERANCE

PROPERTY = "event subscribers"


def check(history: History) -> None:
    """Check the clients whose subscription lasts until the end of the run."""
    using = programs(history, "evt")
    if history.corrupted or history.settled_at is None or not using:
        return
    unlinked = {call.about[0] for p in using for call in p.calls.values() if call.request == "evt.unlink"}
    cleared = {call.about[2] for p in using for call in p.calls.values() if call.request == "evt.clear"}
    messages = _published(history, using)
    delivered = _Deliveries(history, messages)
    ends = {record.incarnation: record for record in snapshots_of(history, "evt", "end")}
    for program in using:
        if (end := ends.get(program.incarnation)) is None:
            continue
        since = _subscribed(program, end.at)
        if since is None or since[1] in unlinked:
            continue
        number, name, answer = since
        got = {entry.message for entry in taken(program) if entry.channel == number}
        here = delivered.at[program.incarnation]
        events = [(record.at, messages[record.message].about[2]) for _, record in here]
        clients = sum(other.incarnation == program.incarnation for other in using)
        overflow = Overflow(history, program, events, clients)
        for place, record in here:
            call = messages[record.message]
            if call.about[1] != name or call.about[2] in got:
                continue
            assert call.answer is not None
            late = place < delivered.answers[id(answer)]
            lasts = delivered.first[record.message] + call.about[3] / 1e9 * (1 - CLOCK_TOLERANCE) > answer.at
            if late and not (lasts and call.answer.result[0] not in cleared):
                continue
            if objection := "it is retained" if late else overflow.objection(record.at):
                raise Violation(
                    PROPERTY,
                    f"{program} has subscribed to {name!r} at {answer.at:.6f} and never gets"
                    f" #{call.about[2]}, which its node delivers at {record.at:.6f}, retained for"
                    f" {call.about[3] / 1e9} s, although {objection}",
                    (answer, record),
                )
        told = [notice.answer.at for notice in notices(program) if notice.channel == number]
        informed_until = max([answer.at, *told])
        for member in (other.incarnation for other in ends.values() if other.ring == end.ring):
            for _, record in delivered.at[member]:
                call = messages[record.message]
                is_missed = call.about[1] == name and call.about[2] not in got
                if is_missed and delivered.first[record.message] > informed_until:
                    text = f"{program} misses #{call.about[2]} of another partition, and is not told"
                    raise Violation(PROPERTY, text, (answer, record))


class _Deliveries:
    """An index of where and when events were delivered."""

    def __init__(self, history: History, messages: Container[int]) -> None:
        self.at: dict[Incarnation, list[tuple[int, Delivered]]] = defaultdict(list)
        """Each incarnation's deliveries, with their indexes in the history."""
        self.first: dict[int, float] = {}
        """When each event was first delivered on any node, which starts its retention time."""
        self.answers: dict[int, int] = {}
        """The index of each response in the history, by the record's `id()`."""
        for place, record in enumerate(history.records):
            if isinstance(record, Answered):
                self.answers[id(record)] = place
            elif isinstance(record, Delivered) and record.message in messages:
                self.at[record.incarnation].append((place, record))
                self.first.setdefault(record.message, record.at)


def _published(history: History, using: list[ClientHistory]) -> dict[int, Call]:
    """Return the successful publish calls, by the number of their Totem message. Each must have one."""
    calls = {
        (program.incarnation, serial(history, call.about[2])): call
        for program in using
        for call in program.calls.values()
        if call.request == "evt.publish" and call.done
    }
    found: dict[int, Call] = {}
    first: set[tuple[Incarnation, int]] = set()
    for record in history.records:
        if isinstance(record, Submitted):
            key = record.incarnation, serial(history, record.message)
            if key in calls and key not in first:
                first.add(key)
                found[record.message] = calls[key]
    for key, call in calls.items():
        if key not in first:
            text = (
                f"node {key[0][0]} accepts #{call.about[2]} at {call.called.at:.6f} and never multicasts it"
            )
            raise Violation(PROPERTY, text, (call.called,))
    return found


def _subscribed(program: ClientHistory, end: float) -> tuple[int, str, Answered] | None:
    """Return the handle, channel name and response of a subscription that lasts until `end`, or None."""
    if (program.ended is not None and program.ended.at < end):
        return None
    found = None
    for call in program.calls.values():
        if call.request == "evt.subscribe" and call.done:
            assert call.answer is not None
            found = call.about[0], call.about[1], call.answer
        elif call.request in ("evt.unsubscribe", "evt.close"):
            found = None
    return found
