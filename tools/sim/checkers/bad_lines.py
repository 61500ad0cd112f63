"""Checks that a ring delivers while a line loses datagrams, and shows the stall while one filters frames."""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import Delivered, History, Submitted, Violation
from aisexec_tools.sim.cluster.stall_sample import STALLS, LineSample

PROPERTY = "bad lines"

DELIVERY_TIME: Final = 5.0
"""The seconds within which a message must reach all nodes over a lossy line."""

STALL_MIN: Final = 3.0
SHOWN_WITHIN: Final = 10.0
"""The status may call a wait a stall after STALL_MIN seconds, and must do so after SHOWN_WITHIN."""


def check(history: History) -> None:
    """Compare each sample with the age of the oldest message that some node had yet to deliver."""
    records = snapshots_of(history, STALLS, "sample")
    waits = _waits(history) if records else []
    for record in records:
        age = max((record.at - sent for sent, done in waits if sent <= record.at < done), default=0.0)
        if problem := _problem(record.content[0], age):
            text = f"{name(record.incarnation)} {problem}; the oldest message has waited {age:.1f} s"
            raise Violation(PROPERTY, text, (record,))


def _waits(history: History) -> list[tuple[float, float]]:
    """Return when each message was submitted, and when the last node delivered it."""
    last = {record.message: record.at for record in history.records if isinstance(record, Delivered)}
    # Equal messages share a number, so only the last of them can be timed.
    sent = {record.message: record.at for record in history.records if isinstance(record, Submitted)}
    return [(at, last.get(message, inf)) for message, at in sent.items()]


def _problem(sample: LineSample, age: float) -> str:
    if set(sample.blamed) - {sample.nodeid}:
        return f"advises to power off {sample.blamed}, but the line of node {sample.nodeid} is bad"
    if sample.shows_stall and age < STALL_MIN:
        return "shows a stall without a cause"
    if not sample.is_filtered and age > DELIVERY_TIME:
        return "is held up by a line that only loses some datagrams"
    if not sample.shows_stall and age > SHOWN_WITHIN:
        return "shows no stall"
    return ""
