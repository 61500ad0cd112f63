"""The inventory: one record for each step that may run on this node, whoever has started it.

Only this module changes a record. A unit's runner acts on the records that it owns, and sweeper.py on all
others.

A step counts as running from the decision to start it. The record's `Origin` decides when it is stopped:

    started, proxied    when it is unassigned or has failed; a started step also when it is changed or removed
    inherited, orphan   as soon as maintenance allows
    boot stray          at once; if that fails, it is reported as active, and its unit may take it over
    early stray         as soon as maintenance allows
    late stray          when its service is to start on this node

Early and late strays appear only in `StrayReport`, so they cannot move a service.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Set
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final, TypeVar

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.resources import (
    UNKNOWN_KEY,
    ResourceKey,
    ResourceKind,
    resource_key,
    resource_label,
)
from aisexec.services.base.service import Context
from aisexec.services.failover.amf.names import service_of, short_name
from aisexec.services.failover.amf.runner.prober import can_be_probed
from aisexec.services.failover.amf.table.reload import without_node
from aisexec.totem.types import LOG_ERR
from aisexec_ipc.structure import NamedTuple

_MOUNT_NAME: Final = re.compile(r"mount(-\d+)?")

_Member = TypeVar("_Member")


class State(Enum):
    """What is known about a step. In every state but STOPPED, its resource may be in use."""

    STOPPED = auto()
    UNCHECKED = auto()
    STARTING = auto()
    RUNNING = auto()
    STOPPING = auto()
    STUCK = auto()
    """A stop has failed, and is being retried."""


class Input(Enum):
    """What can happen to a step."""

    CHECK = auto()
    """A probe has to answer before the step may start."""
    FOUND = auto()
    """A probe, the guard's report or a registration shows that the step runs, or might."""
    GONE = auto()
    """A stop has succeeded, a probe has found nothing, or the guard has stopped everything."""
    START = auto()
    START_ENDED = auto()
    """The start has succeeded, has failed or is cancelled. Only a stop proves that it has left nothing."""
    STOP = auto()
    STOP_FAILED = auto()


TRANSITIONS: Final[Mapping[tuple[State, Input], State]] = {
    (State.STOPPED, Input.CHECK): State.UNCHECKED,
    (State.STOPPED, Input.FOUND): State.RUNNING,
    (State.STOPPED, Input.START): State.STARTING,
    (State.UNCHECKED, Input.FOUND): State.RUNNING,
    (State.STARTING, Input.START_ENDED): State.RUNNING,
    (State.RUNNING, Input.CHECK): State.UNCHECKED,
    (State.RUNNING, Input.FOUND): State.RUNNING,
    (State.RUNNING, Input.STOP): State.STOPPING,
    (State.STOPPING, Input.FOUND): State.RUNNING,
    (State.STOPPING, Input.STOP_FAILED): State.STUCK,
    (State.STUCK, Input.FOUND): State.STUCK,
    (State.STUCK, Input.STOP): State.STUCK,
    (State.STUCK, Input.STOP_FAILED): State.STUCK,
    (State.STUCK, Input.START): State.STARTING,
    **{(state, Input.GONE): State.STOPPED for state in State},
}


class Origin(Enum):
    """How a step has come to run."""

    STARTED = auto()
    """The cluster has started it under the definition in its record."""
    INHERITED = auto()
    """The guard has kept it for an earlier daemon, but not as amf.conf describes it."""
    INHERITED_ORPHAN = auto()
    """The guard has kept it for an earlier daemon, and amf.conf lacks its name."""
    PROXIED = auto()
    """It has registered, or a proxy has started it. It might run on another machine."""
    BOOT_STRAY = auto()
    """It ran outside cluster control before the guard started."""
    EARLY_STRAY = auto()
    """It ran outside cluster control before a reload added it, or before this daemon started."""
    LATE_STRAY = auto()
    """A later probe has found it outside cluster control. A stopped step has this origin, too."""


