"""Extracts the time intervals of a run: faults, and the states and rings of each node."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from aisexec.totem.types import RingId
from aisexec_tools.sim.cluster.history import (
    Ended,
    History,
    Incarnation,
    Mark,
    Record,
    Regular,
    Started,
    Synchronised,
)
from aisexec_tools.sim.plans.plan import VERBS, Plan, Step, parameters

LASTING = frozenset(verb for verb in VERBS if parameters(verb)[-1:] == ("SECONDS",))
"""The verbs of temporary faults, whose last argument is a duration."""

SYNCHRONISING = "OPERATIONAL, synchronising"
SYNCHRONISED = "OPERATIONAL"
"""The state in which the services are synchronised and clients are served."""

_ENTERING = re.compile(r"entering (\w+) state(?: from \d+\((.*)\))?\.$")


class FaultSpan(NamedTuple):
    """The interval of a temporary fault, in virtual seconds."""

    begin: float
    end: float
    verb: str
    text: str
    """The step without its duration, such as "cut 1 2"."""
    nodes: tuple[int, ...]
    """The affected nodes; all nodes for a network-wide fault."""


class StateSpan(NamedTuple):
    """The interval between two state changes of a node, in virtual seconds."""

    begin: float
    end: float
    incarnation: Incarnation
    state: str
    """A state of the membership protocol, SYNCHRONISING or SYNCHRONISED."""
    ring: RingId | None
    """The node's ring in the two operational states, otherwise None."""
    members: tuple[int, ...]


def stream(history: History) -> Iterator[Record | Mark]:
    """Yield records and marks in the order in which they were made."""
    marks, place = history.marks, 0
    for number, record in enumerate(history.records):
        while place < len(marks) and marks[place][0] <= number:
            yield marks[place][1]
            place += 1
        yield record
    for _, mark in marks[place:]:
        yield mark


def entered(mark: Mark) -> tuple[str, str] | None:
    """Return the state and the reason from a Totem "entering ... state" log line, or None."""
    found = _ENTERING.search(mark.text) if mark.kind == "log" and "entering " in mark.text else None
    return (found[1], found[2] or "") if found else None


def fault_spans(plan: Plan) -> list[FaultSpan]:
    """Return the intervals of a plan's temporary faults, sorted by start."""
    return [_fault_span(plan, step) for step in plan.steps if step.verb in LASTING and step.at < plan.heal]


def _fault_span(plan: Plan, step: Step) -> FaultSpan:
    *arguments, seconds = step.arguments
    named = zip(parameters(step.verb), arguments, strict=False)
    nodes = tuple(int(word) for name, word in named if name in ("NODE", "FROM", "TO"))
    end = min(step.at + float(seconds), plan.heal)
    return FaultSpan(step.at, end, step.verb, " ".join((step.verb, *arguments)), nodes or plan.nodes)


class _Lane:
    """Collects the state intervals of one node."""

    def __init__(self) -> None:
        self.spans: list[StateSpan] = []
        self._begin = 0.0
        self._life: Incarnation | None = None
        self._state = ""
        self._ring: RingId | None = None
        self._members: tuple[int, ...] = ()
        self._synchronised_ring: RingId | None = None

    def close(self, at: float) -> None:
        """End the current interval. Empty intervals are dropped."""
        if self._life is not None and at > self._begin:
            ring = self._ring if self._state in (SYNCHRONISING, SYNCHRONISED) else None
            members = self._members if ring else ()
            self.spans.append(StateSpan(self._begin, at, self._life, self._state, ring, members))
        self._begin = at

    def read(self, item: Record | Mark) -> None:
        """Update the state from a record or mark. Log lines follow the records of the same instant."""
        match item:
            case Started(at, incarnation, _):
                self.close(at)
                self._life, self._state, self._ring = incarnation, "GATHER", None
            case Ended(at):
                self.close(at)
                self._life = None
            case Regular(at, _, ring, members):
                self.close(at)
                self._state, self._ring, self._members = SYNCHRONISING, ring, members
            case Synchronised(at, _, ring):
                self.close(at)
                self._state, self._synchronised_ring = SYNCHRONISED, ring
            case Mark(at):
                state = entered(item)
                if state is not None:
                    self.close(at)
                    self._state = state[0]
                    if self._state == "OPERATIONAL":
                        self._state = SYNCHRONISED if self._synchronised_ring == self._ring else SYNCHRONISING


def state_spans(history: History) -> dict[int, list[StateSpan]]:
    """Return each node's state intervals in order. There are none while a node is down."""
    lanes: dict[int, _Lane] = defaultdict(_Lane)
    for item in stream(history):
        if item.incarnation is not None:
            lanes[item.incarnation[0]].read(item)
    for lane in lanes.values():
        lane.close(history.ended_at)
    return {node: lanes[node].spans for node in sorted(lanes)}


def paused(plan: Plan, history: History) -> dict[int, list[tuple[float, float]]]:
    """Return the disjoint intervals in which each running node was paused."""
    incarnations: dict[int, list[list[float]]] = defaultdict(list)
    for record in history.records:
        if isinstance(record, Started):
            incarnations[record.incarnation[0]].append([record.at, history.ended_at])
        elif isinstance(record, Ended):
            incarnations[record.incarnation[0]][-1][1] = record.at
    result: dict[int, list[tuple[float, float]]] = defaultdict(list)
    for span in fault_spans(plan):
        if span.verb != "pause":
            continue
        known = result[span.nodes[0]]
        for begin, end in incarnations[span.nodes[0]]:
            if not begin <= span.begin < end:
                continue
            first, last = span.begin, min(span.end, end)
            if known and span.begin <= known[-1][1]:
                before = known.pop()
                first, last = before[0], max(before[1], last)
            known.append((first, last))
    return dict(result)
