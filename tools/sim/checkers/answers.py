"""Check that every blocking AIS call gets a response, and that no client gets an unsolicited one."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs
from aisexec_tools.sim.checkers.standing import waits_for_all
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.registry import SERVICES

PROPERTY = "answers"

UNANSWERED = frozenset(
    f"{name}.{verb}" for name, service in SERVICES.items() for verb in service.program.unanswered
)
"""Requests for which the client library expects no response."""

DURABLE = ("ckpt", "msg")
"""The services that refuse durable changes on a node without quorum."""

LATE = 1.1
"""Factor by which a call may exceed its timeout, to allow for slow node clocks."""


def check(history: History) -> None:
    if history.corrupted:
        return
    waiting = {name for name, service in SERVICES.items() if service.waits_in_the_end(history)}
    for program in programs(history):
        if program.stray:
            record = program.stray[0]
            raise Violation(PROPERTY, f"{program} gets an unsolicited response", (record,))
        if program.service in DURABLE and waits_for_all(history, program.incarnation):
            continue
        for call in program.calls.values():
            if call.answer is None and program.service not in waiting and _had_time(history, program, call):
                raise Violation(
                    PROPERTY,
                    f"{program} calls {call.request}{call.about} at {call.called.at:.6f} and gets no answer",
                    (call.called,),
                )


def _had_time(history: History, program: ClientHistory, call: Call) -> bool:
    """Return True if the client lived until the cluster had settled and the call's timeout had expired."""
    if (
        history.settled_at is None
        or call.request in UNANSWERED
        or program.incarnation[0] not in history.alive
    ):
        return False
    end = history.ended_at if program.ended is None else program.ended.at
    return end > max(history.settled_at, call.called.at + call.called.timeout * LATE)
