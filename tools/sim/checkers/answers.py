"""Check that every blocking AIS call gets a response, and that no client gets an unsolicited one.

A call may still wait if the running nodes lack quorum, or if an absent node may have newer durable state.

The latter needs a possible quorum that avoids all intact disks. With `wait_for_all`, each node's own quorum
counts. A checkpoint call may wait for quorum, or for a missing checkpoint, only in a ring that may lack
quorum. With quorum, the cluster gets the time of that wait to settle.
"""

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

WRITES = frozenset(
    [f"ckpt.{verb}" for verb in ("open", "unlink", "retain", "create", "delete", "expire")]
    + ["ckpt.write", "ckpt.overwrite", "ckpt.store", "ckpt.clear"]
    + [f"msg.{verb}" for verb in ("open", "unlink", "group", "send", "ask", "get", "reply")]
)
"""The requests that change a checkpoint or a queue. A node without quorum refuses them if that is durable."""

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
        for call in program.calls.values():
            if call.answer is not None or program.service in waiting or not _had_time(history, program, call):
                continue
            is_refused = _is_durable_write(history, program, call)
            if not (is_refused and waits_for_all(history, program.incarnation)):
                raise Violation(
                    PROPERTY,
                    f"{program} calls {call.request}{call.about} at {call.called.at:.6f} and gets no answer",
                    (call.called,),
                )


def _is_durable_write(history: History, program: ClientHistory, call: Call) -> bool:
    return call.request in WRITES and bool(history.keys.get(f"{program.service}.durable"))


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