class Policy(NamedTuple):
    """How the steps of one origin are treated."""

    is_owned: bool
    """True if the unit's runner stops the step, in the unit's order. Otherwise the sweeper does."""
    occupies: bool
    """True if the step keeps the node from being idle."""
    fences: bool
    """True if a failed stop gets the node fenced."""


POLICIES: Final[Mapping[Origin, Policy]] = {
    Origin.STARTED: Policy(is_owned=True, occupies=True, fences=True),
    Origin.INHERITED: Policy(is_owned=True, occupies=True, fences=True),
    Origin.INHERITED_ORPHAN: Policy(is_owned=False, occupies=True, fences=True),
    Origin.PROXIED: Policy(is_owned=True, occupies=True, fences=False),
    Origin.BOOT_STRAY: Policy(is_owned=False, occupies=True, fences=False),
    Origin.EARLY_STRAY: Policy(is_owned=False, occupies=False, fences=False),
    Origin.LATE_STRAY: Policy(is_owned=False, occupies=False, fences=False),
}


class Resource(NamedTuple):
    """What a restarted daemon knows about a step whose definition amf.conf no longer has."""

    key: ResourceKey
    label: str


@dataclass(slots=True, eq=False)
class Record:
    """One step on this node. Invariant: a stopped step's `component` is its `configured` one."""

    unit: UnitRecords
    component: Component
    """The definition with which the step was started or found."""
    key: ResourceKey
    configured: Component | None
    """The step's definition in the current amf.conf, if that has one."""
    state: State = State.STOPPED
    origin: Origin = Origin.LATE_STRAY
    remembered: Resource | None = None
    """The resource of a step whose definition is lost. `component` then only stands in for that."""

    @property
    def label(self) -> str:
        """The resource's name for an operator."""
        return self.remembered.label if self.remembered else resource_label(self.component)

    @property
    def systemd_unit(self) -> str:
        """The systemd unit that the step runs, if that is known, or else an empty string."""
        if self.remembered is None or self.key == resource_key(self.component):
            return self.component.systemd_unit
        return self.remembered.label if self.key.kind is ResourceKind.UNIT else ""

    @property
    def policy(self) -> Policy:
        """The rules for the record's origin."""
        return POLICIES[self.origin]

    @property
    def is_leftover(self) -> bool:
        """True if the step occupies the node under a definition that amf.conf no longer has."""
        old, new = self.component, self.configured
        if not self.policy.occupies:
            return False
        if new is None or self.origin is Origin.INHERITED:
            return True
        return old is not new and old != new and old.setup != new.setup  # the cheapest comparison is first

    @property
    def is_orphan(self) -> bool:
        """True for a leftover that no unit of amf.conf owns, so that no assignment can stand for it."""
        is_owned = self.policy.is_owned and not self.unit.is_removed
        return self.policy.occupies and self.configured is None and not is_owned


@dataclass(slots=True, eq=False)
class UnitRecords:
    """The records of one unit. Dictionaries without values are ordered sets."""

    configured: dict[str, Record] = field(default_factory=dict)
    """The steps of the current amf.conf, by name."""
    running: dict[str, Record] = field(default_factory=dict)
    """The steps that the unit's runner owns, by name."""
    unowned: dict[Record, None] = field(default_factory=dict)
    """The other steps that may be running."""
    held: frozenset[str] = frozenset()
    """See `LocalUnit.held`."""
    is_removed: bool = False

    @property
    def has_unowned_work(self) -> bool:
        """True if a step that the runner does not own keeps the node from being idle."""
        return any(record.policy.occupies for record in self.unowned)


