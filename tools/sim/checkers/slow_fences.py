"""Checks what becomes of each `off` that a slow fence device has accepted.

Its agent outlasts the lease, but not the node's return. With `action=reboot`, the node is started again.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.fencing.power_restore import RESTORE_TIMEOUT
from aisexec_tools.sim.checkers import standing
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.fence_hardware import SlowOff
from aisexec_tools.sim.cluster.history import Ended, History, Reconfigured, Regular, Started, Violation

PROPERTY = "slow fences"

REACTION_TIME: Final = 1.0
"""The seconds between a daemon's decision and the start or the end of an agent."""

_CONFIRMATIONS: Final = ("confirm-off", "amf.gone")
_CANCELLING_VERBS: Final = (*_CONFIRMATIONS, "amf.guard", "amf.new_guard")


def check(history: History) -> None:
    for off in () if history.corrupted else history.slow_offs:
        what = f"the off that {name(off.caller)} began for node {off.nodeid} at {off.at:.3f}"
        own = (record for record in history.records if record.incarnation == off.caller)
        rings = [record for record in own if isinstance(record, Regular)]
        agent_end = min(off.agent_ended_at, off.acts_at)
        for ring in rings:
            if off.nodeid in ring.joined and off.at < ring.at < agent_end - REACTION_TIME:
                raise Violation(PROPERTY, f"{what} has outlasted that node's return", (ring,))
        if agent_end < off.acts_at and not _may_be_cancelled(history, off, rings):
            raise Violation(PROPERTY, f"{what} was cancelled at {agent_end:.3f} without a reason")
        if off.reboots and _must_be_started(history, off) and not _is_started(history, off):
            raise Violation(PROPERTY, f"{what} has left the node off, despite action=reboot")


def _may_be_cancelled(history: History, off: SlowOff, rings: list[Regular]) -> bool:
    """Return False if nothing but time has passed for the caller while its agent ran."""
    until = off.agent_ended_at + REACTION_TIME
    earlier = [ring for ring in rings if ring.at <= off.at]
    if off.nodeid in earlier[-1].members or history.votes.device:
        return True  # a failed stop may succeed, and a quorum device may end the term in the same ring
    if any(off.at < ring.at <= until for ring in rings):
        return True
    for at, verb, arguments in history.steps:
        is_leaving = verb in ("leave", "stop", "restart") and arguments[0] == str(off.caller[0])
        if at <= until and (is_leaving or verb in _CANCELLING_VERBS or "maintenance_on" in arguments):
            return True
    # Another fence may give the proof first, or shut the caller down.
    others = (other for other in history.slow_offs if other.caller != off.caller)
    if any(other.at <= until and off.at <= other.acts_at + REACTION_TIME for other in others):
        return True
    changes = (record for record in history.records if isinstance(record, Ended | Reconfigured))
    return any(record.incarnation == off.caller and record.at <= until for record in changes)


def _must_be_started(history: History, off: SlowOff) -> bool:
    """Return True if the caller has lived to see a cluster in which the `on` is safe."""
    if history.fences_broken or history.settled_at is None or not standing.must_serve(history):
        return False
    if history.healed_at - off.at > RESTORE_TIMEOUT / 2:
        return False
    if any(verb in _CONFIRMATIONS for _, verb, _ in history.steps):
        return False
    return not any(isinstance(end, Ended) and end.incarnation == off.caller for end in history.records)


def _is_started(history: History, off: SlowOff) -> bool:
    starts = (record for record in history.records if isinstance(record, Started))
    return any(start.incarnation[0] == off.nodeid and start.at >= off.acts_at for start in starts)
