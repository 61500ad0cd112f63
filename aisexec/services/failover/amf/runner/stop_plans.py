"""Derives the order in which the guard stops components by itself, as when the lease expires.

It is the order in which the units stop them. `config/types/stop_time.py` adds the timeouts up along it.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Cluster, Unit

AFTER_CHARACTERS_MAX: Final = 8192
"""The limit for the names in a plan's `after`, so that the plan fits into one request.

The most distant services are left out. They still wait for the services in between.
"""


def service_name(cluster: Cluster, unit: Unit) -> str:
    """Return a name that no other unit on the node has. For a `service` block, it is the service's name."""
    label = cluster.groups[unit.group].label
    return label if unit.name == f"safSu={unit.node},safSg={label},safApp={label}" else unit.name


def services_before(cluster: Cluster, unit: Unit) -> list[str]:
    """Return the services on a unit's node that it runs `after`, directly or through services on any node."""
    groups = list(cluster.groups[unit.group].needs)
    seen = set(groups)
    names: list[str] = []
    characters = 0
    for nearest in groups:  # a breadth-first search, which appends to the list
        group = cluster.groups[nearest]
        for number in group.units:
            other = cluster.units[number]
            if other.nodeid == unit.nodeid:
                name = service_name(cluster, other)
                characters += len(name) + 1
                if characters > AFTER_CHARACTERS_MAX:
                    return names
                names.append(name)
        groups += [number for number in group.needs if number not in seen]
        seen.update(group.needs)
    return names
