"""Checks that every service recovers after the last fault, unless it is locked or has failed on every node.
"""

from __future__ import annotations

from aisexec.sim.checkers.calls import snapshots_of
from aisexec.sim.checkers.index import name
from aisexec.sim.checkers.standing import must_serve
from aisexec.sim.cluster.history import History, Snapshot, Violation
from aisexec.sim.services.amf.cluster import ON_ONE, REPLICATED, SA_AWARE

PROPERTY = "failover repairs"


def check(history: History) -> None:
    """Check in the final tables that each service has an active unit and, where possible, a standby.

    A node is held to this if the cluster must serve, and also if it merely claims that it may.
    """
    if history.corrupted or history.settled_at is None:
        return
    is_due, servers = must_serve(history), set(history.alive) - history.corosync
    for record in snapshots_of(history, "amf", "rest"):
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
            if usable and not content.active[service]:
                raise _violation(record, f"{service!r} has no active unit")
            if usable > 1 and not content.standby[service]:
                raise _violation(record, f"{service!r} has {usable} usable units but no standby")


def _violation(record: Snapshot, what: str) -> Violation:
    return Violation(PROPERTY, f"{name(record.incarnation)}: {what} at the end of the run", (record,))
