"""What operators have ordered to last: by names in each node's state directory it outlives the cluster."""

from __future__ import annotations

import json
from typing import Any, Final

from aisexec.services.amf.names import Named, find, name_of_entity
from aisexec.services.amf.table import Table
from aisexec_ipc.layouts.amf import Admin, Entity

FILE: Final = "amf_orders"

ORDERS_BYTES_MAX: Final = 64 * 1024
"""Of all together: some hundred locked entities."""


def packed(table: Table) -> bytes:
    """With the time of the latest, by which nodes tell whose are newer."""
    held = [(Entity.NODE if nodeid else Entity.CLUSTER, nodeid) for nodeid in sorted(table.maintenance)]
    orders = {
        "time": table.ordered_at,
        "states": [
            [name_of_entity(table.cluster, Named(*key)), state.name] for key, state in table.admin.items()
        ],
        "maintenance": [name_of_entity(table.cluster, Named(*key)) for key in held],
    }
    return json.dumps(orders).encode()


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
    held = [find(table.cluster, name) for name in orders["maintenance"]]
    table.maintenance = {named.number for named in held if named is not None}
    table.touched |= set(range(len(table.units)))
    table.look_at_all()


def is_held(table: Table, content: bytes, nodeid: int) -> bool:
    """Does somebody work on this node?  By these orders, if they are newer than those that are known."""
    orders = _read(content)
    if int(orders.get("time", 0)) <= table.ordered_at:
        return table.is_held(nodeid)
    held = (find(table.cluster, name) for name in orders["maintenance"])
    return any(named is not None and named.number in (0, nodeid) for named in held)


def _read(content: bytes) -> dict[str, Any]:
    """Empty when it is not what `packed` makes."""
    try:
        orders = json.loads(content) if len(content) <= ORDERS_BYTES_MAX else {}
        whole = all(
            isinstance(name, str) and state in Admin.__members__ for name, state in orders["states"]
        ) and all(isinstance(name, str) for name in orders["maintenance"])
        return orders if whole and isinstance(orders["time"], int) else {}
    except (ValueError, LookupError, TypeError):
        return {}
