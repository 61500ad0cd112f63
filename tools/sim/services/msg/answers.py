"""Checker: a client that sends a request gets the reply to that request."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.history import History, Violation

PROPERTY = "message answers"


def check(history: History) -> None:
    """Check that each received reply was sent in response to the caller's own request."""
    using = programs(history, "msg")
    if history.corrupted or not using:
        return
    answers = {
        call.about[0]: call.about[1]
        for program in using
        for call in program.calls.values()
        if call.request == "msg.reply"
    }
    for program in using:
        for call in program.calls.values():
            if call.request != "msg.ask" or not call.done or call.answer is None:
                continue
            if answers.get(call.answer.result[0]) != call.about[1]:
                what = f"{program} gets the reply to another request at {call.until:.6f}"
                raise Violation(PROPERTY, what, (call.called,))
