"""The units of this node, and who gets what comes of their requests."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple, cast

from aisexec.services.amf.copies import Copies
from aisexec.services.amf.former import Former
from aisexec.services.amf.healthchecks import Waiter
from aisexec.services.amf.leftovers import Leftover
from aisexec.services.amf.messages import Claimed, Function
from aisexec.services.amf.model import Component, Unit
from aisexec.services.amf.notifying import Notice, Notifying
from aisexec.services.amf.participants import Participants
from aisexec.services.amf.recovery import Budget
from aisexec.services.amf.steps import packed
from aisexec.services.amf.surroundings import Answered, Passed, Surroundings
from aisexec.services.amf.table import Table
from aisexec.services.amf.unit import UnitRunner
from aisexec.services.base import Context
from aisexec.services.deadlines import Deadlines
from aisexec.services.programs import Addressed, Command, Ended, Held, Mounted, Ran, Started, Stopped, Watched
from aisexec_ipc.layouts.amf import HaState, Presence

Outcome = Ran | Started | Ended | Watched | Stopped | Addressed | Mounted

REPAIRED, NODE = 1, 2
"""Detail of FAILED: the unit may get work again; its whole node gets none."""


class Place(NamedTuple):
    """Where a component stands in amf.conf."""

    unit: Unit
    component: Component


class LocalUnits:
    """See the module.  `acts` and `must_end` are the engine's to set."""

    def __init__(
        self, context: Context, table: Table, tell: Callable[..., None], changed: Callable[[], None]
    ) -> None:
        """tell: order an operation of all nodes, see messages.pack_op.  changed: something may have ended."""
        self._context = context
        self._tell = tell
        self.changed = changed
        self.table = table
        self.programs = context.machine.programs
        self.for_agents = context.machine.for_agents
        self.notifying = Notifying(context.nodeid, self, tell)
        self.participants = Participants(context)
        self.places: dict[str, Place] = {}
        """All components by their names."""
        self.acts = False
        self.must_end = True
        self._numbers: dict[int, Waiter] = {}
        self._number = 0
        self._times = Deadlines[int](context, lambda number: self.event(Passed(number)))
        self.runners: dict[int, UnitRunner] = {}
        self._removed: list[UnitRunner] = []
        """Units of a former amf.conf that have not ended."""
        self._leftovers: set[Leftover] = set()
        self.copies = Copies(context, self, self._copies_changed)
        self._told_gone: set[int] = set()
        """Instances of which all were told that nothing is left here."""
        self.new: set[str] = set()
        """Units that a reload has brought, and that do not begin yet: see aisexec.services.amf.new_units."""
        self.use(table)
        self.new.clear()
        self.restarts = 0
        self.commands_failed = 0

    def use(self, table: Table) -> None:
        """Another amf.conf: units that are in both go on."""
        own = next((node for node in table.cluster.nodes if node.nodeid == self._context.nodeid), None)
        allowed = own.failovers if own is not None else None
        self._failovers = None if allowed is None else Budget(allowed)
        before = {runner.unit.name: runner for runner in self.runners.values()}
        old, self.table, self.runners = self.table, table, {}
        self.places = {
            component.name: Place(unit, component)
            for unit in table.cluster.units
            for component in unit.components
        }
        for unit in table.cluster.units:
            if unit.nodeid not in (0, self._context.nodeid):
                continue
            runner = before.pop(unit.name, None)
            if runner is None:
                self.new.add(unit.name)
                runner = UnitRunner(unit, self)
            else:
                runner.change(unit)
            self.runners[unit.number] = runner
        former = cast("Surroundings", Former(self, old, list(before.values())))
        for runner in before.values():
            runner.remove(former)
            self._removed.append(runner)
        self._told_gone.clear()

    def tell_again(self) -> None:
        """Others may not have heard what was said."""
        self._told_gone.clear()
        for runner in self.runners.values():
            runner.tell_again()

    def _end_removed(self) -> None:
        """What they did others may do when they have ended."""
        for runner in self._removed:
            runner.look()
        self._removed = [runner for runner in self._removed if runner.busy]
        for instance, nodes in self.table.leftovers.items() if not self.ends_removed else ():
            if self._context.nodeid in nodes and instance not in self._told_gone:
                self._told_gone.add(instance)
                self._tell(Function.GONE, instance=instance)

    @property
    def ends_removed(self) -> bool:
        """Something runs that is not in the file any more."""
        return bool(self._leftovers) or any(runner.busy for runner in self._removed)

    @property
    def busy(self) -> bool:
        """Something runs, or may."""
        return bool(self._leftovers) or self.copies.any or any(
            runner.busy for runner in (*self.runners.values(), *self._removed)
        )

    @property
    def has_work(self) -> bool:
        """Something runs, or is to run."""
        return self.busy or any(
            runner.wants_any
            or any(given.role is HaState.ACTIVE for given in self.table.given_to[unit].values())
            for unit, runner in self.runners.items()
        )

    def look(self, units: Iterable[int]) -> None:
        """Something has changed for these, of any node."""
        for unit in units:
            if unit in self.runners:
                self.runners[unit].look()

    def look_at_all(self) -> None:
        """The ring, or what may be done."""
        self.look(list(self.runners))
        self._end_removed()

    def has_left(self, component: str, why: str) -> None:
        """A program is registered no more that a unit of a former amf.conf had."""
        for runner in self._removed:
            for one in (one for one in runner.unit.components if one.name == component):
                runner.unregistered(one, why)
        self._end_removed()
        self.changed()

    def restart(self, units: Iterable[int]) -> None:
        """What runs of these is ended and started again."""
        for unit in units:
            if unit in self.runners:
                self.runners[unit].restart()

    def event(self, event: Outcome | Passed | Answered) -> None:
        """What came of a request."""
        self.commands_failed += isinstance(event, Ran) and bool(event.status or event.timed_out)
        lasts = isinstance(event, Watched) or (isinstance(event, Started | Addressed) and not event.problem)
        waiter = self._numbers.get(event.number) if lasts else self._numbers.pop(event.number, None)
        if waiter is not None:
            waiter.event(event)
            self._end_removed()
            self.changed()

    def notice(self, notice: Notice) -> tuple[str, Command, float] | None:
        """See Notifying."""
        own = (runner.notice(notice) for runner in self.runners.values() if _is_beside(runner, notice.actor))
        return next(own, None)

    def finish(self, number: int) -> None:
        """Who waits for this goes on."""
        self.event(Passed(number))

    def blame(self, place: Place, why: str, recovery: int) -> None:
        """Something is wrong with a component of this node."""
        runner = self.runners.get(place.unit.number)
        if runner is not None:
            runner.blame(place.component, why, recovery)
            runner.look()

    def resume(self, held: Iterable[Held]) -> None:
        """An executive before this one has left this running."""
        by_unit: dict[int, dict[str, Held]] = {}
        for one in held:
            place = self.places.get(one.component)
            if place is not None and place.unit.number in self.runners:
                by_unit.setdefault(place.unit.number, {})[one.component] = one
            else:
                self._leftovers.add(Leftover(one.component, self, self._leftovers.discard))
        for unit, components in by_unit.items():
            self.runners[unit].resume(components)
        if self._leftovers:
            self.new |= {runner.unit.name for unit, runner in self.runners.items() if unit not in by_unit}

    @property
    def units_up(self) -> list[Claimed]:
        """Those of which something runs; programs that others have started are told of by themselves."""
        stuck = self.copies.stuck
        copied = (self.places[name].unit.number for name in stuck)
        found = {unit: Claimed(unit, stands_by=False, works=False) for unit in copied}
        own = (runner.claimed for runner in self.runners.values() if runner.unit.nodeid)
        return sorted((found | {one.unit: one for one in own if one is not None}).values())

    def look_for_copies(self) -> None:
        """Nothing was started by a guard; has somebody else?"""
        self.copies.look(place for runner in self.runners.values() for place in runner.places())

    def _copies_changed(self) -> None:
        if self.acts:
            self.look_at_all()
        self.changed()

    def claimed(self) -> None:
        """All know what runs here."""
        for runner in self.runners.values():
            runner.claim_heard()

    def clean(self) -> None:
        """The guard has ended everything."""
        self._leftovers.clear()
        self._numbers = {
            number: waiter for number, waiter in self._numbers.items() if not isinstance(waiter, UnitRunner)
        }
        for runner in (*self.runners.values(), *self._removed):
            runner.ended_by_guard()

    # For units, see aisexec.services.amf.unit.Surroundings.

    @property
    def nodeid(self) -> int:
        return self._context.nodeid

    @property
    def now(self) -> float:
        return self._context.now

    def has_copy(self, unit: Unit) -> bool:
        return self.copies.any and not self.copies.stuck.isdisjoint(one.name for one in unit.components)

    def use_copy(self, component: Component) -> None:
        self.copies.leave(component.name)

    def has_followers(self, unit: Unit) -> bool:
        groups = self.table.cluster.groups
        users = (groups[one.unit.group] for one in self.runners.values() if one.is_active and one.busy)
        return any(unit.group in user.needs and unit.group in user.beside for user in users)

    def is_needed(self, unit: Unit) -> bool:
        groups = self.table.cluster.groups
        return any(
            unit.group in groups[other.unit.group].needs and other.busy for other in self.runners.values()
        )

    def has_to_end(self, component: str) -> bool:
        place = self.places.get(component)
        runner = None if place is None else self.runners.get(place.unit.number)
        return bool(place and runner and component in runner.up and runner.proxied.has(*place))

    def lacks(self, unit: Unit) -> bool:
        needs = self.table.cluster.groups[unit.group].needs
        others = (other for other in self.runners.values() if other.unit.group in needs)
        return bool(needs) and any(other.is_active and not other.is_reliable for other in others)

    def look_at_users(self, unit: Unit) -> None:
        groups = self.table.cluster.groups
        for other in list(self.runners.values()):
            if unit.group in groups[other.unit.group].needs:
                other.look()

    def number(self) -> int:
        # Programs that an executive before this one has started have lower numbers.
        self._number = max(self._number + 1, int(self._context.now * 1e6))
        return self._number

    def ask(self, waiter: Waiter) -> int:
        number = self.number()
        self._numbers[number] = waiter
        return number

    def expect_exit(self, number: int, waiter: Waiter) -> None:
        self._numbers[number] = waiter

    def forget(self, number: int) -> None:
        self._numbers.pop(number, None)

    def later(self, waiter: Waiter, seconds: float) -> int:
        number = self.ask(waiter)
        self._times.set(seconds, number)
        return number

    def expire(self, number: int, seconds: float) -> None:
        self._times.set(seconds, number)

    def component_is(self, unit: int, place: int, *, there: bool) -> None:
        presence = Presence.INSTANTIATED if there else Presence.UNINSTANTIATED
        self._tell(Function.PRESENCE, unit=unit, instance=place + 1, detail=presence)

    def done(self, unit: int, instance: int, order: int) -> None:
        self._tell(Function.DONE, unit=unit, instance=instance, number=order)

    def waits(self, unit: Unit, place: int, *, ending: bool) -> None:
        instance = self.table.cluster.groups[unit.group].instances[0]
        detail = packed(place, ending=ending)
        self._tell(Function.DONE, unit=unit.number, instance=instance, detail=detail)

    def present_is(self, unit: int, presence: Presence, note: str) -> None:
        self.restarts += presence is Presence.RESTARTING
        self._tell(Function.PRESENCE, unit=unit, detail=presence, text=note)

    def failed(self, unit: int, why: str, *, repaired: bool, node: bool = False) -> None:
        if self._failovers is not None and not self._failovers.take(self.now):
            node = True
        order = max((given.order for given in self.table.given_to[unit].values()), default=0)
        detail = REPAIRED * repaired + NODE * node
        self._tell(Function.FAILED, unit=unit, number=order, detail=detail, text=why)

    def repaired(self, unit: int) -> None:
        self._tell(Function.ERROR, unit=unit)


def _is_beside(runner: UnitRunner, unit: Unit) -> bool:
    return runner.unit.group == unit.group
