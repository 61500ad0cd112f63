"""How far a failure goes: the component is started anew, then its unit, then another node takes over."""

from __future__ import annotations

from typing import Final, NamedTuple

from aisexec.services.amf.model import Allowance, Component, Group, Recovery
from aisexec.services.programs import Ended, Ran
from aisexec_guard.protocol import UNKNOWN_STATUS
from aisexec_ipc.layouts.amf import PmError

UNIT_DOES_NOT_RUN: Final = (3, 4)
"""Exit statuses of `systemctl is-active`."""

HOPE_FIRST: Final = 5.0
"""Seconds until a unit may get work again that has failed too often, ..."""

HOPE_LONGEST: Final = 600.0
"""... and after many times."""


class Fault(NamedTuple):
    """What is wrong with a component."""

    component: Component
    why: str
    recovery: Recovery = Recovery.NO_RECOMMENDATION
    may_be_over: bool = False
    """It was found in maintenance: somebody has worked on it, and it may be well again."""


class Budget:
    """Counts what is allowed so often in a period, which begins with the first time."""

    def __init__(self, allowance: Allowance) -> None:
        self._allowance = allowance
        self._since = float("-inf")
        self._taken = 0

    def take(self, now: float) -> bool:
        """Once more?"""
        if now >= self._since + self._allowance.period:
            self._since, self._taken = now, 0
        self._taken += 1
        return self._taken <= self._allowance.most


class Pauses:
    """Before what has failed is tried again: each twice as long as the one before.

    Who has not failed for `well` seconds begins anew, with `first`.
    """

    def __init__(self, first: float, shortest: float, longest: float, well: float) -> None:
        self._first, self._shortest, self._longest, self._well = first, shortest, longest, well
        self._last = float("-inf")
        self._next = first

    def next(self, now: float) -> float:
        """It has failed: how many seconds now?"""
        if now - self._last > self._well:
            self._next = self._first
        pause, self._last = self._next, now + self._next
        self._next = min(max(2 * pause, self._shortest), self._longest)
        return pause


class Escalation:
    """Of one unit."""

    def __init__(self, group: Group) -> None:
        self._components = Budget(group.component_restarts)
        self._units = Budget(group.unit_restarts)
        self._repairs = Budget(group.repairs)
        self._starts = Pauses(0.0, 0.1, 1.0, group.component_restarts.period)
        self._hopes = Pauses(HOPE_FIRST, HOPE_FIRST, HOPE_LONGEST, group.repairs.period)
        self._group = group

    def repairs(self, now: float) -> bool:
        """It has failed: may it get work again without anybody's doing?"""
        return self._repairs.take(now)

    def before_start(self, now: float) -> float:
        """Seconds: something has failed, and is started again."""
        return self._starts.next(now)

    def before_hope(self, now: float) -> float:
        """Seconds: it has failed again and again; what was wrong may be over then."""
        return self._hopes.next(now)

    def next(self, fault: Fault, now: float) -> Recovery:
        """COMPONENT_RESTART; APPLICATION_RESTART for all of the unit; else it goes elsewhere."""
        wanted = fault.recovery
        if wanted is Recovery.NO_RECOMMENDATION:
            wanted = fault.component.recovery
        if wanted not in (Recovery.COMPONENT_RESTART, Recovery.APPLICATION_RESTART):
            return wanted
        if wanted is Recovery.COMPONENT_RESTART and fault.component.restarts and self._components.take(now):
            return Recovery.COMPONENT_RESTART
        if self._units.take(now):
            self._components = Budget(self._group.component_restarts)
            return Recovery.APPLICATION_RESTART
        return Recovery.COMPONENT_FAILOVER


def ending(event: Ended | Ran) -> str:
    """How a process has ended, in words, and the last of what it said."""
    status = event.status
    if status == UNKNOWN_STATUS:
        return event.output
    what = f"was killed by signal {-status}" if status < 0 else f"ended with status {status}"
    last = event.output.strip().rpartition("\n")[2]
    return f"{what}: {last}" if last else what


def asks_systemd(argv: tuple[str, ...]) -> bool:
    """A check that only does that."""
    return argv[:2] == ("systemctl", "is-active")


def could_not_ask(argv: tuple[str, ...], event: Ran) -> bool:
    """A check has no answer: systemd is being upgraded, or has too much to do.

    `systemctl is-active` ends with 3 when the unit does not run, and with 4 when there is none.
    """
    return asks_systemd(argv) and (event.timed_out or event.status not in (0, *UNIT_DOES_NOT_RUN))


def outcome(event: Ran) -> str:
    """Of a command that has failed."""
    return "took too long" if event.timed_out else ending(event)


def kind_of_end(status: int) -> PmError:
    """As passive monitoring asks for it."""
    if status < 0:
        return PmError.ABNORMAL_END
    return PmError.NON_ZERO_EXIT if status else PmError.ZERO_EXIT
