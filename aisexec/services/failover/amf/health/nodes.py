"""The health of nodes.

A node that has been removed from `nodelist` stays in the list for as long as the cluster waits for it.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from aisexec.services.base.exit import Reason
from aisexec.services.failover.amf.cluster.exit.awaited_actions import awaited_actions, last_actions
from aisexec.services.failover.amf.health.view import Absence, View
from aisexec.services.fencing.messages import Departure
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.status.advice import (
    NO_ADVICE,
    Act,
    Advice,
    Condition,
    Fact,
    Step,
    act,
    aisctl,
    configure,
    repair_fence,
)
from aisexec_ipc.status.health import NodeHealth, NodeState, Release, abbreviate

NOT_JOINED: Final = "It has not joined since this node's daemon started"
REMOVED: Final = "It has been removed from the nodelist"
OTHER_KEY: Final = "Its packets arrive, but it uses another key, cipher or hash than this node."

SAME_KEY: Final = configure(
    "give all nodes the same authkey, crypto_cipher and crypto_hash, and restart the daemon that had others"
)
SAME_DEFINITIONS: Final = configure("give all nodes the same amf.conf with `aisctl config apply`")

_DEPARTURES: Final = {
    Departure.LEFT: "It has left cleanly.",
    Departure.CONFIRMED_OFF: "An operator has confirmed that it is off.",
    Departure.FENCED: "It has been fenced.",
    None: "It has left cleanly, or has been fenced or confirmed off; no member knows which.",
}


def node_health(view: View, nodeid: int) -> NodeHealth:
    """Return the health of a node."""
    if nodeid in view.absences:
        absence = view.absences[nodeid]
        return _with_likely_cause(_of_absent_node(view, nodeid, absence), absence)
    table = view.table
    name = view.names[nodeid]
    state = NodeState.ONLINE
    reason = ""
    advice = NO_ADVICE
    if table.is_in_maintenance(nodeid):
        state = NodeState.MAINTENANCE
        reason = "Nothing is started, stopped or moved on it."
        advice = end_maintenance(view, nodeid)
    elif (Entity.NODE, nodeid) in table.admin:
        state = NodeState.STANDBY
        reason = "An operator has barred it from running services."
        advice = Advice.of(aisctl("node", "unstandby", name, purpose="to use it again"))
    if fault := table.nodes[nodeid].fault if nodeid in table.nodes else "":
        reason = f"It has failed and gets no services: {fault}."
        advice = clear_node(name, is_stuck=table.is_stuck(nodeid))
    if not view.accepts_commands:
        advice = NO_ADVICE
    if nodeid in table.mismatched:
        reason = "Its amf.conf differs from the cluster's, so it runs no services."
        advice = SAME_DEFINITIONS
    reason = f"{reason} {_describe_exit(view, nodeid)}".strip()
    has_fault = bool(fault) or nodeid in table.mismatched
    tests = view.fence_tests(nodeid)
    if tests is not None:
        what = "It cannot be fenced" if tests.is_fatal else "A test of its fence devices fails"
        reason = f"{reason} {what}: {tests.problems}.".lstrip()
        advice = Advice.of(*repair_fence(name).steps, *advice.steps) if has_fault else repair_fence(name)
    is_fatal = tests is not None and tests.is_fatal
    lacks_fence = is_fatal and (view.requires_fence or view.release_of(nodeid) is Release.FENCE)
    return NodeHealth(
        name, nodeid, state, reason, has_fault=has_fault, lacks_fence=lacks_fence, advice=advice
    )


def _describe_exit(view: View, nodeid: int) -> str:
    """Return a sentence on the actions for which a member's daemon delays its exit, or an empty string."""
    cluster = view.table.cluster
    if view.table.shutdowns.get(nodeid):
        return _describe_last_stops(view)
    waits = view.exit_waits if nodeid == view.nodeid else {}
    if nodeid in view.stopping:
        subject = "It is shutting down"
        actions = list(awaited_actions(view.table, view.history, nodeid))
    elif Reason.SUCCESSOR in waits:
        return f"It is about to shut down, and waits for a current replica of {waits[Reason.SUCCESSOR]}."
    elif Reason.ACTION in waits or Reason.NEXT_ACTION in waits:
        subject = "Its daemon is about to exit"
        actions = []
    else:
        return ""
    units = {unit.name: unit for unit in cluster.units if unit.nodeid == nodeid}
    actions += [(units[own.unit], own) for own in view.history.running.get(nodeid, ()) if own.unit in units]
    groups = cluster.groups
    names = {f"the {run.action} of {groups[unit.group].label} on {unit.node}" for unit, run in actions}
    return f"{subject}, and waits for {abbreviate(sorted(names))}." if names else f"{subject}."


