"""The facts and phrases that the rules for a service's health share."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.config.types.cluster import Instance, Unit
from aisexec.services.failover.amf.health.view import View
from aisexec_ipc.status.advice import Advice, look
from aisexec_ipc.status.health import NAMED_MAX, abbreviate

NOT_BY_HAND: Final = Advice(caution="Do not start it by hand.")


class ServiceFacts:
    """One service's units, sorted by what the table says about them."""

    def __init__(self, view: View, instance: Instance) -> None:
        table = view.table
        self.view = view
        self.table = table
        self.instance = instance
        self.group = table.cluster.groups[instance.group]
        self.assignments = table.assignments[instance.number]
        """The service's assignments, by the unit's number."""
        self.units = [table.cluster.units[number] for number in self.group.units]
        self.present = [unit for unit in self.units if not unit.nodeid or unit.nodeid in table.present]
        """The units that are on members, or for which amf.conf names no node."""
        self.holders = [unit for unit in self.present if self._may_be_active(unit)]
        """The present units that may be active. That includes those that are starting or stopping."""
        confirmed = table.actives(instance.number)
        self.active = [unit for unit in self.holders if unit.number in confirmed]
        """The holders that have confirmed the active role."""
        self.spares = [unit for unit in self.units if unit not in self.active]
        """All other units, also those of absent nodes."""
        self.why = see_why(instance.label)
        """The advice for a rule that has no better one."""

    def _may_be_active(self, unit: Unit) -> bool:
        return unit.number in self.assignments and self.assignments[unit.number].may_be_active

    @property
    def absent_holders(self) -> list[Unit]:
        """The units that may be active on nodes that are not members."""
        return [unit for unit in self.units if unit not in self.holders and self._may_be_active(unit)]

    @property
    def is_running(self) -> bool:
        """True if at least one active unit is not known to be in trouble."""
        return any(map(self.is_reported_running, self.active))

    def is_reported_running(self, unit: Unit) -> bool:
        """Return False if an active unit's node has since reported that it has failed, or may have."""
        trouble = self.table.troubles.get(unit.number)
        return trouble is None or not (trouble.has_failed or trouble.is_unknown)

    def lost_since(self, nodes: Iterable[int]) -> float | None:
        """Return the Unix time at which the last of these nodes was lost, or None if that is unknown."""
        absences = (self.view.absences[nodeid] for nodeid in nodes if nodeid in self.view.absences)
        return max((absence.since for absence in absences if absence.since), default=None)


def see_why(service: str) -> Advice:
    """Return the advice to ask for the details about a service."""
    return look("service", "why", service)


def latest_time(nanoseconds: Iterable[int]) -> float | None:
    """Return the latest of some times from the table in seconds, or None if none of them is set."""
    return max(nanoseconds, default=0) / 1e9 or None


def list_units(units: Iterable[Unit]) -> str:
    """Return the labels of some units as a short list. A unit's label is normally its node's name."""
    return abbreviate([unit.label for unit in units])


def list_problems(units: list[Unit], problems: dict[int, str]) -> str:
    """Return the problems of some units as a short list. `problems` has them by the unit's number."""
    parts = [_with_node(unit, problems[unit.number]) for unit in units[:NAMED_MAX]]
    if len(units) > NAMED_MAX:
        parts.append(f"and {len(units) - NAMED_MAX} more")
    return "; ".join(parts)


def _with_node(unit: Unit, problem: str) -> str:
    """Return a unit's problem with the node's name in front, unless the text already begins with that name.

    A locked node is described as "on standby", as in `aisctl node standby`.
    """
    if problem == f"node {unit.node} is locked":
        problem = f"node {unit.node} is on standby"
    if problem.startswith(f"node {unit.label} "):
        return problem.removeprefix("node ")
    return f"{unit.label}: {problem}"