class Inventory:
    """Holds the records, with indexes that spare its readers a scan. All indexes keep their order."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._counts: Counter[tuple[Origin, State]] = Counter()
        self._holders: dict[ResourceKey, dict[Record, None]] = {}
        self._probed: dict[ResourceKey, dict[Record, None]] = {}
        """The configured steps that can be probed, by the key of their configured definition."""
        self.occupied: dict[UnitRecords, None] = {}
        """The units that run or hold something."""
        self.leftovers: dict[Record, None] = {}
        self.leftovers_version = 0
        """This number grows whenever a leftover appears, changes or ends."""
        self.orphans: dict[str, dict[Record, None]] = {}
        """The leftovers that no unit of amf.conf owns, by service."""
        self.unowned: dict[Record, None] = {}
        self.stuck: dict[Record, None] = {}
        self.remembered: dict[str, Resource] = {}
        """The resources of the previous daemon's steps, by the names that the guard has for them."""
        self._due: dict[Record, None] = {}
        self._changed: dict[UnitRecords, None] = {}

    # Questions.

    def count(self, origin: Origin, *states: State) -> int:
        """Return the number of steps of one origin in these states."""
        return sum(self._counts[origin, state] for state in states)

    @property
    def is_searching(self) -> bool:
        """True until every boot stray has been ruled out, has stopped or has failed to stop."""
        return bool(self.count(Origin.BOOT_STRAY, State.UNCHECKED, State.RUNNING, State.STOPPING))

    def holders(self, key: ResourceKey) -> Collection[Record]:
        """Return the steps that occupy the node with a resource."""
        return self._holders.get(key, ())

    @property
    def probed(self) -> list[Record]:
        """The configured steps that can be probed."""
        return [record for records in self._probed.values() for record in records]

    def take_due(self) -> Iterable[Record]:
        """Return the records that the sweeper has to visit. It must ignore its pending probes of them."""
        due, self._due = self._due, {}
        return due

    def take_changed(self) -> Collection[UnitRecords]:
        """Return the units with an unowned step that has changed its state."""
        changed, self._changed = self._changed, {}
        return changed

    # The state machine.

    def apply(self, record: Record, event: Input, origin: Origin | None = None) -> None:
        """Move a record to its next state. An `origin` replaces the record's."""
        state = TRANSITIONS.get((record.state, event))
        if state is None:
            text = f"Ignoring {event.name} for {record.component.name}, which is {record.state.name}"
            self._context.log(LOG_ERR, f"{text}; please report this anomaly")
            return
        if record in self.unowned and state is not record.state:
            self._changed[record.unit] = None
        self._index(record, is_member=False)
        record.state = state
        record.origin = origin or record.origin
        if state is State.STOPPED:
            record.origin = Origin.LATE_STRAY
        if state in (State.STOPPED, State.STARTING):
            _take_definition(record)
        self._index(record, is_member=True)
        if event is Input.CHECK:
            self._due[record] = None
        elif event is Input.START:  # a probe that is in flight could find this start
            self._due |= {record: None, **self._probed.get(record.key, {})}

    def _index(self, record: Record, *, is_member: bool) -> None:
        """Add a record to the indexes that fit it, or remove it from them before it changes."""
        if record.state is State.STOPPED:
            return
        unit = record.unit
        policy = record.policy
        name = record.component.name
        self._counts[record.origin, record.state] += 1 if is_member else -1
        assert self._counts[record.origin, record.state] >= 0, "a record changes only while it is not indexed"
        if not policy.is_owned:
            _put(unit.unowned, record, is_member=is_member)
            _put(self.unowned, record, is_member=is_member)
        elif is_member:
            assert name not in unit.running, "the guard knows a step by its name"
            unit.running[name] = record
        else:
            del unit.running[name]
        if policy.occupies:
            _put_under(self._holders, record.key, record, is_member=is_member)
            self._update_occupied(unit)
        if record.state is State.STUCK:
            _put(self.stuck, record, is_member=is_member)
        if record.is_leftover:
            _put(self.leftovers, record, is_member=is_member)
            self.leftovers_version += 1
        if record.is_orphan:
            _put_under(self.orphans, service_of(name), record, is_member=is_member)

    def _update_occupied(self, unit: UnitRecords) -> None:
        _put(self.occupied, unit, is_member=bool(unit.running or unit.held or unit.has_unowned_work))

    def hold(self, unit: UnitRecords, names: Set[str]) -> None:
        """Set the steps that a unit may restart without a term."""
        unit.held = frozenset(names)
        self._update_occupied(unit)

    # Definitions.

    def configure(self, unit: UnitRecords, steps: Iterable[Component] | None) -> list[Record]:
        """Give a unit the steps of a new amf.conf, or None if that lacks it. Return the added records."""
        records = dict.fromkeys((*unit.configured.values(), *unit.unowned, *unit.running.values()))
        for record in records:
            self._index(record, is_member=False)
            self._index_probed(record, is_member=False)
            record.configured = None
        defined = (record for record in records if record.origin is not Origin.INHERITED_ORPHAN)
        known = {_slot(record.component): record for record in defined}
        unit.configured = {}
        unit.is_removed = steps is None
        added = []
        for step in steps or ():
            same = known.get(_slot(step))
            if same is None:
                same = Record(unit, step, resource_key(step), step)
                added.append(same)
            elif step.kind is Kind.MOUNT and step.mount[0] != same.component.mount[0]:
                added.append(same)  # the step keeps its record, but its disk is new
            same.configured = step
            unit.configured[step.name] = same
            self._index_probed(same, is_member=True)
        for record in records:
            is_changed_stray = not record.policy.occupies and record.component != record.configured
            if is_changed_stray:
                _take_definition(record)
                self._due[record] = None
            self._index(record, is_member=True)
            if is_changed_stray and record.configured is None:  # it is no longer the cluster's business
                self.apply(record, Input.GONE)
        return added

    def _index_probed(self, record: Record, *, is_member: bool) -> None:
        if record.configured is not None and can_be_probed(record.configured):
            _put_under(self._probed, resource_key(record.configured), record, is_member=is_member)

    def redefine(self, record: Record, step: Component) -> None:
        """Note that a step goes on running under another definition."""
        self._index(record, is_member=False)
        record.component = step
        record.key = resource_key(step)
        record.remembered = None
        self._index(record, is_member=True)

    # What the guard reports.

    def inherit(self, record: Record, *, is_known: bool) -> None:
        """Note that the guard holds a step that has to stop. `is_known` says that its definition is right."""
        self.apply(record, Input.GONE)
        if not is_known:
            self._recall(record)
        self.apply(record, Input.FOUND, Origin.INHERITED)

    def inherit_orphan(self, name: str, unit: UnitRecords | None = None) -> None:
        """Add a step whose definition is lost, with its unit if amf.conf still has that."""
        kind = Kind.MOUNT if _MOUNT_NAME.fullmatch(short_name(name)) else Kind.COMMANDS
        record = Record(unit or UnitRecords(is_removed=True), Component(name, kind), UNKNOWN_KEY, None)
        self._recall(record)
        self.apply(record, Input.FOUND, Origin.INHERITED_ORPHAN)
        self._due[record] = None

    def _recall(self, record: Record) -> None:
        name = record.component.name
        record.remembered = self.remembered.get(name) or Resource(UNKNOWN_KEY, short_name(name))
        record.key = record.remembered.key

    def on_guard_stopped(self, unit: UnitRecords) -> None:
        """Mark the steps of a unit that the guard has held as stopped."""
        self.hold(unit, frozenset())
        for record in (*unit.running.values(), *unit.unowned):
            if record.origin is Origin.PROXIED:
                self.apply(record, Input.FOUND)
            elif record.policy.is_owned or record.origin is Origin.INHERITED_ORPHAN:
                self.apply(record, Input.GONE)


def _slot(step: Component) -> tuple[str, tuple[str, ...]]:
    """Return a step's identity across reloads. A change of its options or of its node's name keeps it."""
    return without_node(step.name), step.instantiate


def _take_definition(record: Record) -> None:
    """Give a record its definition from the current amf.conf, if that has one."""
    step = record.configured
    if step is not None and (step is not record.component or record.remembered):
        record.component = step
        record.key = resource_key(step)
        record.remembered = None


def _put(members: dict[_Member, None], member: _Member, *, is_member: bool) -> None:
    if is_member:
        members[member] = None
    else:
        members.pop(member, None)


def _put_under(
    index: dict[_Member, dict[Record, None]], key: _Member, record: Record, *, is_member: bool
) -> None:
    _put(index.setdefault(key, {}), record, is_member=is_member)
    if not index[key]:
        del index[key]
