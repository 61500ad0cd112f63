"""Puts into words what the nodes have reported that a service waits for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.cluster.disks import MOUNT_ONCE
from aisexec.services.failover.amf.health.nodes import end_maintenance
from aisexec.services.failover.amf.health.targets import end_service_maintenance
from aisexec.services.failover.amf.health.view import View
from aisexec.services.failover.amf.messages import Wait, WaitReason
from aisexec.services.failover.amf.names import service_label
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec_ipc.status.advice import WAIT, Act, Advice, act
from aisexec_ipc.status.health import abbreviate

_LEFTOVER: Final = "Its start waits for {node} to stop {detail}, which {service} had in an earlier amf.conf."

_SENTENCES: Final[Mapping[WaitReason, str]] = {
    WaitReason.LEFTOVER: _LEFTOVER,
    WaitReason.STUCK_LEFTOVER: f"{_LEFTOVER} That stop has failed, and is retried.",
    WaitReason.UNREPORTED: "Its start waits for {node}, which may still run steps of an earlier amf.conf.",
    WaitReason.UNCHECKED: "Its start waits until {node} has ruled out or stopped a copy.",
    WaitReason.STUCK_STRAY: "Its start waits for a copy that runs on {node} outside cluster control.",
    WaitReason.DISK: "Its start on {here} waits, because {detail}.",
    WaitReason.CONFLICT: "On {here}, it waits until no other copy can be running.",
    WaitReason.APART: "Its start on {here} waits for {service} to stop, from which it must stay apart.",
    WaitReason.DEPENDENCY: "It waits for {service}.",
    WaitReason.DEPENDENT: "Its stop on {here} waits for {service}, which runs after it.",
    WaitReason.MAINTENANCE: "Its changed steps on {here} wait until the maintenance of {service} ends.",
    WaitReason.PRIMARY: "The replica on {here} waits for a primary.",
    WaitReason.REPLICA_RECORD: "Its promotion on {here} waits until enough nodes have recorded it.",
    WaitReason.DEMOTION: "The replica on {here} keeps running until the primary is demoted.",
    WaitReason.POST_DEMOTE: (
        "Its promotion on {here} waits for the relay log, because the agent's post-demote has timed out"
        " ({detail}). End what holds up the replica, such as a backup. Once SHOW SLAVE STATUS shows that it"
        " has applied all that it has read, run STOP SLAVE there. To give up the rest of that log, run"
        " `aisctl service promote {service} {here} --accept-data-loss`."
    ),
}

_FOR_RESOURCE: Final = (
    WaitReason.LEFTOVER, WaitReason.STUCK_LEFTOVER, WaitReason.UNREPORTED, WaitReason.UNCHECKED,
    WaitReason.STUCK_STRAY,
)  # fmt: skip
"""The reasons that the table cannot show."""


def is_for_resource(wait: Wait) -> bool:
    """Return True if only the member's report shows the cause. That is not so for a lost node's disk."""
    return wait.reason in _FOR_RESOURCE or (wait.reason is WaitReason.DISK and bool(wait.service))


def waits_of(view: View, group: Group) -> Iterator[tuple[Wait, str]]:
    """Yield each member's wait for a group, with a sentence that describes it."""
    for nodeid in sorted(view.waits):
        if wait := view.waits[nodeid].get(group.number):
            names = {"here": view.named([nodeid]), "node": view.named([wait.nodeid])}
            yield wait, _SENTENCES[wait.reason].format(service=wait.service, detail=wait.detail, **names)


def advice_for(view: View, group: Group, wait: Wait) -> Advice:
    """Return how to end a wait for a resource, or WAIT if it ends by itself."""
    table = view.table
    name = view.named([wait.nodeid])
    is_unmanaged = wait.reason is WaitReason.DISK and wait.service == group.label
    if wait.nodeid in view.absences:
        is_mount = is_unmanaged or wait.reason is WaitReason.STUCK_STRAY  # not even a shutdown ends it
        return view.way_out(wait.nodeid) if is_mount else view.absences[wait.nodeid].advice
    if is_unmanaged:
        return Advice.of(act(Act.REMOVE_CAUSE, name, subject="unmount the disk"))
    if wait.reason is WaitReason.DISK:
        users = (other for other in table.cluster.groups if other.label == wait.service)
        units = filter(None, (table.ties.units.get((other.number, wait.nodeid)) for other in users))
        roles = (given.role for unit in units for given in table.unit_assignments[unit.number].values())
        return MOUNT_ONCE if ACTIVE in roles else WAIT  # otherwise the other service is stopping
    if wait.reason is WaitReason.STUCK_STRAY:
        return Advice.of(act(Act.STOP_BY_HAND, name, subject=wait.service))
    if wait.reason is WaitReason.STUCK_LEFTOVER:
        return Advice.of(act(Act.REMOVE_CAUSE, name))
    if wait.reason is WaitReason.UNCHECKED:
        return WAIT
    if table.is_in_maintenance(wait.nodeid) and wait.nodeid in view.names:
        return end_maintenance(view, wait.nodeid)
    groups = table.cluster.groups
    for number in sorted(table.maintained):
        unit = table.ties.units.get((number, wait.nodeid))
        deferred = {"", *(groups[other].label for other in with_dependencies(table.cluster, [number]))}
        if unit is not None and table.is_left_to_owner(unit) and wait.service in deferred:
            return end_service_maintenance(groups[number])
    return WAIT


def removed_in_maintenance(view: View) -> Iterator[str]:
    """Yield a warning if removed services still run, because they have no row in the status."""
    nodes = [nodeid for nodeid in sorted(view.table.present) if view.table.is_in_maintenance(nodeid)]
    found = [(nodeid, left) for nodeid in nodes for left in view.leftovers.get(nodeid, ())]
    names = {
        f"{service_label(left.service)} on {view.named([n])}" for n, left in found if left.blocks_service
    }
    if names:
        yield f"Removed from amf.conf, but running until the maintenance ends: {abbreviate(sorted(names))}."
