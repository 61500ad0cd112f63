"""Lists the history for operators, and puts their commands into words for it."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

from aisexec.config.types.cluster import Cluster
from aisexec.services.base.service import Client, Context
from aisexec.services.failover.amf.cluster.slow_checks import advice_for
from aisexec.services.failover.amf.limits import STATE_ROWS_MAX
from aisexec.services.failover.amf.names import EntityRef, find_entity, in_words, short_name, units_of
from aisexec.services.fencing.messages import Action
from aisexec.services.history.engine import History
from aisexec.services.history.entries import Entry, describe_action
from aisexec.services.history.node_events import node_name
from aisexec_ipc.history import Event, EventKind
from aisexec_ipc.layouts.amf import Entity, Operation, Row

_COMMANDS: Final[Mapping[Operation, str]] = {
    Operation.UNLOCK: "service start {}",
    Operation.LOCK: "service stop {}",
    Operation.SHUTDOWN: "service stop --drain {}",
    Operation.LOCK_INSTANTIATION: "service stop --terminate {}",
    Operation.RESTART: "service restart {}",
    Operation.SI_SWAP: "service move {}",
    Operation.REPAIRED: "service clear {}",
    Operation.PROMOTE_WITH_DATA_LOSS: "service promote --accept-data-loss {}",
    Operation.MAINTENANCE_ON: "maintenance on {}",
    Operation.MAINTENANCE_OFF: "maintenance off {}",
    Operation.GONE: "node confirm-off {}",
    Operation.FENCE: "node fence {}",
}
"""The operations in the words of aisctl."""

_NODE_COMMANDS: Final[Mapping[Operation, str]] = {
    Operation.UNLOCK: "node unstandby {}",
    Operation.LOCK: "node standby {}",
    Operation.SHUTDOWN: "node standby --drain {}",
    Operation.LOCK_INSTANTIATION: "node standby --terminate {}",
    Operation.REPAIRED: "node clear {}",
}


def record_command(
    history: History, cluster: Cluster, client: Client, operation: Operation, name: str, destination: str
) -> None:
    """Record an accepted command. `name` and `destination` are the names that the client has given."""
    entity, number = find_entity(cluster, name) or (Entity.NODE, 0)
    label = name
    subject = ""
    unit = ""
    if entity in (Entity.INSTANCE, Entity.GROUP):
        named = cluster.instances[number] if entity is Entity.INSTANCE else cluster.groups[number]
        label = named.label
        subject = named.name
    elif entity is Entity.UNIT:
        unit_config = cluster.units[number]
        label = f"{cluster.groups[unit_config.group].label}/{unit_config.label}"
        unit = unit_config.name
    elif number:
        label = node_name(history.context, number)
    if destination and (node := find_entity(cluster, destination)) is not None:
        label += f" {node_name(history.context, node.number)}"
    words = (_NODE_COMMANDS.get(operation) if entity is Entity.NODE else None) or _COMMANDS.get(operation)
    history.add_command(client.uid, (words or f"{in_words(operation)} {{}}").format(label), subject, unit)


class Listing:
    """The part of the history that concerns one entity, or all of it if `target` is None.

    A service's part includes the events of nodes, and the commands that name no other service.
    """

    def __init__(
        self, history: History, fence_actions: Sequence[Action], cluster: Cluster, target: EntityRef | None
    ) -> None:
        self._context: Context = history.context
        self._entries = history.store.entries
        self._fence_actions = fence_actions
        self._cluster = cluster
        self._target = target = None if target is None or target.entity is Entity.CLUSTER else target
        self._units = {unit.name: unit for unit in cluster.units}
        self._labels = {group.name: group.label for group in cluster.groups}
        self._labels |= {instance.name: instance.label for instance in cluster.instances}
        units = [cluster.units[number] for number in units_of(cluster, target)] if target else []
        groups = [cluster.groups[number] for number in {unit.group for unit in units}]
        self._own_units = {unit.name for unit in units}
        self._own_subjects: set[str] = set()
        for group in groups:
            self._own_subjects.add(group.name)
            self._own_subjects.update(cluster.instances[number].name for number in group.instances)

    def events(self, skip: int) -> Iterator[Event]:
        """Yield the events, newest first, without the first `skip`."""
        actions = reversed(self._fence_actions)
        fenced = (Entry(action.time, EventKind.NODE, action.text, nodeid=action.nodeid) for action in actions)
        entries = heapq.merge(reversed(self._entries), fenced, key=lambda entry: -entry.time)
        return map(self._event, islice(filter(self._concerns, entries), skip, None))

    def rows(self) -> list[Row]:
        """Return the latest changes of state and the fence actions, newest first, for `Handle.history`."""
        states = (entry for entry in reversed(self._entries) if entry.kind is EventKind.STATE)
        fenced = (
            Row(Entity.NODE, action.node, "", action.node, action.text, action.nodeid, since=action.time)
            for action in reversed(self._fence_actions)
            if self._target in (None, (Entity.NODE, action.nodeid))
        )
        rows = map(self._row, islice(filter(self._concerns, states), STATE_ROWS_MAX))
        return list(heapq.merge(rows, fenced, key=lambda row: -row.since))

    def _concerns(self, entry: Entry) -> bool:
        target = self._target
        if target is None or not (entry.subject or entry.unit):
            return True
        if target.entity is Entity.INSTANCE and entry.subject and entry.unit:
            return entry.subject == self._cluster.instances[target.number].name
        if not entry.unit:
            return entry.subject in self._own_subjects
        if target.entity in (Entity.NODE, Entity.UNIT):
            return entry.unit in self._own_units
        return _group_of(entry.unit) in self._own_subjects  # the unit's node may have been renamed or removed

    def _service(self, entry: Entry) -> str:
        name = entry.subject or _group_of(entry.unit)
        return self._labels.get(name) or short_name(name)

    def _node(self, entry: Entry) -> str:
        if entry.kind in (EventKind.COMMAND, EventKind.NODE):
            return node_name(self._context, entry.nodeid)
        unit = self._units.get(entry.unit)
        return short_name(entry.unit) if unit is None else unit.label

    def _event(self, entry: Entry) -> Event:
        advice = advice_for(entry, self._cluster, self._units.get(entry.unit))
        text = describe_action(entry, advice) if entry.kind is EventKind.ACTION else entry.text
        duration = None if entry.milliseconds is None else entry.milliseconds / 1000
        return Event(
            entry.time / 1e9, entry.kind, self._service(entry), self._node(entry), text, entry.step,
            entry.action, duration, entry.status, entry.output, entry.has_failed, entry.uid,
        )  # fmt: skip

    def _row(self, entry: Entry) -> Row:
        unit = self._units.get(entry.unit)
        return Row(
            Entity.INSTANCE if entry.subject else Entity.UNIT, entry.subject or entry.unit,
            self._service(entry), self._node(entry), entry.text,
            nodeid=0 if unit is None else unit.nodeid, role=entry.role, since=entry.time,
        )  # fmt: skip


def _group_of(unit: str) -> str:
    """Return the DN of a unit's group."""
    return unit.partition(",")[2]
