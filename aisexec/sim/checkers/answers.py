"""Each call that waits for an answer gets one, and none comes that nobody waits for (all AIS services)."""

from __future__ import annotations

from aisexec.sim.checkers.calls import Call, UsingProgram, programs
from aisexec.sim.cluster.history import History, Violation
from aisexec.sim.services.registry import SERVICES

PROPERTY = "answers"

UNANSWERED = frozenset(
    f"{name}.{verb}" for name, service in SERVICES.items() for verb in service.program.unanswered
)
"""Requests that the library does not wait for."""

LATE = 1.1
"""Of the time that a call may wait: the clocks of nodes are slow, too."""


def check(history: History) -> None:
    """Of programs that are there when all is healed and settled."""
    if history.corrupted:
        return
    waiting = {name for name, service in SERVICES.items() if service.waits_in_the_end(history)}
    for program in programs(history):
        if program.stray:
            record = program.stray[0]
            raise Violation(PROPERTY, f"{program} gets an answer it does not wait for", (record,))
        for call in program.calls.values():
            if call.answer is None and program.service not in waiting and _had_time(history, program, call):
                raise Violation(
                    PROPERTY,
                    f"{program} calls {call.request}{call.about} at {call.called.at:.6f} and gets no answer",
                    (call.called,),
                )


def _had_time(history: History, program: UsingProgram, call: Call) -> bool:
    """All were in step, and its time had run out, before it was over."""
    if history.settled_at is None or call.request in UNANSWERED or program.life[0] not in history.alive:
        return False
    end = history.ended_at if program.ended is None else program.ended.at
    return end > max(history.settled_at, call.called.at + call.called.patience * LATE)
