"""Healthchecks that programs take part in: we ask every period, or they tell us at least so often."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

from aisexec.services.amf.model import Check, Component, Recovery
from aisexec.services.amf.participants import Participants
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfNotice, Invoked

LATER = 0.02
"""Seconds more than a period until a program is asked.

One that waits for events as long as that has its time-out first, and `testamf1` of OpenAIS needs it."""


class Waiter(Protocol):
    """Who gets what comes of a request."""

    def event(self, event: Any) -> None: ...


class Node(Protocol):
    """What is needed of the node."""

    participants: Participants

    def ask(self, waiter: Waiter) -> int: ...
    def later(self, waiter: Waiter, seconds: float) -> int: ...
    def forget(self, number: int) -> None: ...


@dataclass(slots=True, eq=False)
class Healthcheck:
    """One that runs."""

    component: Component
    check: Check
    invoked: Invoked
    recovery: Recovery
    node: Node
    blame: Callable[[str, Recovery], None]
    is_due: Callable[[], bool] = lambda: True
    """Does the program have to answer?"""
    number: int = 0
    """Of what comes next: the time to ask, the answer, or the end of patience."""
    asked: int = 0

    def begin(self) -> None:
        """Wait for a period."""
        asks = self.invoked is Invoked.BY_AMF
        self.number = self.node.later(self, self.check.period + (LATER if asks else 0))

    def confirm(self, error: int) -> None:
        """The program says by itself how it is."""
        self.end()
        if error == CsError.OK:
            self.begin()
        else:
            self.blame(f"says that healthcheck {self.check.key} has failed", self.recovery)

    def end(self) -> None:
        """It is not wanted any more."""
        self.node.forget(self.number)
        self.node.forget(self.asked)

    def event(self, event: Any) -> None:
        """A time has passed, or the answer is here."""
        error = getattr(event, "error", None)
        if self.invoked is Invoked.BY_COMPONENT:
            self.blame(f"was silent for {self.check.period:g} s ({self.check.key})", self.recovery)
        elif not self.is_due():
            self.end()
            self.asked = 0
            self.begin()
        elif self.asked and error is None:
            self.end()
            late = f"has not answered healthcheck {self.check.key} in {self.check.duration:g} s"
            self.blame(late, self.recovery)
        elif self.asked:
            self.asked = 0
            self.confirm(error if error is not None else CsError.OK)
        else:
            self.asked = self.node.ask(self)
            self.number = self.node.later(self, self.check.duration)
            self.node.participants.ask(
                AmfNotice.HEALTHCHECK, self.component.name, self.asked, key=self.check.key
            )