def _describe_last_stops(view: View) -> str:
    cluster = view.table.cluster
    services = {unit.name: cluster.groups[unit.group].label for unit in cluster.units}
    names = {
        f"the {run.action} of {services.get(run.unit, run.step)} on {view.named([nodeid])}"
        for nodeid, run in last_actions(view.table, view.history, view.stuck)
    }
    text = "It is shutting down, and keeps its vote until all services have stopped."
    return f"{text} It waits for {abbreviate(sorted(names))}." if names else text


def clear_node(name: str, *, is_stuck: bool) -> Advice:
    """Return the advice for a node that has failed."""
    if is_stuck:  # this fault ends with the stop
        return Advice.of(act(Act.REMOVE_CAUSE, name))
    return Advice.of(act(Act.REMOVE_CAUSE, name), aisctl("node", "clear", name))


def end_maintenance(view: View, nodeid: int) -> Advice:
    """Return the advice for a node that is in maintenance."""
    scope = () if 0 in view.table.maintenance else (view.names[nodeid],)
    return Advice.of(aisctl("maintenance", "off", *scope, given=Condition(Fact.WORK_DONE, scope)))


def _with_likely_cause(health: NodeHealth, absence: Absence) -> NodeHealth:
    """Add what may keep an absent node out: with another key or behind a firewall, it seems to be down."""
    if absence.has_other_key:
        return replace(health, reason=f"{health.reason} {OTHER_KEY}", advice=SAME_KEY)

    def completed(step: Step) -> Step:
        is_return = step.act in (Act.START, Act.BRING_BACK) and step.nodes == (health.name,)
        return replace(step, subject=absence.endpoints) if is_return else step

    alternatives = tuple(tuple(map(completed, steps)) for steps in health.advice.alternatives)
    return replace(health, advice=replace(health.advice, alternatives=alternatives))


def _of_absent_node(view: View, nodeid: int, absence: Absence) -> NodeHealth:
    name = view.names[nodeid]
    state = NodeState.LOST
    advice = view.bring_back([nodeid])
    silence = "It does not answer" if view.quorate else "It cannot be reached from this node"
    silence = REMOVED if absence.is_removed else silence if absence.has_joined else NOT_JOINED
    if not view.quorate and absence.departure is Departure.LEFT:
        state = NodeState.OFF
        reason = _DEPARTURES[Departure.LEFT]
        advice = view.start([nodeid])
    elif not view.quorate:
        state = NodeState.UNKNOWN
        reason = f"{silence}, and may be running services."
    elif absence.awaited:
        reason = f"{silence}, and may be running services. A takeover waits for {absence.awaited}."
        advice = advice | absence.advice
    elif absence.disks:
        reason = f"{silence}, and may still have the disk of {abbreviate(absence.disks)} mounted."
        if absence.boot:
            reason += f" A takeover waits for {absence.boot}."
        advice = view.way_out(nodeid)
    elif absence.is_removed:
        reason = f"{silence}, and may still hold locks or durable state."
        advice = view.way_out(nodeid)
    else:
        return _of_released_node(view, nodeid, absence, silence)
    return NodeHealth(name, nodeid, state, reason, since=absence.since, advice=advice)


def _of_released_node(view: View, nodeid: int, absence: Absence, silence: str) -> NodeHealth:
    name = view.names[nodeid]
    state = NodeState.LOST
    advice = view.bring_back([nodeid])
    if absence.is_off:
        state = NodeState.OFF
        reason = _DEPARTURES[absence.departure]
        advice = Advice.of(act(Act.START, name))
    elif view.may_run_twice:
        reason = f"{silence}. If it is only cut off, it runs the services too (split brain)."
    else:
        reason = f"{silence}, and holds no services."
    if absence.is_being_fenced:
        reason += " It is being fenced."
    tests = view.fence_tests(nodeid)
    later = "If the other nodes lose quorum or restart, services wait until"
    lacks_fence = tests is not None and tests.is_fatal and absence.later_release is Release.FENCE
    if tests is not None and lacks_fence:
        reason += f" {later} it is fenced again, but it cannot be fenced: {tests.problems}."
        advice |= repair_fence(name)
    elif absence.later_release is Release.OPERATOR:
        reason += f" {later} it returns or is confirmed off."
    return NodeHealth(
        name,
        nodeid,
        state,
        reason,
        since=absence.since,
        lacks_fence=lacks_fence,
        off_as_planned=view.is_off_as_planned(nodeid),
        advice=advice,
    )
