"""The health of nodes."""

from __future__ import annotations

from typing import Final

from aisexec.services.failover.amf.health.view import Absence, View, confirm_off_step
from aisexec.services.fencing.messages import Departure
from aisexec_ipc.health import NodeHealth, NodeState, Release, abbreviate
from aisexec_ipc.layouts.amf import Entity

NOT_JOINED: Final = "It has not joined since this node's daemon started"

_DEPARTURES: Final = {
    Departure.LEFT: "It has left cleanly.",
    Departure.CONFIRMED_OFF: "An operator has confirmed that it is off.",
    Departure.FENCED: "It has been fenced.",
    None: "It has left cleanly, or has been fenced or confirmed off; no member knows which.",
}


def node_health(view: View, nodeid: int) -> NodeHealth:
    """Return the health of a node."""
    if nodeid in view.absences:
        return _of_absent_node(view, nodeid, view.absences[nodeid])
    table, name = view.table, view.names[nodeid]
    state, reason, step = NodeState.ONLINE, "", ""
    if table.is_in_maintenance(nodeid):
        state, reason = NodeState.MAINTENANCE, "Nothing is started, stopped or moved on it."
        step = maintenance_step(view, nodeid)
    elif (Entity.NODE, nodeid) in table.admin:
        state, reason = NodeState.STANDBY, "An operator has barred it from running services."
        step = f"To use it again, run: aisctl node unstandby {name}"
    fault = table.nodes[nodeid].fault if nodeid in table.nodes else ""
    if nodeid in table.mismatched:
        reason = "Its amf.conf differs from the cluster's, so it runs no services."
        step = "Give all nodes the same amf.conf with: aisctl config apply FILE"
    elif fault:
        reason = f"It has failed and gets no services: {fault}."
        step = f"Remove the cause, and run: aisctl node clear {name}"
    has_fault, tests = bool(fault) or nodeid in table.mismatched, view.fence_tests(nodeid)
    if tests is not None:
        what = "It cannot be fenced" if tests.is_fatal else "A test of its fence devices fails"
        reason, step = f"{reason} {what}: {tests.problems}.".lstrip(), f"{step} {fence_step(name)}".lstrip()
    is_fatal = tests is not None and tests.is_fatal
    lacks_fence = is_fatal and (view.requires_fence or view.release_of(nodeid) is Release.FENCE)
    return NodeHealth(name, nodeid, state, reason, step, has_fault=has_fault, lacks_fence=lacks_fence)


def fence_step(name: str) -> str:
    """Return the advice for a node whose fence device fails its test."""
    return f"Repair the fence device or its settings, and run: aisctl node fence-test {name}"


def maintenance_step(view: View, nodeid: int) -> str:
    """Return the advice for a node that is in maintenance."""
    scope = "" if 0 in view.table.maintenance else f" {view.names[nodeid]}"
    return f"When the work is done, run: aisctl maintenance off{scope}"


def _of_absent_node(view: View, nodeid: int, absence: Absence) -> NodeHealth:
    name, risky = view.names[nodeid], False
    state, step = NodeState.LOST, f"Check the power, the network and the daemon of {name}."
    silence = "It does not answer" if absence.has_joined else NOT_JOINED
    if not view.quorate:
        silence = "It cannot be reached from this node" if absence.has_joined else NOT_JOINED
        state, reason = NodeState.UNKNOWN, f"{silence}, and may be running services."
    elif absence.is_off:
        state, step = NodeState.OFF, f"Start {name} or its daemon."
        reason = _DEPARTURES[absence.departure]
    elif absence.awaited:
        reason = f"{silence}, and may be running services. A takeover waits for {absence.awaited}."
        if risky := absence.release is not Release.TIME:
            step = confirm_off_step(name)
    elif absence.disks:
        reason = f"{silence}, and may still have the disk of {abbreviate(absence.disks)} mounted."
        step, risky = confirm_off_step(name), True
    elif view.may_run_twice:
        reason = f"{silence}. If it is only cut off, it runs the services too (split brain)."
    else:
        reason = f"{silence}, and holds no services."
    return NodeHealth(name, nodeid, state, reason, step, risky, absence.since)
