"""The names of entities. An operator may use the distinguished name (DN) or any unique short name."""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import Enum

from aisexec.config.types.cluster import Cluster
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.sa import SaName, name_of
from aisexec_ipc.structure import NamedTuple


class EntityRef(NamedTuple):
    """A reference to an entity. `number` is its index in the configuration, or the id of a node."""

    entity: Entity
    number: int


def decode_name(name: SaName) -> str:
    """Decode a name from a client's request. Raise BadMessageError if the name is malformed."""
    try:
        return name_of(name).decode("utf-8", "surrogateescape")
    except ValueError as error:
        raise BadMessageError(str(error)) from None


def short_name(name: str) -> str:
    """Return the value of the first part of a DN: `web` for `safComp=web,safSu=alpha,...`."""
    return name.partition(",")[0].rpartition("=")[2]


def resource_name(component: str) -> str:
    """Return a component's OCF resource name, which agents use in file names and attribute names."""
    name, *_, application = (part.partition("=")[2] for part in component.split(","))
    return re.sub(r"[^\w.@-]", "-", f"{application}.{name}")


def service_of(component: str) -> str:
    """Return the part of a component's name that identifies its group, in any amf.conf and on any node."""
    return component.partition(",safSg=")[2] or component


def service_label(service: str) -> str:
    """Return the short name for a result of `service_of`."""
    return service.partition(",")[0]


def in_words(value: Enum) -> str:
    """Return the name of a state or operation as lower-case words."""
    return value.name.lower().replace("_", " ")


def find_entity(cluster: Cluster, name: str) -> EntityRef | None:
    """Return the entity with this name, or None if the name is unknown or ambiguous.

    Nodes and instances take precedence over groups and units with the same short name. A unit can also be
    named as GROUP/UNIT, for example `web/alpha`.
    """
    return entities_by_name(cluster).get(name)


def entities_by_name(cluster: Cluster) -> dict[str, EntityRef | None]:
    """Return the result of `find_entity` for every known name."""
    everything = _all(cluster)
    found = _unless_ambiguous(
        (f"{cluster.groups[unit.group].label}/{unit.label}", EntityRef(Entity.UNIT, unit.number))
        for unit in cluster.units
    )
    for entity in (Entity.UNIT, Entity.GROUP, Entity.INSTANCE, Entity.NODE):
        found |= _unless_ambiguous((short, named) for _, short, named in everything if named.entity is entity)
    found.update((full, named) for full, _, named in reversed(everything))
    return found


def _unless_ambiguous(pairs: Iterable[tuple[str, EntityRef]]) -> dict[str, EntityRef | None]:
    found: dict[str, EntityRef | None] = {}
    for name, named in pairs:
        found[name] = None if name in found else named
    return found


def _all(cluster: Cluster) -> list[tuple[str, str, EntityRef]]:
    """Return the full name, the short name and the reference of every entity."""
    found = [("cluster", "cluster", EntityRef(Entity.CLUSTER, 0))]
    for node in cluster.nodes:
        found.append((str(node.nodeid), node.name, EntityRef(Entity.NODE, node.nodeid)))
    kinds = (Entity.GROUP, cluster.groups), (Entity.UNIT, cluster.units), (Entity.INSTANCE, cluster.instances)
    for kind, entities in kinds:
        for entity in entities:
            found.append((entity.name, entity.label, EntityRef(kind, entity.number)))
    return found


def names_of_entities(cluster: Cluster) -> dict[EntityRef, str]:
    """Map each entity to a full name that `find_entity` accepts: the DN, or for a node its id."""
    return {entity: full for full, _, entity in _all(cluster)}


def units_of(cluster: Cluster, named: EntityRef) -> list[int]:
    """Return the units of a cluster, node, group or unit. For an instance, return its group's units."""
    match named.entity:
        case Entity.NODE:
            return [unit.number for unit in cluster.units if unit.nodeid == named.number]
        case Entity.GROUP:
            return list(cluster.groups[named.number].units)
        case Entity.INSTANCE:
            return list(cluster.groups[cluster.instances[named.number].group].units)
        case Entity.UNIT:
            return [named.number]
    return list(range(len(cluster.units)))


def describe_entity(cluster: Cluster, named: EntityRef) -> str:
    """Return an entity's name for a log line."""
    match named.entity:
        case Entity.INSTANCE:
            return cluster.instances[named.number].label
        case Entity.GROUP:
            return cluster.groups[named.number].label
        case Entity.UNIT:
            unit = cluster.units[named.number]
            return f"{cluster.groups[unit.group].label} on {unit.label}"
        case Entity.NODE:
            return next(node.name for node in cluster.nodes if node.nodeid == named.number)
    return "the cluster"


def cut_text(text: str, size: int) -> str:
    """Return the beginning of a text that has at most `size` bytes, as a message would deliver it."""
    return text.encode("utf-8", "backslashreplace")[:size].decode("utf-8", "ignore")
