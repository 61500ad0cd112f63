"""Names that programs write, and what operators may call an entity: its DN, or any unique short name."""

from __future__ import annotations

from typing import NamedTuple

from aisexec.services.amf.model import Cluster
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.sa import SaName, name_of


class Named(NamedTuple):
    """An entity; the number is its place in the model, a node's its nodeid."""

    entity: Entity
    number: int


def said(name: SaName) -> str:
    """What a program has written; raises BadMessageError when it cannot be a name."""
    try:
        return name_of(name).decode("utf-8", "surrogateescape")
    except ValueError as error:
        raise BadMessageError(str(error)) from None


def find(cluster: Cluster, name: str) -> Named | None:
    """Nodes and services go before units and groups of the same short name; `web/alpha` is a unit."""
    everything = list(_all(cluster))
    for full, _, named in everything:
        if name == full:
            return named
    for entity in (Entity.NODE, Entity.INSTANCE, Entity.GROUP, Entity.UNIT):
        found = [named for _, short, named in everything if short == name and named.entity is entity]
        if found:
            return found[0] if len(found) == 1 else None
    group, _, unit = name.partition("/")
    units = [one for one in cluster.units if (cluster.groups[one.group].label, one.label) == (group, unit)]
    return Named(Entity.UNIT, units[0].number) if len(units) == 1 else None


def _all(cluster: Cluster) -> list[tuple[str, str, Named]]:
    named = [
        (one.name, one.label, Named(kind, one.number))
        for kind, some in (
            (Entity.GROUP, cluster.groups),
            (Entity.UNIT, cluster.units),
            (Entity.INSTANCE, cluster.instances),
        )
        for one in some
    ]
    nodes = [(str(node.nodeid), node.name, Named(Entity.NODE, node.nodeid)) for node in cluster.nodes]
    return [("cluster", "cluster", Named(Entity.CLUSTER, 0)), *nodes, *named]


def name_of_entity(cluster: Cluster, named: Named) -> str:
    """By which `find` finds it; a node's is its number."""
    return next((full for full, _, one in _all(cluster) if one == named), "")


def units_of(cluster: Cluster, named: Named) -> list[int]:
    """Those that belong to it."""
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


def words_for(cluster: Cluster, named: Named) -> str:
    """An entity, for people."""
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
