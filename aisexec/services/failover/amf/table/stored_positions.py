"""What the cluster stores about replicas' positions, for the choice of MariaDB's primary.

Both kinds are persistent cluster attributes that are named after the service's record, so they follow its
data as the record does. cluster/stored_positions.py writes them.

    aisexec-stale-NODEID-RECORD      stands in for a stale replica that gives no answer
    aisexec-followed-NODEID-RECORD   names a run of the server; another run may have discarded a relay log

The lower bound of a stale position is no more than the primary has, so that the unacknowledged writes of a
lost primary block nothing. The upper bound applies only while the last primary cannot be compared.
Neither applies if the lower bound shows that the replica has diverged.
"""

from __future__ import annotations

import json
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.replica_record import RECORD_PREFIX
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.structure import NamedTuple

STALE_PREFIX: Final = "aisexec-stale-"
FOLLOWED_PREFIX: Final = "aisexec-followed-"


class StalePosition(NamedTuple):
    """The bounds of what a stale replica had received when the primary last knew of it."""

    at_least: str
    """The replica's last report."""
    at_most: str
    """The primary's position just afterwards. The replica alone may have acknowledged a write up to here."""

    @property
    def text(self) -> str:
        """The value of the attribute."""
        return json.dumps(self)


def _key(table: Table, unit: Unit, prefix: str) -> AttributeKey:
    record = table.record_key(table.cluster.groups[unit.group]).name.removeprefix(RECORD_PREFIX)
    return AttributeKey(0, f"{prefix}{unit.nodeid}-{record}", persistent=True)


def stale_key(table: Table, unit: Unit) -> AttributeKey:
    """Return the key of the attribute that holds a replica's `StalePosition`."""
    return _key(table, unit, STALE_PREFIX)


def followed_key(table: Table, unit: Unit) -> AttributeKey:
    """Return the key of the attribute that names the run of a server in which it last followed or led."""
    return _key(table, unit, FOLLOWED_PREFIX)


def has_followed(table: Table, unit: Unit, run: str) -> bool:
    """Return True if a server has followed or led in this run, and so has not restarted since."""
    return table.attributes.value(followed_key(table, unit)) == run


def stale_position(table: Table, unit: Unit) -> StalePosition | None:
    """Return the stored position of a stale replica, if there is a valid one."""
    try:
        bounds = json.loads(table.attributes.value(stale_key(table, unit)) or "")
    except (ValueError, RecursionError):
        return None
    is_valid = isinstance(bounds, list) and [type(bound) for bound in bounds[:2]] == [str, str]
    return StalePosition(*bounds[:2]) if is_valid else None


def delete_stale_positions(table: Table, group: Group, time: int) -> None:
    """Delete the stored positions of a group, because an operator has given those writes up."""
    for number in group.units:
        table.attributes.put(stale_key(table, table.cluster.units[number]), None, time)
