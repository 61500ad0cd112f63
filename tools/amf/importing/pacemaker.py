"""The model of a Pacemaker configuration, shared by the CIB, pcs and crmsh readers."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import islice, pairwise
from typing import Final, NamedTuple


@dataclass(slots=True)
class Operation:
    """A resource operation, such as start, stop or monitor."""

    name: str
    options: dict[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class Resource:
    """A primitive resource."""

    name: str
    agent: str
    """The agent's full name, such as `ocf:heartbeat:IPaddr2`, `systemd:nginx` or `stonith:fence_ipmilan`."""
    params: dict[str, str] = field(default_factory=dict)
    meta: dict[str, str] = field(default_factory=dict)
    operations: list[Operation] = field(default_factory=list)

    def time(self, operation: str, option: str) -> float | None:
        """Return an operation's time option in seconds, or None. The smallest non-zero value wins."""
        found = [
            seconds(one.options[option])
            for one in self.operations
            if one.name == operation and option in one.options
        ]
        return min((one for one in found if one), default=None)


@dataclass(slots=True)
class Managed:
    """A resource that Pacemaker places as a whole: a primitive, a group, or a clone of either."""

    name: str
    members: list[Resource] = field(default_factory=list)
    meta: dict[str, str] = field(default_factory=dict)
    """The meta attributes of the group and the clone."""
    is_clone: bool = False
    is_promotable: bool = False
    names: set[str] = field(default_factory=set)
    """All names by which constraints can refer to it, including those of its members."""
    unknown: str = ""
    """A description of an unsupported kind of resource, otherwise ""."""


@dataclass(slots=True)
class Colocation:
    """A constraint that places `resource` with `other`."""

    name: str
    resource: str
    other: str
    score: float = math.inf
    other_role: str = ""


@dataclass(slots=True)
class Order:
    """A constraint that starts `first` before `then`."""

    name: str
    first: str
    then: str
    kind: str = "mandatory"
    actions: tuple[str, str] = ("start", "start")


@dataclass(slots=True)
class Location:
    """A constraint that gives a resource a score for one node."""

    name: str
    resource: str
    node: str
    score: float


class ResourceSet(NamedTuple):
    """A non-empty set of resources in a constraint."""

    members: list[str]
    in_order: bool = True
    role: str = ""


CONSTRAINTS_MAX: Final = 100_000
"""Maximum number of constraints of each kind after tags are expanded."""


@dataclass(slots=True)
class Configuration:
    """A complete Pacemaker configuration."""

    nodes: list[str] = field(default_factory=list)
    standby: list[str] = field(default_factory=list)
    resources: list[Managed] = field(default_factory=list)
    colocations: list[Colocation] = field(default_factory=list)
    orders: list[Order] = field(default_factory=list)
    locations: list[Location] = field(default_factory=list)
    properties: dict[str, str] = field(default_factory=dict)
    defaults: dict[str, str] = field(default_factory=dict)
    """Default meta attributes for all resources."""
    tags: dict[str, list[str]] = field(default_factory=dict)
    """The resources in each tag. Constraints may refer to a tag instead of a resource."""
    rest: list[str] = field(default_factory=list)
    """Descriptions of everything that is not converted, for the comments."""

    def resolve_tags(self) -> None:
        """Replace each constraint on a tag with constraints on the tag's resources."""

        def names(name: str) -> list[str]:
            return self.tags.get(name, [name])

        locations = (replace(one, resource=name) for one in self.locations for name in names(one.resource))
        colocations = (
            replace(one, resource=name, other=other)
            for one in self.colocations
            for name in names(one.resource)
            for other in names(one.other)
        )
        orders = (
            replace(one, first=first, then=then)
            for one in self.orders
            for first in names(one.first)
            for then in names(one.then)
        )
        self.locations = list(islice(locations, CONSTRAINTS_MAX))
        self.colocations = list(islice(colocations, CONSTRAINTS_MAX))
        self.orders = list(islice(orders, CONSTRAINTS_MAX))

    def colocate(self, name: str, sets: Sequence[ResourceSet], score: float) -> None:
        """Expand a colocation of sets: each member follows the previous one, and each set the next set."""
        for one in sets:
            for other, resource in pairwise(one.members) if one.in_order else ():
                self.colocations.append(Colocation(name, resource, other, score, one.role))
        for one, behind in pairwise(sets):
            others = behind.members[-1:] if behind.in_order else behind.members
            self.colocations += [
                Colocation(name, resource, other, score, behind.role)
                for resource in one.members
                for other in others
            ]

    def order(self, name: str, sets: Sequence[ResourceSet], kind: str) -> None:
        """Expand an ordering of sets: each set starts after the previous set, and so do the members of an
        ordered set.
        """
        for one in sets:
            for first, then in pairwise(one.members) if one.in_order else ():
                self.orders.append(Order(name, first, then, kind))
        for before, behind in pairwise(sets):
            firsts = before.members[-1:] if before.in_order else before.members
            thens = behind.members[:1] if behind.in_order else behind.members
            self.orders += [Order(name, first, then, kind) for first in firsts for then in thens]


def managed(
    name: str,
    members: list[Resource],
    meta: dict[str, str],
    inner: str = "",
    *,
    is_clone: bool = False,
    is_promotable: bool = False,
) -> Managed:
    """Build a Managed resource. `inner` is the name of the group inside a clone."""
    promotable = is_promotable or meta.get("promotable", "").lower() in TRUE
    names = {name, *([inner] if inner else []), *(one.name for one in members)}
    return Managed(name, members, meta, is_clone, promotable, names)


TRUE: Final = ("true", "yes", "on", "1", "y")

_UNITS: Final = {
    "": 1.0, "s": 1.0, "sec": 1.0, "ms": 0.001, "msec": 0.001, "us": 1e-6, "usec": 1e-6,
    "m": 60.0, "min": 60.0, "h": 3600.0, "hr": 3600.0,
}  # fmt: skip


def seconds(text: str) -> float | None:
    """Parse a Pacemaker duration such as 20, 20s, 500ms or 2min. Return None if it is invalid."""
    text = text.strip().lower()
    number = text.rstrip("abcdefghijklmnopqrstuvwxyz ")
    unit = text[len(number) :].strip()
    if unit not in _UNITS or not number.isascii() or not number.replace(".", "", 1).isdigit():
        return None
    return float(number) * _UNITS[unit]


def score(text: str, otherwise: float = 0) -> float:
    """Parse a score, including crmsh's keywords. A million or more is infinite."""
    word = text.strip().lower().rstrip(":")
    if word in ("inf", "+inf", "infinity", "+infinity", "mandatory"):
        return math.inf
    if word in ("-inf", "-infinity"):
        return -math.inf
    try:
        value = int(word)
    except ValueError:
        return otherwise
    return math.copysign(math.inf, value) if abs(value) >= 1_000_000 else value
