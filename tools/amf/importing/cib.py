"""Read a Pacemaker CIB or CIB section from `cibadmin -Q`, `pcs cluster cib` or `crm configure show xml`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from .markup import Element, parse
from .pacemaker import (
    TRUE,
    Colocation,
    Configuration,
    Location,
    Managed,
    Operation,
    Order,
    Resource,
    ResourceSet,
    managed,
    score,
)  # fmt: skip
from .reading import UnreadableError

ROOTS: Final = ("cib", "configuration", "resources", "constraints")
RESOURCES: Final = ("primitive", "group", "clone", "master", "bundle")

OTHERS: Final = {
    "fencing-level": "a fencing level", "rsc_ticket": "a ticket of booth", "alert": "an alert",
    "acl_role": "a role of the ACLs", "acl_user": "a user of the ACLs", "acl_target": "a user of the ACLs",
}  # fmt: skip
"""Elements that are not converted but listed in a comment, with their descriptions."""


def read_cib(text: str, before: int = 0) -> Configuration:
    """Parse a CIB that starts after `before` lines of the file. Raise UnreadableError if it is invalid."""
    root = parse(text, before)
    tag = root.children[0].tag if root.children else "status"
    if tag not in ROOTS:
        raise UnreadableError(before + 1, f"<{tag}> is not a CIB", "save one: cibadmin -Q > cib.xml")
    made = Configuration()
    for node in (node for nodes in root.find("nodes") for node in nodes.all("node")):
        name = node.get("uname") or node.get("id")
        made.nodes.append(name)
        if pairs(node, "instance_attributes").get("standby") in (*TRUE, "always"):
            made.standby.append(name)
    for properties in root.find("cluster_property_set"):
        made.properties |= pairs_of(properties)
    for defaults in root.find("rsc_defaults"):
        made.defaults |= pairs(defaults, "meta_attributes")
    templates = {one.get("id"): one for one in root.find("template")}
    for resources in root.find("resources"):
        made.resources += [_managed(one, templates) for one in resources.all(*RESOURCES)]
    for constraint in (one for constraints in root.find("constraints") for one in constraints.children):
        if constraint.tag in CONSTRAINTS:
            CONSTRAINTS[constraint.tag](constraint, made)
    for named in (one for tags in root.find("tags") for one in tags.all("tag")):
        made.tags[named.get("id")] = [one.get("id") for one in named.all("obj_ref")]
    for other in root.find(*OTHERS):
        name = other.get("id") or other.get("target")
        made.rest.append(f"{OTHERS[other.tag]}: {name}")
    return made


def pairs_of(element: Element) -> dict[str, str]:
    """Return the names and values of an element's nvpair children."""
    return {pair.get("name"): pair.get("value") for pair in element.all("nvpair") if pair.get("name")}


def pairs(element: Element, kind: str) -> dict[str, str]:
    """Merge an element's attribute sets of one kind. The first set that defines a name wins."""
    found: dict[str, str] = {}
    for one in element.all(kind):
        found = pairs_of(one) | found
    return found


def _managed(element: Element, templates: Mapping[str, Element]) -> Managed:
    name = element.get("id")
    if element.tag == "primitive":
        return managed(name, [_resource(element, templates)], {})
    if element.tag == "bundle":
        return Managed(name, names={name}, unknown="a bundle of containers")
    meta = pairs(element, "meta_attributes")
    if element.tag == "group":
        return managed(name, [_resource(one, templates) for one in element.all("primitive")], meta)
    inner = next(element.all("primitive", "group"), Element("group", {}, element.line))
    below = _managed(inner, templates)
    return managed(
        name, below.members, below.meta | meta, below.name,
        is_clone=True, is_promotable=element.tag == "master",
    )  # fmt: skip


def _resource(element: Element, templates: Mapping[str, Element]) -> Resource:
    sources = [element]
    if element.get("template") in templates:
        sources.append(templates[element.get("template")])
    agent, params, meta = "", dict[str, str](), dict[str, str]()
    operations: dict[str, Operation] = {}
    for source in reversed(sources):
        words = (source.get("class"), source.get("provider"), source.get("type"))
        agent = ":".join(word for word in words if word) or agent
        params |= pairs(source, "instance_attributes")
        meta |= pairs(source, "meta_attributes")
        for one in (one for below in source.all("operations") for one in below.all("op")):
            options = one.attributes | pairs(one, "meta_attributes")
            operations[f"{one.get('name')} {one.get('interval')}"] = Operation(one.get("name"), options)
    return Resource(element.get("id"), agent, params, meta, list(operations.values()))


def _colocation(one: Element, made: Configuration) -> None:
    name, value = one.get("id"), score(one.get("score", "INFINITY"))
    sets = _sets(one)
    if sets:
        made.colocate(name, sets, value)
    else:
        role = one.get("with-rsc-role")
        made.colocations.append(Colocation(name, one.get("rsc"), one.get("with-rsc"), value, role))


def _order(one: Element, made: Configuration) -> None:
    name = one.get("id")
    kind = one.get("kind") or ("Optional" if score(one.get("score"), 1) == 0 else "Mandatory")
    if sets := _sets(one):
        made.order(name, sets, kind.lower())
        return
    first = one.get("first-action", "start")
    actions = first, one.get("then-action", first)
    made.orders.append(Order(name, one.get("first"), one.get("then"), kind.lower(), actions))


def _sets(one: Element) -> list[ResourceSet]:
    found = (
        ResourceSet(_members(each), each.get("sequential", "true") in TRUE, each.get("role"))
        for each in one.all("resource_set")
    )
    return [each for each in found if each.members]


def _members(element: Element) -> list[str]:
    return [one.get("id") for one in element.all("resource_ref")]


def _location(one: Element, made: Configuration) -> None:
    name = one.get("id")
    resources = [one.get("rsc")] if one.get("rsc") else [
        member for each in one.all("resource_set") for member in _members(each)
    ]  # fmt: skip
    if one.get("node"):
        value = score(one.get("score"))
        made.locations += [Location(name, resource, one.get("node"), value) for resource in resources]
    for rule in one.all("rule"):
        expressions = [each for each in rule.children if each.tag not in ("meta_attributes",)]
        node = expressions[0] if len(expressions) == 1 else rule
        if node.get("attribute") == "#uname" and node.get("operation") == "eq":
            value = score(rule.get("score"))
            made.locations += [Location(name, resource, node.get("value"), value) for resource in resources]
            continue
        about = " ".join(
            " ".join(filter(None, (each.get("attribute"), each.get("operation"), each.get("value"))))
            for each in expressions
        )
        where = ", ".join(resources) or one.get("rsc-pattern")
        made.rest.append(f"location rule for {where}: {rule.get('score')} if {about} ({name})")


CONSTRAINTS: Final[Mapping[str, Callable[[Element, Configuration], None]]] = {
    "rsc_colocation": _colocation,
    "rsc_order": _order,
    "rsc_location": _location,
}
