"""Are the components of a unit well?  Each is checked now and then, unless systemd tells us."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from typing import Any

from aisexec.services.amf.model import Component
from aisexec.services.amf.recovery import asks_systemd
from aisexec.services.amf.starting import Starter
from aisexec.services.amf.surroundings import Passed, Surroundings, Waiting
from aisexec.services.programs import Watched


class Checks:
    """Those of one unit."""

    def __init__(
        self, node: Surroundings, unit: Waiting, starter: Starter, blame: Callable[[Component, str], None]
    ) -> None:
        self._node = node
        self._unit = unit
        self._starter = starter
        self._blame = blame
        self._awaited: dict[int, Component] = {}
        """By the number of the next check's time, or of the check that runs."""
        self._watched: set[str] = set()
        """Components of whose end systemd tells us."""

    def __contains__(self, number: int) -> bool:
        return number in self._awaited

    def clear(self) -> None:
        """Nothing runs any more."""
        self._awaited.clear()
        self._watched.clear()

    def begin(self, component: Component) -> None:
        """From now on: it works."""
        self.go_on(component)
        if component.systemd_unit:
            self._starter.listen(component, self._node.ask(self._unit))

    def pause(self, component: Component) -> None:
        """What comes of a check that is under way does not count."""
        self._awaited = {number: other for number, other in self._awaited.items() if other is not component}

    def go_on(self, component: Component) -> None:
        """The next check comes when its period is over."""
        check = self._starter.here(component).check
        if check is not None and not (component.name in self._watched and asks_systemd(check.argv)):
            self._awaited[self._node.later(self._unit, check.period)] = component

    def end(self, component: Component) -> None:
        """It has ended."""
        self._watched.discard(component.name)
        self.pause(component)

    def is_watched(self, event: Watched, components: Iterable[Component]) -> None:
        """By systemd, or not any more."""
        for component in components:
            if self._starter.started.get(component.name) != event.number:
                continue
            self.pause(component)
            (self._watched.discard if event.problem else self._watched.add)(component.name)
            self.go_on(component)

    def event(self, event: Any, up: Container[str]) -> None:
        """It is time for a check, or one is over.  up: names of the components that run."""
        component = self._awaited.pop(event.number)
        check = self._starter.here(component).check
        if component.name not in up or check is None:
            return
        if isinstance(event, Passed):
            number = self._node.ask(self._unit)
            self._awaited[number] = component
            self._node.programs.run(number, component.name, self._starter.check(component), check.duration)
        elif why := self._starter.complaint(component, event):
            self._blame(component, why)
        else:
            self.go_on(component)
