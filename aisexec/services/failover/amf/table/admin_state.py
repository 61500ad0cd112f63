"""The administrative state file, in which every node saves locks and maintenance across cluster restarts.

The file refers to entities by name, so it stays valid when amf.conf changes. When a file is merged into the
table, each setting takes the value with the later stamp. A file from release 1.3.4 lacks the JSON key
`stamps`, so the file's `time` is used as the stamp of all its settings. Services in maintenance have their
own key, `maintained`, because every name in `maintenance` is that of a node.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Set
from typing import Any, Final

from aisexec.services.failover.amf.names import EntityRef, entities_by_name, names_of_entities
from aisexec.services.failover.amf.table import updates
from aisexec.services.failover.amf.table.stamps import Setting, Stamps
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity
from aisexec_ipc.structure import NamedTuple

ADMIN_STATE_FILE: Final = "amf_orders"

ADMIN_STATE_BYTES_MAX: Final = 960 * 1024
"""The size limit of the file, which has to fit into one message. A locked entity takes 50 to 150 bytes."""

TIME_MAX: Final = 2**63 - 2**32
"""The highest timestamp that is accepted in a file.

Each later command increases the timestamp, which must still fit into a signed 64-bit field.
"""


class _State(NamedTuple):
    """The administrative state of a table or a file."""

    time: int
    stamps: Stamps
    values: Mapping[Setting, Admin]
    """The settings that differ from their default. An entity in maintenance has the value LOCKED."""
    unleased: Set[int]

    @property
    def maintenance(self) -> set[int]:
        return {key.number for key in self.values if key.is_maintenance and key.entity is not Entity.GROUP}

    @property
    def maintained(self) -> set[int]:
        return {key.number for key in self.values if key.is_maintenance and key.entity is Entity.GROUP}

    @property
    def admin(self) -> dict[tuple[Entity, int], Admin]:
        return {(key.entity, key.number): to for key, to in self.values.items() if not key.is_maintenance}


_EMPTY: Final = _State(0, Stamps(), {}, frozenset())


def pack_admin_state(table: Table, stored: bytes = b"") -> bytes:
    """Return the new contents of the state file.

    `stored` is the current contents of the file. If a setting is newer there than in the table, the stored
    value is kept.
    """
    state = (_merge(table, stored) if table.all_have_ledger else None) or _state_of(table)
    names = names_of_entities(table.cluster)
    saved: dict[str, object] = {
        "time": state.time,
        "states": [[names.get(EntityRef(*key), ""), value.name] for key, value in state.admin.items()],
        "maintenance": [names.get(_node(nodeid), "") for nodeid in sorted(state.maintenance)],
    }
    if state.maintained:
        saved["maintained"] = [table.cluster.groups[number].name for number in sorted(state.maintained)]
    if state.unleased:
        saved["unleased"] = [names.get(_node(nodeid), "") for nodeid in sorted(state.unleased)]
    recent = [
        [names.get(EntityRef(setting.entity, setting.number), ""), setting.is_maintenance, time]
        for setting, time in sorted(state.stamps.recent.items())
    ]
    content = json.dumps({**saved, "stamps": {"floor": state.stamps.floor, "recent": recent}}).encode()
    return content if len(content) <= ADMIN_STATE_BYTES_MAX else json.dumps(saved).encode()


def has_news(table: Table, content: bytes) -> bool:
    """Return True if a state file has a change that the table lacks."""
    return _merge(table, content) is not None


def restore_admin_state(table: Table, content: bytes) -> bool:
    """Merge a state file into the table, and return True if the file had newer settings.

    Entities that no longer exist are skipped.
    """
    merged = _restored(table, content)
    if merged is None:
        return False
    table.admin_time = merged.time
    table.admin_stamps = merged.stamps
    table.admin = merged.admin
    updates.set_maintenance(table, merged.maintenance, restored=True)
    updates.set_maintained(table, merged.maintained)
    for nodeid in table.nodes.keys() & merged.unleased:
        table.nodes[nodeid].unleased = True
    return True


def maintenance_by_file(table: Table, content: bytes, nodeid: int) -> tuple[bool, frozenset[str]]:
    """Return whether a node is in maintenance, and which groups are, if the state file is merged in."""
    state = _restored(table, content) or table
    groups = frozenset(table.cluster.groups[number].name for number in state.maintained)
    return not state.maintenance.isdisjoint((0, nodeid)), groups


def _node(nodeid: int) -> EntityRef:
    return EntityRef(Entity.NODE if nodeid else Entity.CLUSTER, nodeid)


def _state_of(table: Table) -> _State:
    values = {Setting(False, *key): value for key, value in table.admin.items()}
    values |= {Setting(True, *_node(nodeid)): Admin.LOCKED for nodeid in table.maintenance}
    values |= {Setting(True, Entity.GROUP, number): Admin.LOCKED for number in table.maintained}
    return _State(table.admin_time, table.admin_stamps, values, table.unleased)


def _restored(table: Table, content: bytes) -> _State | None:
    """Return the result of `_merge`, or None if the members ignore a file of this size."""
    return _merge(table, content) if len(content) <= ADMIN_STATE_BYTES_MAX else None


def _merge(table: Table, content: bytes) -> _State | None:
    """Return the table's state with the file's later changes, or None if the file has none."""
    own, saved = _state_of(table), _read(table, content)
    if not table.all_have_ledger:
        return saved._replace(stamps=Stamps(saved.time)) if saved.time > own.time else None
    if saved.time <= own.time and not saved.stamps.has_later_than(own.stamps):
        return None
    values = {}
    for key in sorted({*own.values, *saved.values}):
        later = saved if saved.stamps.of(key) > own.stamps.of(key) else own
        if key in later.values:
            values[key] = later.values[key]
    # A node sends `LeaseConfirmed` after it has left maintenance. The merge might put the node back into
    # maintenance, so a message sent before the merge must be ignored. Receivers accept it only if it carries
    # the current `admin_time`, so always advance that time.
    time = max(saved.time, own.time + 1)
    return _State(time, own.stamps.join(saved.stamps), values, own.unleased | saved.unleased)


def _read(table: Table, content: bytes) -> _State:
    """Parse a state file. One that is missing or malformed counts as empty."""
    try:
        return _parse(table, json.loads(content)) if 0 < len(content) <= ADMIN_STATE_BYTES_MAX else _EMPTY
    except (ValueError, LookupError, TypeError, RecursionError):
        return _EMPTY


def _parse(table: Table, saved: Any) -> _State:
    entities = entities_by_name(table.cluster)

    def find(name: object) -> EntityRef | None:
        if not isinstance(name, str):
            raise TypeError(name)
        return entities.get(name)

    def find_all(names: Iterable[object]) -> Iterable[EntityRef]:
        return filter(None, map(find, names))

    time = _time(saved["time"], TIME_MAX)
    states = [(find(name), Admin[state]) for name, state in saved["states"]]
    values = {Setting(False, *target): state for target, state in states if target}
    nodes = [target for target in find_all(saved["maintenance"]) if target == _node(target.number)]
    groups = [target for target in find_all(saved.get("maintained", [])) if target.entity is Entity.GROUP]
    values |= {Setting(True, *target): Admin.LOCKED for target in (*nodes, *groups)}
    stamps = saved.get("stamps", {"floor": time, "recent": []})
    changes = [(find(name), bool(kind), _time(at, time)) for name, kind, at in stamps["recent"]]
    recent = {Setting(kind, *target): at for target, kind, at in changes if target}
    unleased = {target.number for target in find_all(saved.get("unleased", []))}
    floor = _time(stamps["floor"], time)
    return _State(time, Stamps(floor).join(Stamps(0, recent)), values, unleased)


def _time(value: object, latest: int) -> int:
    if not isinstance(value, int) or not 0 <= value <= latest:
        raise ValueError(value)
    return value
