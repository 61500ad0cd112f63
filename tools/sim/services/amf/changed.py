"""Checks that a change of amf.conf restarts only the steps that it affects, and that it takes effect."""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.agents import OLD_PARAMETERS
from aisexec_tools.sim.cluster.history import History, Notified, Regular, Violation
from aisexec_tools.sim.services.amf.step_editions import MAY_RESTART, REVISED

PROPERTY = "least restart"

CHANGE_TIME: Final = 0.5
"""The seconds after a reload in which a restart is put down to it."""

CALM_TIME: Final = 2.0
"""The seconds before a reload in which nothing else may have given cause for a restart."""

_OTHER_CAUSES: Final = ("amf.order", "amf.guard", "amf.new_guard", "amf.gone")


def check(history: History) -> None:
    """Check the restarts of service REVISED that closely follow a reload, and the monitors of its agent."""
    if history.corrupted:
        return
    stopped: dict[tuple[int, str], Notified] = {}
    for record in history.records:
        if not isinstance(record, Notified) or record.pid:
            continue
        if record.event == OLD_PARAMETERS:
            text = f"{record.content[0]} is monitored with parameters that it has never been given"
            raise Violation(PROPERTY, text, (record,))
        if record.event in ("runs", "ended") and record.content[0].endswith(f"={REVISED}"):
            step = record.content[0].partition(",")[0].removeprefix("safComp=")
            key = record.incarnation[0], step
            if record.event == "ended" and len(record.content) == 1:
                stopped[key] = record
            elif (stop := stopped.pop(key, None)) and _is_needless(history, step, stop.at, record.at):
                text = f"a reload restarts {step} of {REVISED} on node {key[0]}, which it does not affect"
                raise Violation(PROPERTY, text, (stop, record))


def _is_needless(history: History, step: str, stopped_at: float, started_at: float) -> bool:
    steps = [earlier for earlier in history.steps if earlier[0] <= stopped_at]
    if not any(verb == "reload" and started_at < at + CHANGE_TIME for at, verb, _ in steps):
        return False
    since = stopped_at - CALM_TIME
    for at, verb, arguments in steps:
        if verb == "edit" and step in MAY_RESTART.get(arguments[1], ()):
            return False
        if verb in _OTHER_CAUSES and at > since:
            return False
    return not any(
        isinstance(record, Regular) and since < record.at < started_at for record in history.records
    )
