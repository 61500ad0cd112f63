"""Checks that the status leads out within five steps, without a refusal or an unannounced loss of data.

An operator who follows the status ends with a serving cluster. Only a step that is marked `may_lose_data` may
lose an acknowledged write.
"""

from __future__ import annotations

from math import inf

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.operations.logbook import STEPS_MAX, Recovery, Refusal, Risk
from aisexec_tools.sim.services.kv.recorded import observed

PROPERTY = "next steps"


def check(history: History) -> None:
    """Check the advised commands, and the outcome of each recovery."""
    for entry in history.logbook:
        if isinstance(entry, Refusal):
            command = entry.command
            text = (
                f"the advised command `{' '.join(command.argv)}` has failed on node {command.nodeid} at"
                f" {command.at:.3f}: {command.errors.strip().splitlines()[-1:]}"
            )
            raise Violation(PROPERTY, text)
        if isinstance(entry, Recovery):
            _check_outcome(entry)
            _check_data(history, entry)


def _check_outcome(recovery: Recovery) -> None:
    if not recovery.lack:
        return
    if recovery.needs_no_operator:
        why = "although a majority runs with intact disks"
    elif len(recovery.steps) < STEPS_MAX:
        why = "and the status has no step that is possible"
    else:
        why = f"after {STEPS_MAX} steps"
    summary = "none" if recovery.status is None else recovery.status.summary
    text = f"{recovery.lack} at {recovery.until:.3f}, {why}. Status: {summary}. Taken: {list(recovery.steps)}"
    raise Violation(PROPERTY, text)


def _check_data(history: History, recovery: Recovery) -> None:
    """Check the writes that some disk had when the operator began, and whose loss nothing has announced."""
    risks = (one.at for one in history.logbook if isinstance(one, Risk) and one.at <= recovery.until)
    since, lost = max(risks, default=-inf), recovery.stored - recovery.shown
    for call in observed(history).served if lost else ():
        key = call.request.key if isinstance(call.request, kv.Put) and not call.error else b""
        if key in lost and since < call.ended < recovery.at:
            text = (
                f"the acknowledged key {key!r} is lost at {recovery.until:.3f}, although no step"
                f" was marked as able to lose data. Taken: {list(recovery.steps)}"
            )
            raise Violation(PROPERTY, text)
