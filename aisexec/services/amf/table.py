"""What nodes know together of application failover, and what follows from it: the same on all of them.

Only messages in the total order change it.  An order to a unit has a number, and counts as carried out when
its node has said so for this number.  A unit is *hot* for an instance from the order to be active until it
has confirmed that it no longer is: where only one may be active, nobody else gets that order meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from aisexec.services.amf.agents import resource_name
from aisexec.services.amf.assign import Plan, assign
from aisexec.services.amf.attributes import Attributes, Key
from aisexec.services.amf.limits import DECISIONS_A_MESSAGE, HISTORY_MAX
from aisexec.services.amf.messages import Claimed
from aisexec.services.amf.model import Cluster, Group, Instance, Redundancy, Unit
from aisexec.services.amf.relations import is_held_up, missing, related, waits_for
from aisexec.services.amf.steps import Step
from aisexec_ipc.layouts.amf import Admin, Entity, HaState, Presence

ACTIVE, STANDBY, QUIESCED, NONE = HaState.ACTIVE, HaState.STANDBY, HaState.QUIESCED, HaState.NONE
STOPPED = (QUIESCED, HaState.QUIESCING)
"""When it is carried out."""


RUNS = (Presence.INSTANTIATED, Presence.RESTARTING)
"""Where a unit can have work that is not started by it."""


class Phase(IntEnum):
    """Of the cluster's start."""

    GATHERING = 0
    """Nodes are waited for."""
    STARTING = 1
    """Units are started that can be without work."""
    WORKING = 2


@dataclass(slots=True)
class Given:
    """What a unit is told to be for an instance."""

    role: HaState
    order: int
    done: bool = False
    hot: bool = False
    since: int = 0
    waits: set[int] = field(default_factory=set)
    """Nodes that have not said yet that they have carried it out."""


@dataclass(slots=True)
class UnitState:
    """As its node has told."""

    presence: Presence = Presence.UNINSTANTIATED
    fault: str = ""
    """Why it gets no work until somebody has repaired it."""
    note: str = ""
    """What has happened to it last."""
    since: int = 0
    step: Step | None = None
    """What it waits for, if that takes long."""
    at: dict[int, int] = field(default_factory=dict)
    """Of a unit that is started by others: nodes on which its components have registered, by their places."""


@dataclass(slots=True)
class NodeState:
    """Of one that has units."""

    ready: bool = False
    """Nothing runs there that was started before the orders that are known here."""
    fault: str = ""
    unleased: bool = False
    """What runs there may not end by itself, as it did not in maintenance."""


class Former(NamedTuple):
    """Who was active for an instance, and whether it was told to stop."""

    unit: int
    quiesced: bool


@dataclass(slots=True)
class Event:
    """Something that has changed, for log and history."""

    time: int
    entity: Entity
    number: int
    unit: int
    """-1: none."""
    text: str
    role: HaState = NONE


