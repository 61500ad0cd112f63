"""Checker: one client's messages to a queue with one priority are read in the order they were sent."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import Call, programs
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.msg.reads import sent

PROPERTY = "message order"


def check(history: History) -> None:
    """Check the order seen through each queue handle. Redeliveries are left to the checker `once`."""
    if history.corrupted:
        return
    messages = sent(history)
    for program in programs(history, "msg"):
        latest: dict[tuple[int, int, str, int], Call] = {}
        got: set[tuple[int, int]] = set()
        for call in program.calls.values():
            if call.request != "msg.get" or not call.done or call.answer is None:
                continue
            number, _, priority = call.answer.result
            one = messages.get(number)
            if one is None or (call.about[0], number) in got:
                continue
            got.add((call.about[0], number))
            way = (call.about[0], id(one.program), one.destination, priority)
            before = latest.get(way)
            if before is not None and before.called.call > one.call.called.call:
                raise Violation(
                    PROPERTY,
                    f"{program} gets at {call.until:.6f} what {one.program} sent at {one.call.called.at:.6f},"
                    f" after a message sent later, at {before.called.at:.6f}",
                    (one.call.called, before.called, call.called),
                )
            latest[way] = one.call
