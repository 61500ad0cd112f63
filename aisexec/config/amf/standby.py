"""Parse `standby` and `promoted`, which run an agent on several nodes and promote it on the active one.

With `promoted = all` several nodes are active, as multi-primary databases such as Galera need.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.amf.building import Builder
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.types.cluster import Component, Kind
from aisexec_ipc.structure import NamedTuple

EVERY: Final = ("all", "yes", "true")

REPLICAS: Final = ("standby", "promoted")
"""The keys that make an agent run on several nodes."""

Steps = Sequence[Sequence[Component]]
"""The components of each step, in start order."""


class Replicas(NamedTuple):
    """The number of nodes on which an agent is promoted, and the number on which it runs as a standby."""

    promoted: int = 1
    standby: int = 0


def replicas(block: Block, nodes: int, builder: Builder) -> Replicas:
    """Return the replica counts of a service that may run on `nodes` nodes. Without such lines, return the
    default.
    """
    items: dict[str, Item] = {}
    for item in block.items:
        if item.key in REPLICAS and items.setdefault(item.key, item) is not item:
            what, write = (
                f"duplicate {item.key!r} in a service",
                "move that agent to its own service and use 'with'",
            )
            builder.problems.error(item.where, what, write)
            return Replicas()
    if not items:
        return Replicas()
    copies = next((item for item in block.items if item.key == "copies"), None)
    if copies is not None:
        key, only = "standby", "with 'standby', exactly one node is active"
        if "promoted" in items:
            key, only = "promoted", "'promoted' already sets the number of active nodes"
        builder.problems.error(copies.where, f"'copies' and {key!r} in one service", f"remove one: {only}")
        return Replicas()
    promoted = _number(items["promoted"], nodes, builder) if "promoted" in items else 1
    standby = _number(items["standby"], nodes - 1, builder) if "standby" in items else nodes - 1
    return Replicas(promoted, standby)


def _number(item: Item, most: int, builder: Builder) -> int:
    if item.value.lower() in EVERY:
        return most
    if not item.value.isdigit() or (item.key == "promoted" and not int(item.value)):
        what = f"{item.key}: {item.value!r} is not a valid number of nodes"
        builder.problems.error(item.where, what, f"write {item.key} = all, or a number")
        return 0
    return min(int(item.value), most)


def arranged(steps: Steps) -> Steps:
    """Reorder the steps of a service with a promotable agent. The steps above the agent also run on standby
    nodes.

    Addresses are added right after promotion and removed after demotion. Standbys can then reach the primary
    until it is demoted, and clients never reach a read-only instance.
    """
    place = next((place for place, step in enumerate(steps) if step[0].promotes), None)
    if place is None:
        return steps
    addresses = [step for step in steps if step[0].kind is Kind.ADDRESS]
    above = [[replace(one, standby=True) for one in step] for step in steps[:place] if step not in addresses]
    return [*above, steps[place], *addresses, *(step for step in steps[place + 1 :] if step not in addresses)]
