"""Checks that every member's history has what the machines have done, and that the histories are equal.

It judges the nodes that run at the end, unless a history has reached a limit.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Final

from aisexec.services.history.entries import Entry
from aisexec.services.history.limits import BACKLOG_DELAY, HISTORY_MAX, HISTORY_SERIES_MAX
from aisexec_tools.sim.checkers.calls import ring_of, snapshots_of
from aisexec_tools.sim.checkers.index import Ring, name
from aisexec_tools.sim.cluster.history import History, Notified, Record, Snapshot, Synchronised, Violation
from aisexec_tools.sim.services.amf.cluster import ON_ONE

PROPERTY = "complete history"

SHARING: Final = BACKLOG_DELAY + 1.0
"""The seconds after an event, or after a new ring, within which the members have a short history."""

SHARING_PER_ENTRY: Final = 0.005
"""The seconds that each entry adds to that time."""


def check(history: History) -> None:
    """Judge the histories at the end of the run. A history that has reached a limit may lack anything."""
    if history.corrupted or history.settled_at is None:
        return
    rings: dict[Ring, list[Snapshot]] = defaultdict(list)
    for record in snapshots_of(history, "amf", "rest"):
        rings[ring_of(history, record)].append(record)
    lives = history.incarnations()
    for ends in rings.values():
        if any(_is_full(end.content.history) for end in ends):
            continue
        size = max(len(end.content.history) for end in ends)
        due = min(end.at for end in ends) - SHARING - size * SHARING_PER_ENTRY
        for source in ends:
            life = lives[source.incarnation]
            synchronised = [record.at for record in life if isinstance(record, Synchronised)]
            if synchronised:
                _check_actions(source, source, _done(life, synchronised[0], due))
            if synchronised and synchronised[-1] < due:
                _check_members(history, source, ends, _done(life, synchronised[0], due), due)


def _is_full(entries: Sequence[Entry]) -> bool:
    series = Counter((entry.kind, entry.unit) for entry in entries)
    return len(entries) >= HISTORY_MAX or max(series.values(), default=0) >= HISTORY_SERIES_MAX


def _done(life: Sequence[Record], begin: float, end: float) -> Counter[tuple[str, str]]:
    """Count the starts of programs and the promotions that a node's machine has seen, by component."""
    done: Counter[tuple[str, str]] = Counter()
    for record in life:
        if isinstance(record, Notified) and not record.pid and begin < record.at < end:
            if record.event == "promoted":
                done[record.content[0], "promote"] += 1
            elif record.event == "runs" and _is_program(record.content[0]):
                done[record.content[0], "start"] += 1
    return done


def _is_program(component: str) -> bool:
    return component.startswith("safComp=program,") and component.rpartition("=")[2] in ON_ONE


def _check_actions(source: Snapshot, reader: Snapshot, done: Counter[tuple[str, str]]) -> None:
    nodeid = source.incarnation[0]
    own = (entry for entry in reader.content.history if entry.nodeid == nodeid)
    recorded = Counter((entry.step, entry.unit.rpartition("=")[2], entry.action) for entry in own)
    for (component, action), count in done.items():
        step, service = component.partition(",")[0].partition("=")[2], component.rpartition("=")[2]
        if (known := recorded[step, service, action]) < count:
            text = f"node {nodeid} has run {action} of {component!r} {count} times"
            raise Violation(PROPERTY, f"{text}, but {name(reader.incarnation)} knows of {known}", (reader,))


def _check_members(
    history: History, source: Snapshot, ends: Sequence[Snapshot], done: Counter[tuple[str, str]], due: float
) -> None:
    """Check that the other members know what a node has done, and what it knew when the ring formed."""
    formed = [
        snapshot
        for snapshot in snapshots_of(history, "amf", "in step")
        if snapshot.incarnation == source.incarnation
    ]
    known = set(formed[-1].content.history) if formed and formed[-1].at < due else set()
    for reader in ends:
        _check_actions(source, reader, done)
        if missing := known - set(reader.content.history):
            text = f"{name(reader.incarnation)} lacks {min(missing, key=lambda entry: entry.time)}"
            raise Violation(PROPERTY, f"{text}, which {name(source.incarnation)} has", (source, reader))
