"""The administrative state file, in which every node saves locks and maintenance across cluster restarts.

The file refers to entities by name, so it stays valid when amf.conf changes.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Final

from aisexec.services.amf.names import EntityRef, find_entity, name_of_entity
from aisexec.services.amf.table import updates
from aisexec.services.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity

ADMIN_STATE_FILE: Final = "amf_orders"

ADMIN_STATE_BYTES_MAX: Final = 64 * 1024
"""The size limit of the file, which is enough for several hundred locked entities."""


def pack_admin_state(table: Table) -> bytes:
    """Return the file's contents, with the timestamp by which nodes decide whose file is newest."""
    saved = {
        "time": table.admin_time,
        "states": [
            [name_of_entity(table.cluster, EntityRef(*key)), state.name] for key, state in table.admin.items()
        ],
        "maintenance": _names(table, table.maintenance),
    }
    if table.unleased:
        saved["unleased"] = _names(table, table.unleased)
    return json.dumps(saved).encode()


def _names(table: Table, nodes: Iterable[int]) -> list[str]:
    named = (EntityRef(Entity.NODE if nodeid else Entity.CLUSTER, nodeid) for nodeid in sorted(nodes))
    return [name_of_entity(table.cluster, one) for one in named]


def _nodes(table: Table, names: Iterable[str]) -> set[int]:
    return {named.number for name in names if (named := find_entity(table.cluster, name)) is not None}


def admin_state_time(content: bytes) -> int:
    """Return the timestamp of a state file, or 0 if it is missing or malformed."""
    return int(_read(content).get("time", 0))


def restore_admin_state(table: Table, content: bytes) -> None:
    """Load a state file into the table if it is newer, skipping entities that no longer exist."""
    saved = _read(content)
    if int(saved.get("time", 0)) <= table.admin_time:
        return
    table.admin_time = int(saved["time"])
    states = [(find_entity(table.cluster, name), Admin[state]) for name, state in saved["states"]]
    table.admin = {(named.entity, named.number): state for named, state in states if named is not None}
    updates.set_maintenance(table, _nodes(table, saved["maintenance"]), restored=True)
    for nodeid in table.nodes.keys() & _nodes(table, saved.get("unleased", [])):
        table.nodes[nodeid].unleased = True


def is_in_maintenance_by_file(table: Table, content: bytes, nodeid: int) -> bool:
    """Return True if a node is in maintenance according to the state file or the table, whichever is newer.
    """
    saved = _read(content)
    if int(saved.get("time", 0)) <= table.admin_time:
        return table.is_in_maintenance(nodeid)
    return not _nodes(table, saved["maintenance"]).isdisjoint((0, nodeid))


def _read(content: bytes) -> dict[str, Any]:
    """Parse a state file, or return an empty dictionary if it is malformed."""
    try:
        saved = json.loads(content) if len(content) <= ADMIN_STATE_BYTES_MAX else {}
        is_valid = all(
            isinstance(name, str) and state in Admin.__members__ for name, state in saved["states"]
        ) and all(isinstance(name, str) for name in (*saved["maintenance"], *saved.get("unleased", [])))
        return saved if is_valid and isinstance(saved["time"], int) else {}
    except (ValueError, LookupError, TypeError):
        return {}
