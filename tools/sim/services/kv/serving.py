"""Checker: every call gets one answer within its timeout, and the store serves after the last fault."""

from __future__ import annotations

from aisexec_ipc import kv
from aisexec_ipc.kv import Error
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.kv.calls import Observed, violation
from aisexec_tools.sim.services.kv.recorded import observed

PROPERTY = "store answers"

UNAVAILABLE = Error.NO_QUORUM, Error.TIMEOUT, Error.UNSUPPORTED


def check(history: History) -> None:
    judge(observed(history))


def judge(seen: Observed) -> None:
    """Raise Violation if a call waits too long, is answered twice, or is not served when it must be."""
    for client, reason in seen.cut_off.items():
        raise violation(PROPERTY, f"{client} is disconnected although it reads: {reason}")
    cancelled = {(one.client, one.request.call) for one in seen.calls if isinstance(one.request, kv.Cancel)}
    for call in seen.calls:
        due = call.began + kv.CALL_TIMEOUT / (1 - seen.drift) + seen.slack
        pauses = [(begin, end) for begin, end, node in seen.pauses if node == call.node]
        for begin, end in sorted((*pauses, *seen.behind.get(call.client, ()))):
            if begin <= due:
                due = max(due, end + seen.slack)
        if call.ended > due and (call.client, call.number) not in cancelled:
            raise violation(PROPERTY, f"{call} has no answer by {due:.6f}", call)
        if len(call.answers) > 1 and not isinstance(call.request, kv.Watch):
            raise violation(PROPERTY, f"{call} is answered twice", call)
        is_due = seen.serves_from <= call.began < call.deadline
        if is_due and call.error is not None and call.error in UNAVAILABLE:
            raise violation(PROPERTY, f"{call} gets {call.error.name} after the faults have ended", call)
