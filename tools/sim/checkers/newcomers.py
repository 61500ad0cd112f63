"""Check that a newly started node does not report NOT_EXIST for an object that other nodes have.

Its clients must wait until it has merged with an older node, or until its discovery timeout has expired.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs
from aisexec_tools.sim.checkers.index import index
from aisexec_tools.sim.cluster.history import History, Started, Violation

PROPERTY = "newcomers"

LOOKUPS = {"msg.send", "msg.ask", "msg.unlink", "ckpt.unlink"}
"""Calls that require the named object to exist."""

DISCOVERY_TIMEOUT = 3.0
"""The longest discovery timeout of a new node, in seconds. A shorter token timeout replaces it."""

DRIFT = 0.9
"""Factor by which the discovery timeout is shortened, to allow for clock drift."""


def check(history: History) -> None:
    if history.corrupted:
        return
    started = {record.incarnation: record for record in index(history).numbers if isinstance(record, Started)}
    using = programs(history)
    for program in using:
        start = started[program.incarnation]
        for call in program.calls.values():
            if call.answer is None or call.answer.error != CsError.NOT_EXIST or call.request not in LOOKUPS:
                continue
            discovery = DRIFT * min(start.token, DISCOVERY_TIMEOUT)
            if call.until < start.at + discovery and _is_among_newcomers(history, program, call):
                _compare(using, start, program, call)


def _is_among_newcomers(history: History, program: ClientHistory, call: Call) -> bool:
    """Return True if no other member of the client's ring was already running when its node started."""
    indexed = index(history)
    tenures = indexed.tenures[program.incarnation]
    members = next((one.members for one in reversed(tenures) if one.at <= call.until), ())
    return not any(
        incarnation[0] in members
        and incarnation != program.incarnation
        and found[0].at < tenures[0].at <= indexed.until(incarnation)
        for incarnation, found in indexed.tenures.items()
    )


def _compare(using: list[ClientHistory], start: Started, program: ClientHistory, call: Call) -> None:
    service, name = program.service, call.about[0]
    unlinked = [one.called.at for one in _calls(using, f"{service}.unlink") if one.about[0] == name]
    if unlinked and min(unlinked) <= call.until:
        return
    for other in using:
        if other.service != service or other.incarnation == program.incarnation:
            continue
        if other.ended is not None and other.ended.at <= call.until:
            continue
        closed = [one.called.at for one in _calls([other], f"{service}.close")]
        for opened in _calls([other], f"{service}.open"):
            there = opened.done and opened.about[1] == name and opened.until < start.at
            if there and not any(opened.until < at <= call.until for at in closed):
                what = (
                    f"{program} gets NOT_EXIST at {call.until:.6f} for {name!r}, which {other} has had"
                    f" since {opened.until:.6f}; its node started at {start.at:.6f}"
                )
                raise Violation(PROPERTY, what, (opened.called, start, call.called))


def _calls(using: list[ClientHistory], request: str) -> Iterator[Call]:
    return (call for one in using for call in one.calls.values() if call.request == request)
