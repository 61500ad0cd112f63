"""Checks that a single-instance service never runs on two nodes, whatever happens to nodes and networks."""

from __future__ import annotations

from aisexec.sim.cluster.history import History, Notified, Started, Violation
from aisexec.sim.services.amf.cluster import EDITED, ON_ONE

PROPERTY = "one active"


def check(history: History) -> None:
    """Check each component separately, addresses and file systems as well as processes."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    running: dict[str, Notified] = {}
    for record in history.records:
        if not isinstance(record, Notified) or record.event not in ("runs", "ended") or record.pid:
            continue
        component, _, rest = record.content[0].partition(",")
        service = rest.rpartition("=")[2]
        if service not in (*ON_ONE, *EDITED):
            continue
        what = f"{component} of {' or '.join(EDITED) if service in EDITED else service}"
        if record.event == "ended":
            running.pop(what, None)
            continue
        other = running.get(what)
        if other is not None and not _is_renamed_by_a_restart(history, other, record):
            raise Violation(
                PROPERTY,
                f"{what} runs on node {record.incarnation[0]} from {record.at:.6f} on, and on node"
                f" {other.incarnation[0]}"
                f" since {other.at:.6f}",
                (other, record),
            )
        running[what] = record


def _is_renamed_by_a_restart(history: History, old: Notified, new: Notified) -> bool:
    """Return True if a service was renamed by restarting its node, which hides the old name from the others.
    """
    names = {one.content[0].rpartition("=")[2] for one in (old, new)}
    starts = (
        one.at
        for one in history.records
        if isinstance(one, Started) and one.incarnation[0] == old.incarnation[0]
    )
    return (
        len(names) > 1
        and old.incarnation[0] != new.incarnation[0]
        and any(old.at < at < new.at for at in starts)
    )
