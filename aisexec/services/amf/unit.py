"""A unit on its own node: it looks at what is wanted, does the next step towards it, and looks again.

A step is a generator that waits where it says `yield`; what it is resumed with is what came of the last thing
that it has asked for.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from aisexec.services.amf import duties
from aisexec.services.amf.checks import Checks
from aisexec.services.amf.limits import STEPS_AT_ONCE_MAX
from aisexec.services.amf.messages import Claimed
from aisexec.services.amf.model import Component, Kind, Recovery, Unit
from aisexec.services.amf.notifying import Notice
from aisexec.services.amf.proxied import Proxied
from aisexec.services.amf.recovery import HOPE_FIRST, Escalation, Fault, ending
from aisexec.services.amf.roles import short
from aisexec.services.amf.starting import Starter, Steps
from aisexec.services.amf.steps import MOMENT
from aisexec.services.amf.surroundings import Gone, Surroundings
from aisexec.services.amf.table import Given
from aisexec.services.programs import Command, Ended, Held, Watched
from aisexec_ipc.layouts.amf import AmfNotice, HaState, Presence

NEEDED_YET = 0.05
"""Seconds until it is looked whether those have ended that need something."""

STOP_AGAIN = 5.0
"""Seconds until what could not be ended is ended once more."""


STAYS = (HaState.ACTIVE, HaState.STANDBY, HaState.QUIESCED, HaState.QUIESCING)
"""Roles with which that goes on which runs on standbys, too."""

COMES_BACK = (Kind.COMMANDS, Kind.AGENT, Kind.MOUNT)
"""Components that an operator can start, too."""

PROMOTED = "+"
"""Ends the key of a component that is promoted."""

OF_NODES = (
    Recovery.NODE_SWITCHOVER, Recovery.NODE_FAILOVER, Recovery.NODE_FAILFAST, Recovery.CLUSTER_RESET,
)  # fmt: skip
"""Recoveries after which the whole node gets no work."""


class Unwanted(Exception):
    """What is being started is not wanted any more."""


class Postponed(Exception):
    """What was to end stays, since somebody works on the node now."""


def _nothing() -> Steps:
    """Until something has changed."""
    yield


class UnitRunner:
    """One unit."""

    def __init__(self, unit: Unit, node: Surroundings) -> None:
        self.unit = unit
        self._components = unit.components
        """Those that run; others come with another amf.conf."""
        self._node = node
        self.up: set[str] = set()
        """Names of components that run, or may."""
        self._escalation = Escalation(node.table.cluster.groups[unit.group])
        self._pause_of_hope = HOPE_FIRST
        self._starter = Starter(unit, node, self._expect, self._pause, self._fault_of)
        self._checks = Checks(node, self, self._starter, self.blame)
        self.duties = duties.Duties(node, self._expect_answer, self.blame)
        self.proxied = Proxied(node, self.duties, self._expect_answer, self._fault_of)
        self._reset()

    def _reset(self) -> None:
        self.up.clear()
        self._checks.clear()
        self._strange: set[str] = set()
        """Components that run, but not as amf.conf has them."""
        self._resumed: list[Component] = []
        """Those that are not looked after yet."""
        self._faults: dict[str, Fault] = {}
        """By component, until it has ended."""
        self.given_up = ""
        """Why it has failed for good; until all nodes know that."""
        self._repaired = False
        self._before_start = 0.0
        """Seconds to wait, since something has failed."""
        self._hope = 0
        """Number of the time when it is tried again after all."""
        self._told: dict[int, int] = {}
        """Orders that all were told to be carried out."""
        self._ending = ""
        """The component that is being ended."""
        self._awaited = 0
        self._asked = ""
        """The component that is to answer, if that is what is waited for."""
        self._to_restart = False
        self._only_a_copy = False
        """It has claimed what others have started, and has not gone on with it."""
        self.is_reliable = False
        """All of it runs, or only some steps are started again: those that need it may run."""
        self._slow = 0
        """Number of the time from which on what is being started, or ended, takes long."""
        self._starting: Component | None = None
        self._presence: Presence | None = None
        """As all were told, and have not heard yet."""
        self._resuming = False
        self._steps_at_once = 0
        self._starter.promoted = ""
        self._steps = self._live()
        next(self._steps)

    # What comes from outside.

    def look(self) -> None:
        """Something may have changed."""
        if self._resuming:
            return
        if self._starting and self._may() is not None and not self._can_go_on(self._starting):
            self._awaited = 0
            self._resume(None, Unwanted())
        elif not self._awaited:
            self._resume(None)
        elif self._starting and self._may():
            self._tell_done(begun=False)

    def event(self, event: Any) -> None:
        """What came of something."""
        if event.number == self._awaited:
            self._awaited = 0
            self._resume(event)
        elif isinstance(event, Ended):
            self._has_ended(event)
        elif isinstance(event, Watched):
            self._checks.is_watched(event, self._components)
        elif event.number in self._checks:
            self._checks.event(event, self.up)
        elif event.number == self._slow:
            self._tell_step()
        elif event.number == self._hope:
            self._hope = 0
            self._node.repaired(self.unit.number)
        self.look()

    def ended_by_guard(self) -> None:
        """Nothing of it runs any more, but for what others have started."""
        left = {component.name for component in self._components if component.kind is Kind.EXTERNAL} & self.up
        self._steps.close()
        for name in self.up - left:
            self.duties.forget(name)
        self.duties.interrupted()
        self._reset()
        self.up |= left

    def resume(self, held: Mapping[str, Held]) -> None:
        """Components run that an executive before this one has started."""
        for component in self._components:
            if component.name not in held:
                continue
            _, key, number = held[component.name]
            self.up.add(component.name)
            if key.removesuffix(PROMOTED) == component.key:
                if key.endswith(PROMOTED):
                    self._starter.promoted = component.name
                self._starter.started[component.name] = number
                self._node.expect_exit(number, self)
                self._resumed.append(component)
            else:
                self._strange.add(component.name)

    def places(self) -> Iterator[tuple[Component, Starter]]:
        """Its components, and who knows how to ask for them."""
        for component in self._components:
            yield component, self._starter

    @property
    def busy(self) -> bool:
        """Something of it runs that has to end, or is active."""
        return self._runs_ours or self.duties.active

    @property
    def is_whole(self) -> bool:
        """All of it runs, as amf.conf has it."""
        return not self._strange and all(component.name in self.up for component in self._components)

    @property
    def claimed(self) -> Claimed | None:
        """What it does, for nodes that do not know; None: nothing that another unit could be doing, too."""
        takes_part = not (self.unit.waits or self._strange)
        if not self.busy or (takes_part and not self.duties.any):
            return None
        active = self.duties.active if takes_part else self._replica is None or bool(self._starter.promoted)
        under_way = self._starting is not None or bool(self._ending)
        return Claimed(self.unit.number, not active, self.is_whole and not under_way)

    def claim_heard(self) -> None:
        """All nodes know that, and forget with it that this runs: in maintenance nothing else tells them."""
        self._only_a_copy = not self.up and self._node.has_copy(self.unit)
        if not self.unit.waits and self._runs_ours and self.is_whole:
            self._tell_presence(Presence.INSTANTIATED)

    @property
    def _runs_ours(self) -> bool:
        return any(one.name in self.up for one in self._components if self._is_ours(one))

    def _is_ours(self, component: Component) -> bool:
        """To start and to end."""
        return component.kind is not Kind.EXTERNAL or self.proxied.has(self.unit, component)

    @property
    def is_active(self) -> bool:
        """It is to be, for something."""
        return any(given.role is HaState.ACTIVE for given in self._given().values())

    @property
    def wants_any(self) -> bool:
        """A component is to run that we start."""
        return any(map(self._wants, self._components))

    def registered(self, component: Component) -> None:
        """Its program takes part from now on."""
        if not self._is_ours(component):
            self.up.add(component.name)
            self._tell_there(component, there=True)
        self.look()

    def unregistered(self, component: Component, why: str) -> None:
        """It does not any more."""
        self.duties.forget(component.name)
        if component.kind is Kind.EXTERNAL:
            self.up.discard(component.name)
            self._faults.pop(component.name, None)
            self._tell_there(component, there=False)
        elif component.name in self.up and component.name != self._ending:
            self.blame(component, why)
        self._will_not_answer(component)
        self.look()

    def _tell_there(self, component: Component, *, there: bool) -> None:
        """By its place in the newest amf.conf."""
        for place, one in enumerate(self.unit.components):
            if one.name == component.name:
                self._node.component_is(self.unit.number, place, there=there)

    def _will_not_answer(self, component: Component) -> None:
        if self._awaited and self._asked == component.name:
            self._node.forget(self._awaited)
            self._awaited = 0
            self._resume(Gone())

    def blame(self, component: Component, why: str, recovery: int = Recovery.NO_RECOMMENDATION) -> None:
        """Something is wrong with it."""
        if component.promotes and component.name != self._starter.promoted:
            recovery = Recovery.COMPONENT_RESTART  # nobody has to take over
        if component.name in self.up:
            held = self._node.table.is_held(self.unit.nodeid) and component.kind in COMES_BACK
            self._faults.setdefault(component.name, Fault(component, why, Recovery(recovery), held))
            if not (component.name == self._ending and component.kind is Kind.EXTERNAL):  # its proxy answers
                self._will_not_answer(component)

    def change(self, unit: Unit) -> None:
        """amf.conf says something else of it."""
        if self.unit.group != unit.group or self.unit.components != unit.components:
            self._escalation = Escalation(self._node.table.cluster.groups[unit.group])
        self.unit = self._starter.unit = unit
        self.duties.renumber()

    def remove(self, node: Surroundings) -> None:
        """amf.conf does not have it any more.  node: see aisexec.services.amf.former."""
        self._node = self.duties.node = self._starter.node = node

    def restart(self) -> None:
        """An operator wants it."""
        self._to_restart = self._runs_ours
        self.look()

    def notice(self, notice: Notice) -> tuple[str, Command, float] | None:
        """For its replica, if that runs and its agent wants to be told."""
        replica = self._replica
        if replica is None or replica.name not in self.up or self._starting is replica:
            return None
        told = self._starter.notice(replica, notice)
        return told and (replica.name, *told)

    def tell_again(self) -> None:
        """Others may not have heard what was said."""
        self._told.clear()
        self._presence = None
        known = self._node.table.units[self.unit.number].at
        for place, component in enumerate(self._components):
            there = component.name in self.up
            if not self._is_ours(component) and there is not (known.get(place) == self._node.nodeid):
                self._node.component_is(self.unit.number, place, there=there)
        if self.given_up:
            self._node.failed(self.unit.number, self.given_up, repaired=self._repaired)
        self._see_to_hope()

    def heard_failed(self) -> None:
        """All nodes know that it has failed."""
        self.given_up = ""
        if not (self._repaired or self._node.table.units[self.unit.number].fault):
            self._before_start = self._pause_of_hope  # it had no work that others could take over
        self._see_to_hope()
        self.look()

    def _see_to_hope(self) -> None:
        """What is left out because it has failed is tried again some time."""
        ours = all(map(self._is_ours, self._components))
        if ours and not self._hope and self._node.table.units[self.unit.number].fault:
            self._hope = self._node.later(self, self._pause_of_hope)

    def heard_presence(self, presence: int) -> None:
        """All nodes know what they were told."""
        if presence == self._presence:
            self._presence = None

    def _resume(self, event: Any, error: Exception | None = None) -> None:
        self._resuming, self._steps_at_once = True, 0
        try:
            if error is None:
                self._steps.send(event)
            else:
                self._steps.throw(error)
        finally:
            self._resuming = False

    # What is wanted.

    def _given(self) -> dict[int, Given]:
        return self._node.table.given_to[self.unit.number]

    def _may(self) -> bool | None:
        """Does it do what the table says, or has it to end?  None: it stays as it is."""
        if self._node.must_end or self.given_up:
            return False
        if not self._node.acts or self._node.table.is_held(self.unit.nodeid):
            return None
        if self.unit.name in self._node.new:
            return None
        return True

    def _wants(self, component: Component) -> bool:
        """Is it to run?"""
        if not self._may() or not self._is_ours(component):
            return False
        if component.aware:
            return self._node.table.runs(self.unit)
        if self._node.lacks(self.unit):
            return False
        instances = self._node.table.cluster.instances
        begins = duties.BEGIN if component.standby else (HaState.ACTIVE,)
        roles = STAYS if component.standby and component.name in self.up else begins
        return any(
            given.role in roles and component.instance in ("", instances[number].label)
            for number, given in self._given().items()
        )

    def _can_start(self, component: Component) -> bool:
        """It is wanted, and what it needs works."""
        needs = self._components[: self._components.index(component)] if self.unit.in_order else ()
        return self._wants(component) and not any(one.name in self._faults for one in needs)

    def _can_go_on(self, component: Component) -> bool:
        """An agent's start is waited for: its stop would find nothing to stop yet."""
        return component.kind is Kind.AGENT or self._can_start(component)

    def _live(self) -> Steps:
        while True:
            self._steps_at_once += 1
            with suppress(Postponed):
                yield from self._next() or self._rest()
            if self._steps_at_once > STEPS_AT_ONCE_MAX:
                yield from self._pause(NEEDED_YET)

    def _rest(self) -> Steps:
        self._confirm()
        if self.up and not self.is_reliable:
            self.is_reliable = True
            self._node.look_at_users(self.unit)
        yield

    def _next(self) -> Steps | None:
        """The next step; None: all is as it should be."""
        may = self._may()
        if may is None:
            return None
        if self._components != self.unit.components or (self._to_restart and may):
            by_operator, self._to_restart = self._to_restart, False
            if self._runs_ours:
                return self._restart_all() if by_operator else self._end_all()
            self._components = self.unit.components
            self._faults.clear()
        if self._faults:
            first = next(one for one in self._components if one.name in self._faults)
            return self._recover(self._faults[first.name])
        if self._strange:
            return self._end_from(next(one for one in self._components if one.name in self._strange))
        if self._resumed:
            return self._take_up(self._resumed.pop())
        if self._node.must_end and self._node.is_needed(self.unit):
            return None
        if may and self.up and not self.is_active and self._node.has_followers(self.unit):
            return self._pause(NEEDED_YET)  # the table sees to the order, unless it has a rival for this
        for component in reversed(self._components):
            if component.name in self.up and self._is_ours(component) and not self._wants(component):
                return self._demote_before(component) or self._end(component)
            if component.name == self._starter.promoted and not self.is_active:
                return self._demote(component)
        if (step := self.duties.cease(self.unit, self.up, serves=may)) is not None:
            return step
        if may and self._waits_for_rival:
            return _nothing()
        if may:
            self._tell_done(begun=False)
        for component in self._components:
            if component.name not in self.up and self._wants(component):
                return self._bring_up(component)
            if component.promotes and may and self.is_active and not self._starter.promoted:
                return self._promote(component)
        return None if self.unit.waits else self.duties.next(self.unit, self.up, serves=may)

    @property
    def _waits_for_rival(self) -> bool:
        """What it has claimed another unit may do; or it is to stop, and a copy of it has not."""
        for instance, given in self._given().items():
            if given.done and given.hot and self._node.table.rivals(instance, self.unit.number):
                return True  # by a table that was out of date
            if given.done or not (given.hot and self.unit.waits):
                continue
            if given.role is not HaState.ACTIVE:
                return self._node.has_copy(self.unit)
            if self._node.table.is_contested(instance, self.unit.number):
                return True
            if self._only_a_copy and self._node.table.kept is not None:
                return True  # that it does not end here says nothing of the partner
        return False

    def _confirm(self) -> None:
        """Nothing is left to do."""
        external = not self.unit.nodeid
        if not self._may() or (external and not self.up):
            return
        presence = Presence.INSTANTIATED if self.up else Presence.UNINSTANTIATED
        known = self._presence or self._node.table.units[self.unit.number].presence
        follows = self.unit.waits and known is not Presence.RESTARTING  # from what is ordered
        if not (external or follows) and presence is not known:
            self._tell_presence(presence)
        self._tell_done(begun=True)

    def _tell_presence(self, presence: Presence, note: str = "") -> None:
        self._presence = presence
        self._node.present_is(self.unit.number, presence, note)

    def _tell_done(self, *, begun: bool) -> None:
        """Of the orders; begun: also of those to do something.

        Who has stopped says so at once, whatever is being started here: others wait for that.
        """
        for instance, given in self._given().items():
            ceases = given.role not in (HaState.ACTIVE, HaState.STANDBY) and not self._works(instance)
            if (begun or ceases) and not given.done and self._told.get(instance) != given.order:
                self._told[instance] = given.order
                self._node.done(self.unit.number, instance, given.order)

    def _works(self, instance: int) -> bool:
        """May something of it be active for this?"""
        left = any(one.name in self.up and not one.aware and not self._wants(one) for one in self._components)
        return left or bool(self._faults or self._starter.promoted) or self.duties.works(instance)

    def _tell_step(self) -> None:
        self._slow = 0
        name = self._ending or (self._starting.name if self._starting else "")
        places = [place for place, one in enumerate(self.unit.components) if one.name == name]
        if places:
            self._node.waits(self.unit, places[0], ending=bool(self._ending))

    def _expect_slowness(self) -> None:
        self._node.forget(self._slow)
        self._slow = self._node.later(self, MOMENT) if len(self._components) > 1 else 0

    # Steps.

    def _bring_up(self, component: Component) -> Steps:
        self._starting = component
        self._expect_slowness()
        try:
            why = ""
            for attempt in range(component.attempts + component.late_attempts):
                if attempt >= component.attempts:
                    self._before_start = max(self._before_start, component.pause)
                if self._before_start:
                    pause, self._before_start = self._before_start, 0.0
                    yield from self._pause(pause)
                self.up.add(component.name)
                self._node.use_copy(component)
                self._only_a_copy = False
                starter = self.proxied if component.kind is Kind.EXTERNAL else self._starter
                why = yield from starter.start(component)
                if not why:
                    self._keep(component)
                    self._checks.begin(component)
                    return
                self._starting = None
                yield from self._end(component)
                self._before_start = self._escalation.before_start(self._node.now)
                self._starting = component
                if not self._wants(component):
                    return
            self._starting = None
            yield from self._give_up(f"{short(component.name)} does not start: {why}")
        except Unwanted:
            pass
        finally:
            self._starting = None

    def _take_up(self, component: Component) -> Steps:
        if component.name in self.up:
            yield from self._starter.look_again(component)
            self._checks.begin(component)

    def _restart_all(self) -> Steps:
        self._tell_presence(Presence.RESTARTING, "started again by an operator")
        yield from self._end_all()

    def _recover(self, fault: Fault) -> Steps:
        """As far as it takes."""
        if not self._is_ours(fault.component):
            del self._faults[fault.component.name]
            self.duties.call_off(self.unit, fault.component.name, self._node.number)
            self._node.participants.registered.pop(fault.component.name, None)
            self.unregistered(fault.component, fault.why)
            return
        if fault.may_be_over and not (yield from self._starter.still_wrong_with(fault.component)):
            del self._faults[fault.component.name]
            self._checks.begin(fault.component)
            return
        why = f"{short(fault.component.name)} {fault.why}"
        recovery = self._escalation.next(fault, self._node.now)
        if recovery not in (Recovery.COMPONENT_RESTART, Recovery.APPLICATION_RESTART):
            yield from self._give_up(why, node=recovery in OF_NODES)
            return
        self._before_start = self._escalation.before_start(self._node.now)
        alone = recovery is Recovery.COMPONENT_RESTART
        what = "it is" if alone else "all is"
        self._tell_presence(Presence.RESTARTING, f"{why}; {what} started again")
        yield from self._end_from(fault.component) if alone else self._end_all()

    def _fault_of(self, component: Component) -> str:
        return self._faults[component.name].why if component.name in self._faults else ""

    def _give_up(self, why: str, *, node: bool = False) -> Steps:
        """node: nothing else is to run here either."""
        yield from self._end_all()
        self._repaired = self._escalation.repairs(self._node.now)
        if not self._repaired:
            self._pause_of_hope = self._escalation.before_hope(self._node.now)
            why = f"{why}; tried again after {self._pause_of_hope:g} s"
        if not self._given():
            self._tell_presence(Presence.INSTANTIATION_FAILED, why)
        self.given_up = why
        self._node.failed(self.unit.number, why, repaired=self._repaired, node=node)

    def _stand_down(self) -> Steps:
        """Those that need it end first."""
        self.is_reliable = False
        self._node.look_at_users(self.unit)
        while self._node.is_needed(self.unit):
            yield from self._pause(NEEDED_YET)

    def _end_all(self) -> Steps:
        yield from self._stand_down()
        yield from self._end_each(self._components)

    def _end_from(self, first: Component) -> Steps:
        """With what needs it."""
        if first.kind is Kind.MOUNT:
            yield from self._stand_down()
        place = self._components.index(first)
        yield from self._end_each(self._components[place:] if self.unit.in_order else (first,))

    def _end_each(self, components: Sequence[Component]) -> Steps:
        """The last one first."""
        for component in reversed(components):
            if component.name in self.up and self._is_ours(component):
                self._postpone_in_maintenance()
                if self._replica in components and (step := self._demote_before(component)) is not None:
                    yield from step
                    self._postpone_in_maintenance()
                if component.name in self.up:
                    yield from self._end(component)

    def _postpone_in_maintenance(self) -> None:
        if self._node.table.is_held(self.unit.nodeid) and self._may() is None:
            raise Postponed

    def _keep(self, component: Component) -> None:
        """It goes on without this executive, but for programs that have registered: they lose it, too."""
        if not component.aware:
            promoted = component.name == self._starter.promoted
            self._node.programs.keep(component.name, component.key + PROMOTED * promoted)

    def _promote(self, component: Component) -> Steps:
        self._checks.pause(component)
        if why := (yield from self._starter.change_role(component, "promote")):
            self.blame(component, f"was to be promoted: {why}")
        else:
            self._keep(component)
            self._checks.go_on(component)

    def _demote(self, component: Component) -> Steps:
        """Who does not stand by then is ended, and started anew."""
        self._checks.pause(component)
        if (yield from self._starter.change_role(component, "demote")):
            self._starter.promoted = ""
            yield from self._end(component)
        else:
            self._keep(component)
            self._checks.go_on(component)

    def _demote_before(self, component: Component) -> Steps | None:
        """It is done before this ends: others reach it at its address until then."""
        replica = self._replica
        first = replica is not None and (component is replica or component.kind is Kind.ADDRESS)
        return self._demote(replica) if first and replica is not None and self._starter.promoted else None

    @property
    def _replica(self) -> Component | None:
        return next((one for one in self._components if one.promotes), None)

    def _end(self, component: Component) -> Steps:
        """It takes as long as it takes: nobody else may be active before."""
        if self._node.must_end and not self._fault_of(component):
            yield from self._end_those_behind(component)
        self._ending = component.name
        self._expect_slowness()
        self._node.programs.keep(component.name, "")
        end = self._starter.end_strange if component.name in self._strange else self._starter.end
        if component.kind is Kind.EXTERNAL:
            end = self.proxied.end
        elif component.name in self._node.participants.registered and not self._fault_of(component):
            yield from self._say_goodbye(component)
        told = False
        while why := (yield from end(component)):
            if not told:
                text = f"{short(component.name)} cannot be ended: {why}"
                self._tell_presence(Presence.TERMINATION_FAILED, text)
                told = True
            yield from self._pause(STOP_AGAIN)
        self.up.discard(component.name)
        self.duties.forget(component.name)
        self._ending = ""
        self._strange.discard(component.name)
        self._checks.end(component)
        self._faults.pop(component.name, None)

    def _end_those_behind(self, proxy: Component) -> Steps:
        """Nobody else could end them; those of other units are being ended, and have some time."""
        behind = self._node.participants.behind(proxy.name)
        yield from self._end_each([one for one in self._components if one.name in behind])
        until = self._node.now + proxy.times.end
        while any(map(self._node.has_to_end, behind)) and self._node.now < until:
            yield from self._pause(NEEDED_YET)

    def _say_goodbye(self, component: Component) -> Steps:
        number = self._expect_answer(component)
        sent = self._node.participants.ask(AmfNotice.TERMINATE, component.name, number)
        self._node.expire(number, component.times.end if sent else 0.0)
        yield

    def _expect(self) -> int:
        self._awaited, self._asked = self._node.ask(self), ""
        return self._awaited

    def _expect_answer(self, component: Component) -> int:
        number, self._asked = self._expect(), component.name
        return number

    def _pause(self, seconds: float) -> Steps:
        self._awaited = self._node.later(self, seconds)
        yield

    def _has_ended(self, event: Ended) -> None:
        for component in self._components:
            left_behind = component.aware and not event.status
            if self._starter.started.get(component.name) == event.number and not left_behind:
                self.blame(component, ending(event))
