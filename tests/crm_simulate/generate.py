"""Seeded CIBs with the resources and constraints that decide placement, roles and order."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import count
from random import Random
from typing import NamedTuple
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

NODES = ("gamma", "alpha", "beta")
"""The order is not alphabetical, because Pacemaker breaks ties by name and aisexec by position."""

KINDS = {"primitive": 5, "group": 2, "clone": 1, "promotable": 2}
"""How often each kind of resource is drawn."""

MONITOR = {"name": "monitor", "interval": "10s", "timeout": "20s"}

Options = Mapping[str, str]


class Resource(NamedTuple):
    name: str
    kind: str


class Cib:
    """A CIB under construction."""

    def __init__(self, nodes: Sequence[str], options: Options, defaults: Options) -> None:
        self._ids = count(1)
        versions = {"epoch": "1", "num_updates": "0", "admin_epoch": "0", "validate-with": "pacemaker-3.7"}
        self._root = Element("cib", versions)
        configuration = SubElement(self._root, "configuration")
        properties = {"stonith-enabled": "false", **options}
        self._pairs(SubElement(configuration, "crm_config"), "cluster_property_set", properties)
        listed = SubElement(configuration, "nodes")
        for number, name in enumerate(nodes, start=1):
            SubElement(listed, "node", id=str(number), uname=name)
        self._resources = SubElement(configuration, "resources")
        self._constraints = SubElement(configuration, "constraints")
        if defaults:
            self._pairs(SubElement(configuration, "rsc_defaults"), "meta_attributes", defaults)

    def text(self) -> str:
        ElementTree.indent(self._root)
        return ElementTree.tostring(self._root, encoding="unicode")

    def resource(self, name: str, kind: str = "primitive", meta: Options | None = None) -> Resource:
        """Add a primitive, group, clone or promotable clone."""
        if kind == "primitive":
            outer = self._primitive(self._resources, name, "Dummy")
        else:
            outer = SubElement(self._resources, "group" if kind == "group" else "clone", id=name)
            for member in "abc" if kind == "group" else "a":
                self._primitive(outer, name + member, "Stateful" if kind == "promotable" else "Dummy")
        promotable = {"promotable": "true"} if kind == "promotable" else {}
        self._pairs(outer, "meta_attributes", {**promotable, **(meta or {})})
        return Resource(name, kind)

    def constraint(self, tag: str, *sets: tuple[Sequence[str], Options], **attributes: str) -> None:
        """Add a location, colocation or order. Underscores in the attributes' names stand for hyphens."""
        named = {name.replace("_", "-"): value for name, value in attributes.items()}
        constraint = self._add(self._constraints, f"rsc_{tag}", named)
        for names, options in sets:
            members = self._add(constraint, "resource_set", options)
            for name in names:
                SubElement(members, "resource_ref", id=name)

    def require_ping(self, resource: str) -> None:
        """Ban a resource from the nodes that do not reach a gateway."""
        kind = {"class": "ocf", "provider": "pacemaker", "type": "ping"}
        ping = SubElement(SubElement(self._resources, "clone", id="pings"), "primitive", kind, id="ping")
        self._pairs(ping, "instance_attributes", {"host_list": "192.0.2.254"})
        self._add(SubElement(ping, "operations"), "op", MONITOR)
        location = self._add(self._constraints, "rsc_location", {"rsc": resource})
        rule = self._add(location, "rule", {"score": "-INFINITY", "boolean-op": "or"})
        self._add(rule, "expression", {"attribute": "pingd", "operation": "not_defined"})
        self._add(rule, "expression", {"attribute": "pingd", "operation": "lt", "value": "1"})

    def _primitive(self, parent: Element, name: str, agent: str) -> Element:
        kind = {"class": "ocf", "provider": "heartbeat", "type": agent}
        primitive = SubElement(parent, "primitive", kind, id=name)
        self._pairs(primitive, "instance_attributes", {"state": f"/run/{name}"})
        self._add(SubElement(primitive, "operations"), "op", MONITOR)
        return primitive

    def _pairs(self, parent: Element, tag: str, values: Options) -> None:
        if values:
            pairs = self._add(parent, tag, {})
            for name, value in values.items():
                self._add(pairs, "nvpair", {"name": name, "value": value})
            parent.remove(pairs)
            parent.insert(0, pairs)  # the schema wants attributes before members and operations

    def _add(self, parent: Element, tag: str, attributes: Options) -> Element:
        return SubElement(parent, tag, {"id": f"id{next(self._ids)}", **attributes})


def generate(seed: int) -> str:
    """Return the CIB of a seed. Usual settings are likely, so that many imports are exact."""
    random = Random(seed)
    nodes = NODES[: random.choice((2, 3))]
    options = {"symmetric-cluster": "false"} if random.random() < 0.1 else {}
    stickiness = random.choice(("", "", "1", "100", "1000", "INFINITY", "INFINITY"))
    cib = Cib(nodes, options, {"resource-stickiness": stickiness} if stickiness else {})
    kinds = random.choices(list(KINDS), list(KINDS.values()), k=random.randint(2, 4))
    resources = [cib.resource(f"r{n}", kind, dict(_meta(random, kind))) for n, kind in enumerate(kinds)]
    for resource in resources:
        for node in nodes:
            if random.random() < (0.8 if options else 0.2):
                score = random.choice(("50", "100", "200", "INFINITY", "-INFINITY", "-INFINITY", "-50", "0"))
                role = {"role": "Promoted"} if resource.kind == "promotable" and random.random() < 0.5 else {}
                cib.constraint("location", rsc=resource.name, node=node, score=score, **role)
    for position, then in enumerate(resources):
        for first in resources[:position]:
            if random.random() < 1.2 / len(resources):
                _relate(random, cib, first, then)
    if random.random() < 0.15:
        names = [one.name for one in resources]
        members = names, {"sequential": "false"} if random.random() < 0.3 else {}
        if random.random() < 0.5:
            cib.constraint("order", members)
        else:
            cib.constraint("colocation", members, score=random.choice(("INFINITY", "-INFINITY")))
    if not options and random.random() < 0.15:
        cib.require_ping(random.choice(resources).name)
    return cib.text()


def _meta(random: Random, kind: str) -> Iterator[tuple[str, str]]:
    rare = [("target-role", "Stopped"), ("resource-stickiness", "0"), ("critical", "false")]
    rare.append(("priority", "5"))
    if kind in ("clone", "promotable"):
        rare += [("clone-max", "2"), ("interleave", "true"), ("notify", "true")] * 3
    if kind == "promotable":
        rare.append(("promoted-max", "2"))
    return (pair for pair in rare if random.random() < 0.05)


def _relate(random: Random, cib: Cib, first: Resource, then: Resource) -> None:
    is_promoted = first.kind == "promotable" and random.random() < 0.85
    score = random.choice(("INFINITY",) * 5 + ("-INFINITY", "-INFINITY", "-100", "100", "", "", ""))
    if score:
        role = {"with_rsc_role": "Promoted"} if is_promoted else {}
        cib.constraint("colocation", rsc=then.name, with_rsc=first.name, score=score, **role)
    if not score or random.random() < 0.5:
        actions = {"first_action": "promote", "then_action": "start"} if is_promoted else {}
        kind = "Optional" if random.random() < 0.1 else "Mandatory"
        cib.constraint("order", first=first.name, then=then.name, kind=kind, **actions)
