"""Checks that an EVS client receives its node's deliveries for its groups, and the configurations, in order.

Its first event must be the configuration at the time it connected. Totem's own checkers verify the deliveries
themselves.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from aisexec_tools.sim.checkers.calls import ClientHistory, programs, serial
from aisexec_tools.sim.cluster.history import (
    Called,
    Connected,
    Delivered,
    History,
    Incarnation,
    Notified,
    ProgramEnded,
    Record,
    Regular,
    Snapshot,
    Transitional,
    Violation,
)
from aisexec_tools.sim.services.evs.groups import groups_of

PROPERTY = "evs events"

Expected = tuple[str, tuple[Any, ...]]

END: Expected = "end", ()
"""Marks the end of the run for a client that is still connected: all earlier events must have arrived."""


def check(history: History) -> None:
    """Compare each EVS client's events with its node's deliveries."""
    if history.corrupted:
        return
    using = programs(history, "evs")
    if not using:
        return
    groups = {id(called): names for program in using for called, names in groups_of(program)}
    targets = {
        serial(history, called.about[1]): groups[id(called)]
        for program in using
        for called, _ in groups_of(program)
        if called.request in ("evs.send", "evs.tell")
    }
    incarnations = {program.incarnation for program in using}
    streams: dict[Incarnation, list[Record]] = {incarnation: [] for incarnation in incarnations}
    for record in history.records:
        if record.incarnation in incarnations:
            streams[record.incarnation].append(record)
    for program in using:
        expected = list(_expected(history, program, streams[program.incarnation], groups, targets))
        _compare(history, program, expected)


def _expected(
    history: History,
    program: ClientHistory,
    stream: Iterable[Record],
    groups: dict[int, frozenset[str]],
    targets: dict[int, frozenset[str]],
) -> Iterator[Expected]:
    mine: frozenset[str] = frozenset()
    here = False
    last: Expected | None = None
    for record in stream:
        match record:
            case Connected() if record is program.connected:
                here = True
                if last is not None:
                    yield last
            case Transitional(_, _, ring, members):
                last = "configuration", (True, ring, members)
            case Regular(_, _, ring, members):
                last = "configuration", (False, ring, members)
            case Called() if record.pid == program.connected.pid:
                if record.request in ("evs.join", "evs.leave"):
                    mine = groups[id(record)]
                continue
            case Delivered(_, _, sender, message) if here and mine:
                number = serial(history, message)
                if mine & targets.get(number, frozenset()):
                    yield "message", (sender, number)
                continue
            case ProgramEnded() if record is program.ended:
                return
            case Snapshot(_, _, "evs", "end") if here:
                yield END
                continue
            case _:
                continue
        if here and not isinstance(record, Connected):
            assert last is not None
            yield last


def _compare(history: History, program: ClientHistory, expected: list[Expected]) -> None:
    due = expected.index(END) if END in expected else 0
    expected = [entry for entry in expected if entry is not END]
    for place, record in enumerate(program.events):
        said = _content(history, record)
        wanted = expected[place] if place < len(expected) else None
        if said != wanted:
            raise Violation(
                PROPERTY,
                f"{program} hears {said[0]} {said[1]} at {record.at:.6f} as number {place + 1}, its node"
                f" delivered {wanted or 'nothing more'} to its groups",
                (record,),
            )
    if len(program.events) < due:
        raise Violation(
            PROPERTY, f"{program} never hears {expected[len(program.events)]}, which its node delivered"
        )


def _content(history: History, record: Notified) -> Expected:
    if record.event == "message":
        sender, message = record.content
        return "message", (sender, serial(history, message))
    transitional, ring, members = record.content[:3]
    return "configuration", (transitional, ring, members)
