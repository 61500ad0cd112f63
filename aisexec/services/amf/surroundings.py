"""What a unit needs of its node, and what comes back to it from there."""

from __future__ import annotations

from collections.abc import Set
from typing import Any, NamedTuple, Protocol

from aisexec.services.amf import duties, starting
from aisexec.services.amf.model import Component, Unit
from aisexec_ipc.layouts.amf import Presence


class Passed(NamedTuple):
    """A time that was waited for has passed."""

    number: int


class Answered(NamedTuple):
    """A program has answered an invocation."""

    number: int
    error: int


class Gone(NamedTuple):
    """Who was to answer is not there any more."""


class Waiting(Protocol):
    """A unit, as far as it waits for something."""

    def event(self, event: Any) -> None:
        """What came of it."""


class Surroundings(starting.Node, duties.Node, Protocol):
    """What a unit needs of its node."""

    @property
    def nodeid(self) -> int: ...
    def number(self) -> int:
        """For a question whose answer nobody waits for."""

    @property
    def new(self) -> Set[str]:
        """Names of units that do not begin yet."""

    @property
    def acts(self) -> bool:
        """Orders count: all other nodes know of them.  Else all stays as it is, unless `must_end`."""

    @property
    def must_end(self) -> bool:
        """The others count on nothing that runs here."""

    def has_followers(self, unit: Unit) -> bool:
        """Something runs here that needs it, and goes where it goes."""

    def is_needed(self, unit: Unit) -> bool:
        """By something that still runs here."""

    def has_to_end(self, component: str) -> bool:
        """It runs, in any unit, and this node can end it."""

    def has_copy(self, unit: Unit) -> bool:
        """Something of it runs that others have started, and has not ended yet."""

    def use_copy(self, component: Component) -> None:
        """If there is one, it is not ended any more."""

    def lacks(self, unit: Unit) -> bool:
        """Something that it needs is to run here, and does not, or has to end."""

    def look_at_users(self, unit: Unit) -> None:
        """That has changed for those that need this unit."""

    def ask(self, unit: Waiting) -> int:
        """A number for a request whose events go to the unit."""

    def expect_exit(self, number: int, unit: Waiting) -> None:
        """`Ended` with this number may come, of a program that runs already."""

    def later(self, unit: Waiting, seconds: float) -> int:
        """`Passed` with this number comes then."""

    def component_is(self, unit: int, place: int, *, there: bool) -> None:
        """Tell all that one that others start has registered, or is gone."""

    def done(self, unit: int, instance: int, order: int) -> None:
        """Tell all that an order is carried out."""

    def waits(self, unit: Unit, place: int, *, ending: bool) -> None:
        """Tell all for which component it does, which takes long."""

    def present_is(self, unit: int, presence: Presence, note: str) -> None:
        """Tell all how it is."""

    def failed(self, unit: int, why: str, *, repaired: bool, node: bool = False) -> None:
        """Tell all that it is ended here, and has to go elsewhere; repaired: it may come back.

        node: and so has everything else.
        """

    def repaired(self, unit: int) -> None:
        """Tell all that it may get work again."""
