"""Checks that every service recovers after the last fault, unless it is locked or has failed on every node.

A service in maintenance is exempt too. Any other runs again with a standby, and a replica that is certainly
current is promoted.

A service may lack a primary only if the history leaves room for a newer record on a node that cannot run it
or has other definitions (promotable.py). A unit's failure is taken from the node's table. With `qnetd=1`, a
current node that has only lost its peer must have a primary.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.standing import must_serve
from aisexec_tools.sim.cluster.history import History, Snapshot, Violation
from aisexec_tools.sim.services.amf.cluster import ON_ONE, REPLICATED, SA_AWARE
from aisexec_tools.sim.services.amf.promotable import Replicas

PROPERTY = "failover repairs"


def check(history: History) -> None:
    """Check in the final tables that each service has an active unit and, where possible, a standby.

    A node is held to this if the cluster must serve, and also if it merely claims that it may.
    """
    if history.corrupted or history.settled_at is None:
        return
    is_due, servers = must_serve(history), set(history.alive) - history.corosync
    records = snapshots_of(history, "amf", "rest")
    if is_due and records and not any(record.content.digest for record in records):
        raise _violation(records[0], "no node accepts the cluster's definitions")
    for record in records:
        content = record.content
        # A node with other definitions keeps no table. The other nodes' tables show what runs.
        if not content.digest or not (is_due or content.may_assign):
            continue
        exempt = content.suspended if is_due else content.suspended | content.stranded
        for service in sorted({*ON_ONE} - exempt):
            barred = content.failed[service] + content.locked.get(service, 0)
            if not content.active[service] and barred < len(servers):
                raise _violation(record, f"{service!r} has no active unit")
        for service in sorted({*SA_AWARE, *REPLICATED} - exempt):
            usable = content.usable.get(service, 0) - content.locked.get(service, 0)
            if usable and not content.active[service] and not _lacks_data(history, record, service, usable):
                raise _violation(record, f"{service!r} has no active unit")
            if usable > 1 and not content.standby[service]:
                raise _violation(record, f"{service!r} has {usable} usable units but no standby")


def _lacks_data(history: History, record: Snapshot, service: str, usable: int) -> bool:
    """Return True if the node claims to have no current replica to promote, and the history allows that."""
    if service not in record.content.without_data:
        return False
    replicas = Replicas(history, service)
    # A replica that still runs although its unit has failed or is locked may be the only current one.
    are_usable = len(replicas.running.keys() & history.alive) <= usable
    return not (must_serve(history) and are_usable and replicas.must_have_primary())


def _violation(record: Snapshot, what: str) -> Violation:
    return Violation(PROPERTY, f"{name(record.incarnation)}: {what} at the end of the run", (record,))
