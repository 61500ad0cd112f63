"""Checker: a client gets no event twice, and gets each publisher's events in the order of publication.

Retained events are exempt from the order, because a merge can deliver them late.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from aisexec_ipc.layouts.evt import EVENT_ID_LOST
from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs
from aisexec_tools.sim.cluster.history import Answered, History, Violation

PROPERTY = "event delivery"


class Taken(NamedTuple):
    """One delivery of an event to a client."""

    answer: Answered
    channel: int
    """The client's handle number for the channel."""
    event: int
    node: int
    message: int


def taken(program: ClientHistory) -> Iterator[Taken]:
    """Yield all events that a client received, without the lost-event notices."""
    return (entry for entry in _fetched(program) if entry.event != EVENT_ID_LOST)


def notices(program: ClientHistory) -> Iterator[Taken]:
    """Yield the lost-event notices that a client received."""
    return (entry for entry in _fetched(program) if entry.event == EVENT_ID_LOST)


def _fetched(program: ClientHistory) -> Iterator[Taken]:
    for call in program.calls.values():
        if call.request == "evt.take" and call.answer is not None:
            for channel, _, event, node, message in call.answer.result:
                yield Taken(call.answer, channel, event, node, message)


def check(history: History) -> None:
    """Check each client's events for fabrication, duplication and order."""
    using = programs(history, "evt")
    if history.corrupted or not using:
        return
    published = {
        call.about[2]: (program, call)
        for program in using
        for call in program.calls.values()
        if call.request == "evt.publish"
    }
    for program in using:
        names = {
            call.about[0]: call.about[1] for call in program.calls.values() if call.request == "evt.open"
        }
        seen: set[tuple[int, int]] = set()
        last: dict[tuple[int, int], Call] = {}
        for got in taken(program):
            sent = published.get(got.message)
            if sent is None:
                raise _wrong(program, got, "which was never published")
            publisher, call = sent
            if call.about[1] != names[got.channel] or publisher.incarnation[0] != got.node:
                raise _wrong(program, got, f"that {publisher} published on {call.about[1]!r}")
            if (got.channel, got.event) in seen:
                raise _wrong(program, got, "for the second time")
            seen.add((got.channel, got.event))
            if call.about[3]:
                continue
            before = last.get((got.channel, id(publisher)))
            if before is not None and before.called.call > call.called.call:
                raise _wrong(program, got, f"after #{before.about[2]}, which {publisher} published later")
            last[got.channel, id(publisher)] = call


def _wrong(program: ClientHistory, got: Taken, what: str) -> Violation:
    event = f"event {got.event:x} (#{got.message}) of node {got.node}"
    return Violation(PROPERTY, f"{program} gets {event} at {got.answer.at:.6f}, {what}", (got.answer,))
