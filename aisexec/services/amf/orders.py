"""What operators have ordered to last: by names in each node's state directory it outlives the cluster."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Final

from aisexec.services.amf.names import Named, find, name_of_entity
from aisexec.services.amf.table import Table
from aisexec_ipc.layouts.amf import Admin, Entity

FILE: Final = "amf_orders"

ORDERS_BYTES_MAX: Final = 64 * 1024
"""Of all together: some hundred locked entities."""


def packed(table: Table) -> bytes:
    """With the time of the latest, by which nodes tell whose are newer."""
    orders = {
        "time": table.ordered_at,
        "states": [
            [name_of_entity(table.cluster, Named(*key)), state.name] for key, state in table.admin.items()
        ],
        "maintenance": _names(table, table.maintenance),
    }
    if table.unleased:
        orders["unleased"] = _names(table, table.unleased)
    return json.dumps(orders).encode()


def _names(table: Table, nodes: Iterable[int]) -> list[str]:
    named = (Named(Entity.NODE if nodeid else Entity.CLUSTER, nodeid) for nodeid in sorted(nodes))
    return [name_of_entity(table.cluster, one) for one in named]


def _nodes(table: Table, names: Iterable[str]) -> set[int]:
    return {named.number for name in names if (named := find(table.cluster, name)) is not None}


def time_of(content: bytes) -> int:
    """0 when there is nothing that can be used."""
    return int(_read(content).get("time", 0))


def adopt_orders(table: Table, content: bytes) -> None:
    """Unless those that are known are as new.  Entities that are not there any more are passed over."""
    orders = _read(content)
    if int(orders.get("time", 0)) <= table.ordered_at:
        return
    table.ordered_at = int(orders["time"])
    states = [(find(table.cluster, name), Admin[state]) for name, state in orders["states"]]
    table.admin = {(named.entity, named.number): state for named, state in states if named is not None}
    table.hold(_nodes(table, orders["maintenance"]), is_news=False)
    for nodeid in table.nodes.keys() & _nodes(table, orders.get("unleased", [])):
        table.nodes[nodeid].unleased = True


def is_held(table: Table, content: bytes, nodeid: int) -> bool:
    """Does somebody work on this node?  By these orders, if they are newer than those that are known."""
    orders = _read(content)
    if int(orders.get("time", 0)) <= table.ordered_at:
        return table.is_held(nodeid)
    return not _nodes(table, orders["maintenance"]).isdisjoint((0, nodeid))


def _read(content: bytes) -> dict[str, Any]:
    """Empty when it is not what `packed` makes."""
    try:
        orders = json.loads(content) if len(content) <= ORDERS_BYTES_MAX else {}
        whole = all(
            isinstance(name, str) and state in Admin.__members__ for name, state in orders["states"]
        ) and all(isinstance(name, str) for name in (*orders["maintenance"], *orders.get("unleased", [])))
        return orders if whole and isinstance(orders["time"], int) else {}
    except (ValueError, LookupError, TypeError):
        return {}
