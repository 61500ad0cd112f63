"""What components are told that take part: their roles, and programs of A.01.01 their readiness, too."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Protocol

from aisexec.services.amf.model import Component, Unit
from aisexec.services.amf.participants import Participants
from aisexec.services.amf.roles import NO_INSTANCE, Task, change, tasks
from aisexec.services.amf.starting import Steps
from aisexec.services.amf.table import Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfNotice, HaState, Readiness

Key = tuple[str, str]
"""A component and a component service instance."""

ACTIVE, STANDBY, QUIESCED, NONE = HaState.ACTIVE, HaState.STANDBY, HaState.QUIESCED, HaState.NONE
WORKING = (ACTIVE, HaState.QUIESCING)
BEGIN = (ACTIVE, STANDBY)
"""With what a program may begin."""


class Node(Protocol):
    """What is needed of the node."""

    table: Table
    participants: Participants

    def expire(self, number: int, seconds: float) -> None:
        """Whoever waits for what has this number gets `Passed` then."""


class Duties:
    """Of one unit's components that are registered here."""

    def __init__(
        self, node: Node, expect: Callable[[Component], int], blame: Callable[[Component, str], None]
    ) -> None:
        """expect: a number for what this component is asked next, and answers, or dies without an answer."""
        self.node = node
        self._expect = expect
        self._blame = blame
        self._has: dict[Key, tuple[Task, HaState]] = {}
        self._ready: set[str] = set()
        """Components that were told that they are in service."""
        self._leaving: dict[Key, HaState] = {}
        """What is taken from whom, who has not answered."""
        self._ceasing: dict[Key, Task] = {}
        """Who was active, was told to be so no longer, and has not answered."""

    @property
    def any(self) -> bool:
        """A component has some, or had until now."""
        return bool(self._has or self._ceasing)

    @property
    def active(self) -> bool:
        """A component may be."""
        return any(True for _ in self._working())

    def works(self, instance: int) -> bool:
        """A component may be active for it."""
        return any(task.instance == instance for task in self._working())

    def _working(self) -> Iterator[Task]:
        yield from self._ceasing.values()
        yield from (task for task, role in self._has.values() if role in WORKING)

    def forget(self, component: str) -> None:
        """It is gone."""
        self._has = {key: has for key, has in self._has.items() if key[0] != component}
        self._ceasing = {key: task for key, task in self._ceasing.items() if key[0] != component}
        self._ready.discard(component)

    def call_off(self, unit: Unit, component: str, number: Callable[[], int]) -> None:
        """It does not answer, and nobody can end it: it is to find this when it goes on."""
        for (name, _), (task, role) in self._has.items():
            if name == component and role in WORKING:
                what = change(self.node.table, unit, task, QUIESCED, is_new=False)
                self.node.participants.set_role(task, QUIESCED, what, number())

    def renumber(self) -> None:
        """Instances have other numbers in another amf.conf, or none."""
        instances = self.node.table.cluster.instances if self._has or self._ceasing else ()
        numbers = {part.name: instance.number for instance in instances for part in instance.parts}

        def anew(task: Task) -> Task:
            return task._replace(instance=numbers.get(task.part.name, NO_INSTANCE))

        self._has = {key: (anew(task), role) for key, (task, role) in self._has.items()}
        self._ceasing = {key: anew(task) for key, task in self._ceasing.items()}

    def interrupted(self) -> None:
        """Nobody waits for answers any more: who was to stop is told again."""
        self._has |= {key: (task, ACTIVE) for key, task in self._ceasing.items()}
        self._ceasing.clear()

    def serves(self, component: str) -> bool:
        """Is it active or standby for something?"""
        return any(key[0] == component and role in (ACTIVE, STANDBY) for key, (_, role) in self._has.items())

    def role(self, component: str, csi: str) -> HaState:
        """As it was told, until it has answered that nothing is assigned any more; NONE without one."""
        key = component, csi
        return self._has[key][1] if key in self._has else self._leaving.get(key, NONE)

    def cease(self, unit: Unit, up: Collection[str], *, serves: bool) -> Steps | None:
        """Who has to stop something next; None: nobody does anything that is not wanted.

        serves: the unit does what the table says; else it has to stop.
        """
        wanted = dict(self._wanted(unit, up)) if serves else {}
        for task, role in reversed(self._has.values()):
            target = wanted.get(_key(task), (task, NONE))[1]
            told_first = role is ACTIVE or (role is STANDBY and self._is_told_readiness(task.component))
            if task.component.on_demand and target is NONE:
                return self._remove(task)
            if role is ACTIVE and target is STANDBY:  # it was ordered while this node was away
                return self._set(unit, task, QUIESCED)
            if told_first and target not in (ACTIVE, STANDBY):
                return self._set(unit, task, target if target is not NONE else QUIESCED)
            if target is NONE:
                return self._remove(task)
        return None

    def take_from(self, component: str) -> Steps:
        """All that it has; has it said that it is active for nothing?"""
        while task := next((task for key, (task, _) in self._has.items() if key[0] == component), None):
            yield from self._remove(task)
        return all(key[0] != component for key in self._ceasing)

    def next(self, unit: Unit, up: Collection[str], *, serves: bool) -> Steps | None:
        """What is to be told next when nobody has to stop anything; None: all know what they have to."""
        told = [one for one in unit.components if one.name in up and self._is_told_readiness(one)]
        serving = bool(told) and serves and self.node.table.in_service(unit)
        for component in told:
            if serving is not (component.name in self._ready):
                return self._set_readiness(component, serving)
        for key, (task, role) in self._wanted(unit, up) if serves else ():
            has = self._has.get(key, (task, NONE))[1]
            # It was started anew since it was ordered to be active, or has not heard that in time.
            never_began = has in (NONE, STANDBY) and role not in BEGIN
            finished = has is QUIESCED and role is HaState.QUIESCING
            if has is not role and not never_began and not finished:
                return self._set(unit, task, role)
        return None

    def _wanted(self, unit: Unit, up: Collection[str]) -> Iterator[tuple[Key, tuple[Task, HaState]]]:
        table = self.node.table
        for instance, given in table.given_to[unit.number].items():
            for task in tasks(unit, table.cluster.instances[instance]):
                rests = task.component.on_demand and given.role is not ACTIVE
                if task.component.aware and task.component.name in up and not rests:
                    yield _key(task), (task, given.role)

    def _is_told_readiness(self, component: Component) -> bool:
        participant = self.node.participants.registered.get(component.name)
        return participant is not None and participant.is_told_readiness

    def _set(self, unit: Unit, task: Task, role: HaState) -> Steps:
        key = _key(task)
        what = change(self.node.table, unit, task, role, is_new=key not in self._has)
        times, number = task.component.times, self._expect(task.component)
        if role not in WORKING and key in self._has and self._has[key][1] in WORKING:
            self._ceasing[key] = task
        self._has[key] = task, role
        sent = self.node.participants.set_role(task, role, what, number)
        what_for = f"to be {role.name.lower()}"
        if not (yield from self._answer(task.component, number, times.set_role, what_for, sent=sent)):
            return
        self._ceasing.pop(key, None)
        if role is HaState.QUIESCING and self._has.get(key, (task, NONE))[1] is role:
            self.node.participants.finishing[number] = end = self._expect(task.component)
            yield from self._answer(task.component, end, times.quiesce, "to finish its work", sent=sent)
            self.node.participants.finishing.pop(number, None)
            if self._has.get(key, (task, NONE))[1] is role:
                self._has[key] = self._has[key][0], QUIESCED

    def _remove(self, task: Task) -> Steps:
        key = _key(task)
        self._leaving[key] = self._has.pop(key)[1]
        try:
            yield from self._take_away(key, task, self._leaving[key])
        finally:
            del self._leaving[key]

    def _take_away(self, key: Key, task: Task, role: HaState) -> Steps:
        if role in WORKING:
            self._ceasing[key] = task
        if self._is_told_readiness(task.component):
            return
        number = self._expect(task.component)
        sent = self.node.participants.remove_role(task, number)
        seconds = task.component.times.remove_role
        if (yield from self._answer(task.component, number, seconds, "to stop", sent=sent)):
            self._ceasing.pop(key, None)

    def _set_readiness(self, component: Component, serving: bool) -> Steps:
        (self._ready.add if serving else self._ready.discard)(component.name)
        state = Readiness.IN_SERVICE if serving else Readiness.OUT_OF_SERVICE
        number = self._expect(component)
        sent = self.node.participants.ask(AmfNotice.READINESS_SET, component.name, number, state=state)
        yield from self._answer(component, number, component.times.set_role, "about its readiness", sent=sent)

    def _answer(self, component: Component, number: int, seconds: float, what: str, *, sent: bool) -> Steps:
        """Wait for it: has it done so?  A component that does not answer has failed."""
        self.node.expire(number, seconds if sent else 0.0)
        event = yield
        error = getattr(event, "error", None)
        if error is None and sent:
            self._blame(component, f"was told {what} and has not answered in {seconds:g} s")
        elif error not in (None, CsError.OK):
            self._blame(component, f"was told {what} and has refused it")
        return error == CsError.OK


def _key(task: Task) -> Key:
    return task.component.name, task.part.name
