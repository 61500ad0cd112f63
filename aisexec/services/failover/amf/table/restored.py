"""Decides which persistent attributes a node has after the restore of a backup.

Replica records and the attributes of replicas' agents say whose data was current when the backup was made. A
primary may have written since, so they are never restored.

The agent's own comparison could not replace a lost record: `pgsql` compares only the replicas that have
started so far, and ignores their timelines.
"""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.failover.amf.table.attributes import AttributeKey, pack_persistent, unpack_attributes
from aisexec.services.failover.amf.table.data_sets import stored_data_sets
from aisexec.services.failover.amf.table.replica_record import RECORD_PREFIX, ReplicaRecord


def restored_attributes(own: bytes, saved: bytes, replicated: Iterable[str], time: int) -> bytes:
    """Return the attribute file to store, given the node's `own` and the one that the backup has `saved`.

    `replicated` names the services with replicas in amf.conf, and `time` is in nanoseconds since 1970. A node
    that has lost a service's record may have had the newest one, so it leaves the choice to an operator.
    """
    names = {key.name for key in unpack_attributes(saved) if key.name.startswith(RECORD_PREFIX)}
    attributes = unpack_attributes(own)
    undecided = ReplicaRecord.undecided(time)
    known = {data.service: name for name, data in stored_data_sets(attributes).items() if not data.is_retired}
    names.update(RECORD_PREFIX + known.get(service, service) for service in replicated)
    if not names:
        return saved
    for name in sorted(names):
        key = AttributeKey(0, name, persistent=True)
        if key not in attributes:
            attributes.put(key, undecided.text, undecided.version)
    return pack_persistent(attributes)
