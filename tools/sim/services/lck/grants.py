"""Extracts from a history the locks that clients were granted, for use by the lock checkers."""

from __future__ import annotations

from typing import NamedTuple

from aisexec_ipc.layouts.lck import LckStatus
from aisexec_tools.sim.checkers.calls import Call, ClientHistory
from aisexec_tools.sim.cluster.history import Called


class Outcome(NamedTuple):
    """The result of a lock request, as its client saw it."""

    at: float
    status: int
    number: int


class Grant(NamedTuple):
    """A lock that a simulated client was granted."""

    program: ClientHistory
    asked: Called
    resource: str
    exclusive: bool
    since: float
    """Time at which the client learnt of the grant."""
    number: int
    until: float
    """Time at which the client released the lock or exited."""
    uses: list[Call]
    sync_periods: bool
    """True for a lock with the ORPHAN flag, which outlives its client."""


def grants(program: ClientHistory) -> list[Grant]:
    """Return all locks that one client was granted."""
    found = []
    for call in program.calls.values():
        if call.request not in ("lck.lock", "lck.ask") or not call.done:
            continue
        outcome = _outcome(program, call)
        if outcome is None or outcome.status != LckStatus.GRANTED:
            continue
        since, number = outcome.at, outcome.number
        open_as, name, lock, mode = call.about
        until = _end(program, open_as, lock)
        uses = [one for one in program.calls.values() if one.request == "lck.use" and one.about[2] == lock]
        exclusive, sync_periods = mode != "shared", mode == "orphan"
        found.append(Grant(program, call.called, name, exclusive, since, number, until, uses, sync_periods))
    return found


def _outcome(program: ClientHistory, call: Call) -> Outcome | None:
    if call.request == "lck.lock":
        return None if call.answer is None else Outcome(call.answer.at, *call.answer.result)
    heard = (one for one in program.events if one.event == "granted" and one.content[0] == call.about[2])
    return next((Outcome(one.at, *one.content[1:]) for one in heard), None)


def _end(program: ClientHistory, open_as: int, lock: int) -> float:
    ends = [
        other.called.at
        for other in program.calls.values()
        if (other.request in ("lck.unlock", "lck.take_back") and other.about[2] == lock)
        or (other.request == "lck.close" and other.about[0] == open_as)
    ]
    if program.ended is not None:
        ends.append(program.ended.at)
    return min(ends, default=float("inf"))
