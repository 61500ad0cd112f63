"""A node that has just started tells nobody that there is no such thing while others have it.

Until it has met one of those who were there before, or has looked for them as long as a node may be silent,
its programs wait.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.sim.checkers.calls import Call, UsingProgram, programs
from aisexec.sim.checkers.index import index
from aisexec.sim.cluster.history import History, Started, Violation
from aisexec_ipc.errors import CsError

PROPERTY = "newcomers"

ASKING = {"msg.send", "msg.ask", "msg.unlink", "ckpt.unlink"}
"""Calls about a name that has to be there."""

PATIENCE = 3.0
"""Seconds that a node looks for others at most; if its token timeout is shorter, so long."""

DRIFT = 0.9
"""Clocks differ."""


def check(history: History) -> None:
    """Every refused call in the first moments of a node."""
    if history.corrupted:
        return
    started = {record.life: record for record in index(history).numbers if isinstance(record, Started)}
    using = programs(history)
    for program in using:
        start = started[program.life]
        for call in program.calls.values():
            if call.answer is None or call.answer.error != CsError.NOT_EXIST or call.request not in ASKING:
                continue
            looks = DRIFT * min(start.token, PATIENCE)
            if call.until < start.at + looks and _is_among_newcomers(history, program, call):
                _compare(using, start, program, call)


def _is_among_newcomers(history: History, program: UsingProgram, call: Call) -> bool:
    """None of those in its ring had been there when it started."""
    indexed = index(history)
    passages = indexed.passages[program.life]
    members = next((one.members for one in reversed(passages) if one.at <= call.until), ())
    return not any(
        life[0] in members and life != program.life and found[0].at < passages[0].at <= indexed.until(life)
        for life, found in indexed.passages.items()
    )


def _compare(using: list[UsingProgram], start: Started, program: UsingProgram, call: Call) -> None:
    service, name = program.service, call.about[0]
    unlinked = [one.called.at for one in _calls(using, f"{service}.unlink") if one.about[0] == name]
    if unlinked and min(unlinked) <= call.until:
        return
    for other in using:
        if other.service != service or other.life == program.life:
            continue
        closed = [one.called.at for one in _calls([other], f"{service}.close")]
        if other.ended is not None:
            closed.append(other.ended.at)
        for opened in _calls([other], f"{service}.open"):
            there = opened.done and opened.about[1] == name and opened.until < start.at
            if there and not any(opened.until < at <= call.until for at in closed):
                what = (
                    f"{program} is told at {call.until:.6f} that there is no {name!r}, which {other} has had"
                    f" since {opened.until:.6f}; its node started at {start.at:.6f}"
                )
                raise Violation(PROPERTY, what, (opened.called, start, call.called))


def _calls(using: list[UsingProgram], request: str) -> Iterator[Call]:
    return (call for one in using for call in one.calls.values() if call.request == request)
