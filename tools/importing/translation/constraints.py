"""Expand constraints, with their sets, tags and templates, into pairs of resources."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations, pairwise, product
from typing import Final, NamedTuple

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.resources import Reference, Resources
from aisexec_tools.importing.translation.settings import claim, parsed, refuse_all

PAIRS_MAX: Final = 100_000
"""Maximum number of resources and pairs of resources to which all constraints expand."""

ACTIONS: Final = ("start", "stop", "promote", "demote")
KINDS: Final = ("mandatory", "optional", "serialize")


class End(NamedTuple):
    """One resource of a constraint, with its role in a colocation or its action in an order."""

    reference: Reference
    state: str


class Colocation(NamedTuple):
    """`dependent` is placed relative to `primary`."""

    element: Element
    dependent: End
    primary: End
    score: int


class Order(NamedTuple):
    """The action of `first` precedes that of `then`."""

    element: Element
    first: End
    then: End
    kind: str
    is_symmetrical: bool


class _Set(NamedTuple):
    element: Element
    ends: Sequence[End]
    is_sequential: bool

    def edge(self, place: int) -> Sequence[End]:
        """Return the members that a neighbouring set is tied to: the first (0), the last (-1), or all."""
        return [self.ends[place]] if self.is_sequential and self.ends else self.ends


class Constraints:
    """The colocations and orders of a CIB. Each becomes an input of the resources that it restricts."""

    def __init__(self, cluster: Cluster, resources: Resources) -> None:
        self._cluster = cluster
        self._resources = resources
        self._count = 0
        self.colocations: list[Colocation] = []
        self.orders: list[Order] = []
        for element in cluster.children("constraints", "rsc_colocation"):
            for colocation in self._colocations(element):
                self._count_one(element)
                self.colocations.append(colocation)
        for element in cluster.children("constraints", "rsc_order"):
            for order in self._orders(element):
                self._count_one(element)
                self.orders.append(order)
        for element in cluster.children("constraints", "rsc_ticket"):
            self.subjects(element)
            refuse_all(element, "aisexec has no tickets")

    def subjects(self, element: Element) -> list[Reference]:
        """Return the resources that a location or ticket constraint restricts."""
        found = [end.reference for one in self._sets(element, "") for end in one.ends]
        if "rsc-pattern" in element.attributes:
            text = element.take("rsc-pattern")
            if (pattern := values.pattern(text.removeprefix("!"))) is None:
                element.refuse("the pattern is invalid or too complex", "rsc-pattern")
                self._cluster.draft.inputs.append(element)
            for resource in self._resources.all if pattern else ():
                name = resource.element.get("id")
                if pattern and bool(pattern.search(name[: values.PATTERN_MAX])) != text.startswith("!"):
                    found += self._named(element, name, is_restricted=True)
        elif not found:
            found = self._named(element, element.take("rsc"), is_restricted=True)
        return found

    def _count_one(self, element: Element) -> None:
        self._count += 1
        if self._count > PAIRS_MAX:
            raise UnreadableError(element.line, f"the constraints expand to more than {PAIRS_MAX} entries")

    def _named(self, element: Element, name: str, *, is_restricted: bool) -> list[Reference]:
        found = []
        for one in self._resources.collections.get(name, [name]):
            self._count_one(element)
            if (reference := self._resources.by_name.get(one)) is None:
                element.refuse(f"there is no resource {one[:64]!r}")
                continue
            found.append(reference)
            if is_restricted:
                reference.resource.inputs += [element, *self._cluster.sets.referenced(element)]
        return found

    def _sets(self, element: Element, key: str) -> list[_Set]:
        """Return a constraint's sets. `key` is the attribute that gives their members' state, if any."""
        found = []
        for one in element.all("resource_set"):
            claim(one)
            state = self._state(one, key, "start" if key == "action" else "started")
            ends = []
            for member in one.all("resource_ref"):
                claim(member, "id")
                ends += [
                    End(each, state) for each in self._named(element, member.get("id"), is_restricted=True)
                ]
            is_sequential = parsed(one, "sequential", values.boolean, otherwise=True)
            if is_sequential and any(each.get("id") in self._resources.collections for each in one.children):
                one.differ("the members of a tag or template are taken in the order of their definition")
            for holder in (one, element):
                if not parsed(holder, "require-all", values.boolean, otherwise=True):
                    holder.refuse("a service waits for all services that it names", "require-all")
            found.append(_Set(one, ends, is_sequential))
        return found

    def _state(self, element: Element, key: str, otherwise: str) -> str:
        if key.endswith("action"):
            return parsed(element, key, lambda text: text if text in ACTIONS else None, otherwise)
        return parsed(element, key, values.role, otherwise) if key else otherwise

    def _ends(self, element: Element, key: str, state: str, *, is_restricted: bool) -> list[End]:
        return [
            End(one, state) for one in self._named(element, element.take(key), is_restricted=is_restricted)
        ]

    def _colocations(self, element: Element) -> Iterator[Colocation]:
        claim(element)
        score = parsed(element, "score", values.score, 0)
        if element.take("node-attribute", "#uname") != "#uname":
            element.refuse("services can share a node, but not a node attribute", "node-attribute")
        sets = self._sets(element, "role")
        if not sets:
            dependents = self._ends(
                element, "rsc", self._state(element, "rsc-role", "started"), is_restricted=True
            )
            role = self._state(element, "with-rsc-role", "started")
            for pair in product(dependents, self._ends(element, "with-rsc", role, is_restricted=False)):
                yield Colocation(element, *pair, score)
        for one in sets:
            own = parsed(one.element, "score", values.score, score)
            is_group = parsed(one.element, "ordering", {"group": True, "listed": False}.get, otherwise=True)
            ends = one.ends if is_group or own < 0 else one.ends[::-1]
            for primary, dependent in (
                (combinations(ends, 2) if own < 0 else pairwise(ends)) if one.is_sequential else ()
            ):
                yield Colocation(element, dependent, primary, own)
        for one, following in pairwise(sets):
            for pair in product(one.edge(0), following.edge(-1)):
                yield Colocation(element, *pair, score)

    def _orders(self, element: Element) -> Iterator[Order]:
        claim(element)
        kind = _kind(element, "mandatory" if parsed(element, "score", values.score, 1) else "optional")
        is_symmetrical = parsed(element, "symmetrical", values.boolean, otherwise=True)
        sets = self._sets(element, "action")
        if not sets:
            action = self._state(element, "first-action", "start")
            thens = self._ends(
                element, "then", self._state(element, "then-action", action), is_restricted=True
            )
            firsts = self._ends(element, "first", action, is_restricted=action in ("stop", "demote"))
            for pair in product(firsts, thens):
                yield Order(element, *pair, kind, is_symmetrical)
        for one in sets:
            own = _kind(one.element, kind), parsed(one.element, "symmetrical", values.boolean, is_symmetrical)
            if own[0] == "serialize":
                element.refuse("aisexec cannot serialise actions")
            for pair in pairwise(one.ends) if one.is_sequential else ():
                yield Order(element, *pair, *own)
        for one, following in pairwise(sets):
            for pair in product(one.edge(-1), following.edge(0)):
                yield Order(element, *pair, kind, is_symmetrical)


def _kind(element: Element, otherwise: str) -> str:
    return parsed(element, "kind", lambda text: text.lower() if text.lower() in KINDS else None, otherwise)