@dataclass(slots=True)
class Table:
    """See the module."""

    cluster: Cluster
    present: frozenset[int] = frozenset()
    """Nodes of the ring that take part."""
    strangers: frozenset[int] = frozenset()
    """Nodes of the ring that have another amf.conf."""
    decides: bool = False
    """Whoever may have active units elsewhere is waited for, or cannot have any."""
    kept: frozenset[int] | None = None
    """Instances that this part may start; None: all.  Its partner may have the others."""
    phase: Phase = Phase.GATHERING
    number: int = 0
    """Of the latest order."""
    nodes: dict[int, NodeState] = field(default_factory=dict)
    units: list[UnitState] = field(default_factory=list)
    admin: dict[tuple[Entity, int], Admin] = field(default_factory=dict)
    """Of what is not unlocked."""
    ordered_at: int = 0
    """When an operator has last changed a state or maintenance, by the clock of the node that was asked."""
    maintenance: set[int] = field(default_factory=set)
    """Nodes on which nothing is to be started, ended or moved; 0: all."""
    plan: Plan = field(default_factory=dict)
    given: list[dict[int, Given]] = field(default_factory=list)
    """By instance, then by unit ..."""
    given_to: list[dict[int, Given]] = field(default_factory=list)
    """... and the other way round."""
    leftovers: dict[int, set[int]] = field(default_factory=dict)
    """Nodes on which an instance may still be active by a former amf.conf."""
    former: dict[int, Former] = field(default_factory=dict)
    """For instances that change hands."""
    was: dict[int, str] = field(default_factory=dict)
    """Who was active for an instance, and why no longer."""
    attributes: Attributes = field(default_factory=Attributes)
    waiting: dict[int, None] = field(default_factory=dict)
    """Groups in which something has changed."""
    touched: set[int] = field(default_factory=set)
    """Units whose orders have changed since somebody looked."""
    events: list[Event] = field(default_factory=list)
    """Since somebody looked."""
    history: list[Event] = field(default_factory=list)
    _related: Mapping[int, tuple[int, ...]] = field(default_factory=dict)
    """Groups by which others are looked at, too."""
    switchovers: int = 0
    failovers: int = 0

    def __post_init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Nothing is known."""
        self.phase = Phase.GATHERING
        self.nodes = {node.nodeid: NodeState() for node in self.cluster.nodes}
        self.units = [UnitState() for _ in self.cluster.units]
        self.admin = {}
        self.maintenance = set()
        self.plan = {instance.number: {} for instance in self.cluster.instances}
        self.given = [{} for _ in self.cluster.instances]
        self.given_to = [{} for _ in self.cluster.units]
        self.leftovers = {}
        self.former = {}
        self.was = {}
        self.attributes = Attributes()
        self.touched = set(range(len(self.units)))
        self._related = related(self.cluster)
        self.look_at_all()

    def look_at_all(self) -> None:
        """Something has changed for every group."""
        self.waiting = dict.fromkeys(range(len(self.cluster.groups)))

    # What holds.

    def state(self, entity: Entity, number: int) -> Admin:
        """As operators have set it."""
        return self.admin.get((entity, number), Admin.UNLOCKED)

    def hosts(self, unit: Unit) -> set[int]:
        """Nodes that carry out its orders."""
        return {unit.nodeid} if unit.nodeid else set(self.units[unit.number].at.values())

    def obstacles(self, unit: Unit, plan: Plan | None = None) -> Iterator[str]:
        """Why it gets no work, in words for people; nothing: it is in service.

        plan: where others are to be, if not as it is planned now.
        """
        node = self.nodes.get(unit.nodeid)
        if not unit.nodeid:
            pass
        elif unit.nodeid in self.strangers:
            yield f"node {unit.node} has another amf.conf"
        elif unit.nodeid not in self.present:
            yield f"node {unit.node} is not there"
        elif node is None or not node.ready:
            yield f"node {unit.node} has not said yet that it is ready"
        elif node.fault:
            yield f"node {unit.node} gets no work: {node.fault}"
        for key in self._scopes(unit) if self.admin else ():
            if key in self.admin:
                names = "the cluster", f"node {unit.node}", "its group", "it"
                name = names[self._scopes(unit).index(key)]
                yield f"{name} is {self.admin[key].name.lower().replace('_', ' ')}"
        if self.units[unit.number].fault:
            yield f"it has failed: {self.units[unit.number].fault}"
        elif not unit.waits and self.units[unit.number].presence not in RUNS:
            yield f"it is {self.units[unit.number].presence.name.lower().replace('_', ' ')}"
        group = self.cluster.groups[unit.group]
        for other in missing(self.cluster, group, unit.nodeid, self.plan if plan is None else plan):
            yield f"{other} is not there"

    def in_service(self, unit: Unit, plan: Plan | None = None) -> bool:
        """It may get work."""
        return next(self.obstacles(unit, plan), None) is None

    def runs(self, unit: Unit) -> bool:
        """Is it to be started, work or no work?"""
        state = self.units[unit.number]
        return (
            not unit.waits
            and bool(unit.nodeid)
            and self.phase is not Phase.GATHERING
            and not state.fault
            and all(self.admin.get(key) is not Admin.LOCKED_INSTANTIATION for key in self._scopes(unit))
        )

    def actives(self, instance: int) -> list[int]:
        """Units that are active for it, and have said so."""
        given = self.given[instance]
        return [unit for unit, one in given.items() if one.role is ACTIVE and one.done]

    # What happens.

    def clean(self, nodeid: int, time: int, why: str) -> None:
        """Nothing runs there."""
        self.drop(nodeid, time, why)
        if nodeid in self.nodes:
            self.nodes[nodeid].ready = True
        if self.phase is Phase.GATHERING and all(node.ready for node in self.nodes.values()):
            self.begin(Phase.STARTING)

    def holds(self, nodeid: int, claimed: Iterable[Claimed], time: int, *, rivals: bool = True) -> None:
        """Nothing runs there but these, which are active unless others are; then they have to stop.

        rivals: all nodes note that they have not yet; those before version 1.3 forget them.
        """
        begins = self.phase is not Phase.WORKING  # so nobody has gone on with what he has claimed
        unleased = self.unleased
        self.clean(nodeid, time, "its executive was started anew")
        if nodeid in unleased:
            self.nodes[nodeid].unleased = True
        for number, stands_by, works in claimed:
            unit = self.cluster.units[number]
            group = self.cluster.groups[unit.group]
            for instance in group.instances if unit.nodeid == nodeid and is_claimable(group) else ():
                others = self.rivals(instance, number)
                doubtful = begins and not any(self.given[instance][other].done for other in others)
                if rivals and doubtful and works and not stands_by:
                    while others:
                        self._has_to_stop(instance, others.pop())
                if stands_by or not (instance in self.leftovers or others):
                    # The partner of a standby is active, for all that anybody here knows.
                    if self.kept is not None and not (stands_by and rivals):
                        self.kept |= {instance}
                    self.plan[instance][number] = STANDBY if stands_by else ACTIVE
                    self._order(instance, number, self.plan[instance][number])
                    if works:
                        self.done(number, instance, self.number, nodeid, time)
                elif rivals:
                    self._has_to_stop(instance, number)

    def _has_to_stop(self, instance: int, unit: int) -> None:
        """Nobody else begins before it has."""
        self.plan[instance].pop(unit, None)
        self._order(instance, unit, QUIESCED)
        self.given[instance][unit].hot = True

    def is_contested(self, instance: int, unit: int) -> bool:
        """It has claimed to be active, and another unit may be, too."""
        return self.phase is not Phase.WORKING or bool(self.rivals(instance, unit))

    def rivals(self, instance: int, unit: int) -> list[int]:
        """Others that may be active for it, where only one is to be."""
        if not is_single(self.cluster.groups[self.cluster.units[unit].group]):
            return []
        return [other for other, one in self.given[instance].items() if one.hot and other != unit]

    def drop(self, nodeid: int, time: int, why: str) -> None:
        """A node is gone for good, and what it had is free."""
        for instance in list(self.leftovers):
            self.gone(instance, nodeid)
        for number, state in enumerate(self.units):
            for place in [place for place, host in state.at.items() if host == nodeid]:
                self.component_is(number, place, nodeid, time, there=False)
        if nodeid not in self.nodes:
            return
        self.nodes[nodeid] = NodeState()
        self.attributes.drop(nodeid)
        for unit in self.cluster.units:
            if unit.nodeid == nodeid:
                self._free(unit, time, why)
                self.units[unit.number] = UnitState()
                self._look(unit.group)

    def component_is(self, unit: int, place: int, nodeid: int, time: int, *, there: bool) -> None:
        """One that others start has registered, or is gone."""
        state = self.units[unit]
        if there:
            state.at[place] = nodeid
        elif state.at.get(place) == nodeid:
            del state.at[place]
        whole = len(state.at) == len(self.cluster.units[unit].components)
        state.presence = Presence.INSTANTIATED if whole else Presence.UNINSTANTIATED
        state.since = time
        for instance, given in list(self.given_to[unit].items()):
            given.waits &= self.hosts(self.cluster.units[unit])
            self._is_done(unit, instance, given, time)
        self.touched.add(unit)
        self._look(self.cluster.units[unit].group)
        self.begin(self.phase)

    def wait_again(self) -> None:
        """Nodes say once more what they have carried out."""
        for unit, instances in enumerate(self.given_to):
            for given in instances.values():
                given.waits = set() if given.done else self.hosts(self.cluster.units[unit])

    def begin(self, phase: Phase) -> None:
        """The start has come so far."""
        if phase > self.phase:
            self.phase = phase
            self.touched |= set(range(len(self.units)))
            self.look_at_all()
        if self.phase is Phase.STARTING and self._all_started():
            self.begin(Phase.WORKING)

    def _all_started(self) -> bool:
        return all(
            self.units[unit.number].presence is Presence.INSTANTIATED or not self.runs(unit)
            for unit in self.cluster.units
        )

    def done(self, unit: int, instance: int, order: int, nodeid: int, time: int) -> None:
        """A unit has carried out an order, as far as it is on this node."""
        given = self.given[instance].get(unit)
        if given is not None and given.order == order:
            given.waits.discard(nodeid)
            self._is_done(unit, instance, given, time)

    def _is_done(self, unit: int, instance: int, given: Given, time: int) -> None:
        if given.waits or given.done or (given.role is ACTIVE and not self.hosts(self.cluster.units[unit])):
            return
        given.done, given.since, self.units[unit].step = True, time, None
        if given.role is not ACTIVE:
            self._cool(instance, given)
        if self.cluster.units[unit].waits:
            replica = self.cluster.units[unit].replica is not None
            self.units[unit].presence = _presence_by(given.role, replica=replica)
        if given.role is NONE:
            self._forget(unit, instance)
        elif given.role is ACTIVE:
            self._tell_active(unit, instance, time)
        elif given.role is STANDBY:
            self._tell(Event(time, Entity.INSTANCE, instance, unit, "standby", STANDBY))
        self._look(self.cluster.instances[instance].group)

    def _cool(self, instance: int, given: Given) -> None:
        """It is not active any more; one that has claimed the same may wait for that."""
        if given.hot:
            given.hot = False
            self.touched.update(unit for unit, one in self.given[instance].items() if one.hot)

    def _tell_active(self, unit: int, instance: int, time: int) -> None:
        self.former.pop(instance, None)
        was = self.was.pop(instance, "")
        text = f"active (was {was})" if was else "active"
        self._tell(Event(time, Entity.INSTANCE, instance, unit, text, ACTIVE))

    def gone(self, instance: int, nodeid: int) -> None:
        """Nothing of a former amf.conf is active there."""
        if instance not in self.leftovers:
            return
        self.leftovers[instance].discard(nodeid)
        if not self.leftovers[instance]:
            del self.leftovers[instance]
        self._look(self.cluster.instances[instance].group)

    def present_is(self, unit: int, presence: Presence, note: str, time: int) -> None:
        """A unit's node says how it is."""
        state = self.units[unit]
        if note:
            self._tell(Event(time, Entity.UNIT, unit, unit, note))
        if presence is not state.presence or note:
            state.presence, state.since, state.note = presence, time, note or state.note
            self._look(self.cluster.units[unit].group)
            self.begin(self.phase)

    def failed(self, unit: int, order: int, why: str, time: int, *, repaired: bool) -> None:
        """Its node has ended all that it had by orders up to this one, and does not try again.

        repaired: it may get work nevertheless.
        """
        one, state = self.cluster.units[unit], self.units[unit]
        if not any(given.order <= order for given in self.given_to[unit].values()):
            return  # it was said twice
        self._free(one, time, why, order)
        state.presence, state.since, state.note = Presence.UNINSTANTIATED, time, why
        state.fault, state.step = "" if repaired else why, None
        self._tell(Event(time, Entity.UNIT, unit, unit, f"failed: {why}"))
        self.failovers += 1
        self._look(one.group)

    def error(self, unit: int, why: str, time: int) -> None:
        """It goes on, and gets no work until that is over."""
        state = self.units[unit]
        state.fault, state.since, state.note = why, time, why
        self._tell(Event(time, Entity.UNIT, unit, unit, why))
        self._look(self.cluster.units[unit].group)
        self.touched.add(unit)

    def node_failed(self, nodeid: int, why: str) -> None:
        """It gets no work until somebody has repaired it."""
        if nodeid in self.nodes:
            self.nodes[nodeid].fault = why
            self.look_at_all()

    def set_state(self, entity: Entity, number: int, state: Admin) -> None:
        """An operator wants it."""
        if state is Admin.UNLOCKED:
            self.admin.pop((entity, number), None)
        else:
            self.admin[entity, number] = state
        self.touched |= set(range(len(self.units)))
        self.look_at_all()

    def hold(self, maintenance: set[int], *, is_news: bool = True) -> None:
        """From now on it is on for these nodes, and no others.

        is_news: else it was ordered before the cluster's start, by nodes that knew who had something then.
        """
        unknown = is_news and self.phase is Phase.GATHERING
        for nodeid, node in self.nodes.items() if self.maintenance - maintenance else ():
            may_have_some = node.ready or nodeid in self.present or unknown
            node.unleased |= self.is_held(nodeid) and may_have_some
        self.maintenance = maintenance
        self.touched |= set(range(len(self.units)))
        self.look_at_all()

    def exchange(self, one: int, other: int) -> None:
        """Two units of a group take each other's place."""
        places = {one: other, other: one}
        group = self.cluster.groups[self.cluster.units[one].group]
        for instance in group.instances:
            self.plan[instance] = {places.get(unit, unit): role for unit, role in self.plan[instance].items()}
        self._look(group.number)

    def adjust(self, group: int) -> None:
        """Give out its work as if nobody had any."""
        for instance in self.cluster.groups[group].instances:
            self.plan[instance] = {}
        self._look(group)

    def repaired(self, unit: int) -> None:
        """Somebody says so."""
        self.units[unit].fault = ""
        self.touched.add(unit)
        self._look(self.cluster.units[unit].group)

    def _free(self, unit: Unit, time: int, why: str, order: int | None = None) -> None:
        """Everything that it has is over, or all up to an order."""
        for instance, given in list(self.given_to[unit.number].items()):
            if order is not None and given.order > order:
                continue
            if given.role is ACTIVE or given.hot:
                self.was[instance] = f"{unit.label}: {why}"
                self.former[instance] = Former(unit.number, False)
                text = f"no longer active: {why}"
                self._tell(Event(time, Entity.INSTANCE, instance, unit.number, text))
            self._forget(unit.number, instance)
            self.plan[instance].pop(unit.number, None)

    def _forget(self, unit: int, instance: int) -> None:
        self._cool(instance, self.given[instance].pop(unit))
        del self.given_to[unit][instance]
        self.touched.add(unit)

    def _tell(self, event: Event) -> None:
        self.events.append(event)
        self.history.append(event)
        if len(self.history) > HISTORY_MAX:
            del self.history[0]

    # What follows.

    def _look(self, group: int) -> None:
        self.waiting[group] = None
        self.waiting.update(dict.fromkeys(self._related.get(group, ())))

    def decide(self) -> None:
        """For some of the groups in which something has changed: a message has been dealt with."""
        if self.decides and self.phase is Phase.WORKING:
            for group in list(self.waiting)[:DECISIONS_A_MESSAGE]:
                del self.waiting[group]
                self._decide(self.cluster.groups[group])
        if self.admin:
            self._end_shutdowns()

    def _is_held(self, unit: int) -> bool:
        return bool(self.maintenance) and self.is_held(self.cluster.units[unit].nodeid)

    def is_held(self, nodeid: int) -> bool:
        """Somebody works on it."""
        return not self.maintenance.isdisjoint((0, nodeid))

    def runs_without_lease(self, nodeid: int) -> bool:
        """What a lost node has does not end by itself."""
        return self.is_held(nodeid) or (nodeid in self.nodes and self.nodes[nodeid].unleased)

    @property
    def unleased(self) -> set[int]:
        """See NodeState."""
        return {nodeid for nodeid, node in self.nodes.items() if node.unleased}

    @property
    def silent(self) -> set[int]:
        """Nodes that are there, and have not said yet what runs on them."""
        return {nodeid for nodeid, node in self.nodes.items() if nodeid in self.present and not node.ready}

    @property
    def unheard(self) -> set[int]:
        """Nodes not heard since the cluster's start that may run something without a lease."""
        absent = self.nodes.keys() - self.present if self.phase is Phase.GATHERING else ()
        return {nodeid for nodeid in absent if self.runs_without_lease(nodeid)}

    def _decide(self, group: Group) -> None:
        if 0 in self.maintenance:
            return
        units = [number for number in group.units if self._counts(self.cluster.units[number])]
        instances = [
            self.cluster.instances[number]
            for number in group.instances
            if self.state(Entity.INSTANCE, number) is Admin.UNLOCKED
        ]
        before = {number: self.plan[number] for number in group.instances}
        given = (one for number in group.instances for one in self.given[number].values())
        if group.adjusts and all(one.done for one in given):
            before = {}
        plan = assign(group, instances, units, before, self.scores(group))
        if any(plan.get(number, {}) != self.plan[number] for number in group.instances):
            self.waiting.update(dict.fromkeys(self._related.get(group.number, ())))
        for number in group.instances:
            self.plan[number] = plan.get(number, {})
            self._arrange(self.cluster.instances[number], single=is_single(group))

    def _counts(self, unit: Unit) -> bool:
        """It is in service, or its node is lost and may still do what it did: that is settled later."""
        if unit.nodeid and self.is_held(unit.nodeid) and unit.nodeid in self.present:
            return bool(self.given_to[unit.number])  # what it has stays, and nothing comes
        if not unit.nodeid or unit.nodeid in self.present:
            return self.in_service(unit)
        node = self.nodes.get(unit.nodeid)
        does = any(given.hot for given in self.given_to[unit.number].values())  # a standby there is of no use
        return node is not None and node.ready and does

    def put_attribute(self, key: Key, value: str | None, time: int, *, if_newer: bool) -> None:
        """An agent says something to all."""
        if self.attributes.put(key, value, time, if_newer=if_newer) and not key.lasting:
            for unit in self.cluster.units:
                if unit.nodeid == key.nodeid and unit.replica is not None:
                    self._look(unit.group)

    def score(self, unit: Unit) -> int | None:
        """Of a replica, by what its agent says; None: it does not want to be active."""
        if unit.replica is None:
            return None
        score = self.attributes.score(unit.nodeid, resource_name(unit.replica.name))
        return score if score is not None and score >= 0 else None

    def scores(self, group: Group) -> Mapping[int, int] | None:
        """Of those that could be promoted now; None for a group without replicas."""
        if self.cluster.units[group.units[0]].replica is None:
            return None
        given = [one for instance in group.instances for one in self.given[instance].items()]
        begins = not any(instance in self.was for instance in group.instances)
        if begins and not all(one.done for _, one in given):
            return {}  # a better one may be about to start
        standing = [unit for unit, one in given if one.role is STANDBY and one.done]
        found = {unit: self.score(self.cluster.units[unit]) for unit in standing}
        return {unit: score for unit, score in found.items() if score is not None}

    def keep(self) -> None:
        """Nothing but what is active here may be so from now on, until somebody knows more."""
        if self.kept is None:
            instances = range(len(self.given))
            self.kept = frozenset(number for number in instances if self._is_here(self.given[number]))

    def keep_all(self) -> None:
        """No other part may have anything."""
        if self.kept is not None:
            self.touched |= set(range(len(self.units)))
        self.kept = None
        self.look_at_all()

    def _is_here(self, units: dict[int, Given]) -> bool:
        hosts = (self.hosts(self.cluster.units[unit]) for unit, given in units.items() if given.hot)
        return any(nodes <= self.present for nodes in hosts)

    def _arrange(self, instance: Instance, *, single: bool) -> None:
        """Give the orders that can be given now; what they wait for brings us here again."""
        group = self.cluster.groups[instance.group]
        plan = {} if self.waits_for(group) else self.plan[instance.number]
        given, held_up = self.given[instance.number], is_held_up(self.cluster, group, self.plan, self.given)
        for unit, one in list(given.items()):
            stays = self._is_held(unit) or (held_up and one.role is ACTIVE)
            if self.hosts(self.cluster.units[unit]) <= self.present and not stays:
                self._cease(instance.number, unit, one, plan.get(unit, NONE))
        plan = {unit: role for unit, role in plan.items() if not self._is_held(unit)}
        for unit, role in plan.items():
            has = given.get(unit)
            others = (self.kept is not None and instance.number not in self.kept) or (
                single
                and (
                    instance.number in self.leftovers
                    or any(one.hot for other, one in given.items() if other != unit)
                )
            )
            if role is ACTIVE and not others and (has is None or has.role is not ACTIVE):
                self._order(instance.number, unit, ACTIVE)
        leads = [given.get(unit) for unit, role in plan.items() if role is ACTIVE]
        led = [one is not None and one.role is ACTIVE and one.done for one in leads]
        if all(led) or (any(led) and group.redundancy is Redundancy.N_WAY_ACTIVE):
            for unit, role in plan.items():
                has = given.get(unit)
                if role is STANDBY and (has is None or (has.role is not STANDBY and has.done)):
                    self._order(instance.number, unit, STANDBY)

    def waits_for(self, group: Group) -> list[str]:
        """Services that it needs, and that do not run or are about to stop."""
        return list(waits_for(self.cluster, group, self.plan, self.given))

    def _cease(self, instance: int, unit: int, given: Given, planned: HaState) -> None:
        if given.role is ACTIVE and planned is not ACTIVE:
            self.was[instance] = f"{self.cluster.units[unit].label}: {self._reason(unit)}"
            self.former[instance] = Former(unit, True)
            self.switchovers += 1
            slowly = self._shuts_down(instance, unit) and not self.cluster.units[unit].waits
            self._order(instance, unit, HaState.QUIESCING if slowly else QUIESCED)
        elif planned is NONE and (given.role is STANDBY or (given.role in STOPPED and given.done)):
            self._order(instance, unit, NONE)

    def _scopes(self, unit: Unit) -> tuple[tuple[Entity, int], ...]:
        """What it belongs to, and itself."""
        return (
            (Entity.CLUSTER, 0), (Entity.NODE, unit.nodeid), (Entity.GROUP, unit.group),
            (Entity.UNIT, unit.number),
        )  # fmt: skip

    def _shuts_down(self, instance: int, unit: int) -> bool:
        keys = (*self._scopes(self.cluster.units[unit]), (Entity.INSTANCE, instance))
        return any(self.admin.get(key) is Admin.SHUTTING_DOWN for key in keys)

    def _end_shutdowns(self) -> None:
        """What was to finish its work is locked when it has."""
        for key in [key for key, state in self.admin.items() if state is Admin.SHUTTING_DOWN]:
            given = (
                one
                for unit in self.cluster.units
                for instance, one in self.given_to[unit.number].items()
                if key in (*self._scopes(unit), (Entity.INSTANCE, instance))
            )
            if not any(one.role is not STANDBY for one in given):
                self.admin[key] = Admin.LOCKED
                self.touched |= set(range(len(self.units)))

    def _reason(self, unit: int) -> str:
        one = self.cluster.units[unit]
        needs = (f"{other} does not run" for other in self.waits_for(self.cluster.groups[one.group]))
        return next(self.obstacles(one), None) or next(needs, "moved")

    def _order(self, instance: int, unit: int, role: HaState) -> None:
        self.number += 1
        given = self.given[instance].get(unit)
        if given is None:
            given = self.given[instance][unit] = self.given_to[unit][instance] = Given(role, self.number)
        given.role, given.order, given.done = role, self.number, False
        given.waits = self.hosts(self.cluster.units[unit])
        given.hot |= role is ACTIVE
        self.touched.add(unit)
        self._is_done(unit, instance, given, given.since)  # if there is nobody left to do it


def is_single(group: Group) -> bool:
    """One unit is active for an instance of it at any time."""
    several = group.redundancy is Redundancy.TWO_N and group.active > 1
    return group.redundancy is not Redundancy.N_WAY_ACTIVE and not several


def is_claimable(group: Group) -> bool:
    """A unit of which something runs can be active for one instance only."""
    return len(group.instances) == 1


def _presence_by(role: HaState, *, replica: bool) -> Presence:
    """Of a unit that runs only as long as it has work; replica: standing by is some."""
    runs = role is ACTIVE or (replica and role is not NONE)
    return Presence.INSTANTIATED if runs else Presence.UNINSTANTIATED
