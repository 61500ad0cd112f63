"""Checks that no node is fenced while it boots, within `amf.boot_time` of its shutdown or of a cold start.

A node is not judged if a member may have seen it vanish, or if its device may have reported it as off. Nor is
it if it had a reason to leave services behind (`MayLeaveServices`), which a majority must fence it for.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.checkers.standing import boot_time
from aisexec_tools.sim.cluster.boots import BOOTS, FENCED_IN_BOOT
from aisexec_tools.sim.cluster.history import Ended, History, Notified, Snapshot, Started, Violation
from aisexec_tools.sim.cluster.shutdowns import MayLeaveServices

PROPERTY = "time to boot"

DISTURBANCES: Final = frozenset({"restart", "pause", "snapshot", "cable", "crash", "lose"})
"""The steps after which a member may have missed a shutdown, or may still remember an earlier loss."""


def check(history: History) -> None:
    disturbed_at = min(
        [at for at, verb, _ in history.steps if verb in DISTURBANCES]
        + [fault.begin for fault in history.network_faults],
        default=inf,
    )
    running: set[int] = set()
    entitled_since: dict[int, float] = {}
    """The earliest start of the boot time, for the nodes that have yet to begin a boot."""
    with_services: set[int] = set()
    deadlines: dict[int, float] = {}
    last_off: dict[int, Notified] = {}
    for record in history.records:
        if isinstance(record, Started):
            running.add(record.incarnation[0])
            with_services.discard(record.incarnation[0])
            entitled_since.clear()  # quorum may return while those nodes are off
        elif isinstance(record, Snapshot) and isinstance(record.content, MayLeaveServices):
            with_services.add(record.incarnation[0])
        elif isinstance(record, Ended):
            nodeid = record.incarnation[0]
            running.discard(nodeid)
            if not running:
                entitled_since = dict.fromkeys(history.weights, record.at) | entitled_since
            elif record.how == "leave" and nodeid not in history.corosync:
                entitled_since[nodeid] = record.at
        elif isinstance(record, Notified) and not record.pid:
            nodeid = record.incarnation[0]
            if record.event == BOOTS:
                since = entitled_since.pop(nodeid, -inf)
                needs_fence = nodeid in with_services and not _is_minority(history, running)
                is_judged = record.at < disturbed_at and not needs_fence
                deadlines[nodeid] = since + boot_time(history) if is_judged else -inf
            elif record.event == "off":
                last_off[nodeid] = record
            elif record.event == FENCED_IN_BOOT and last_off[nodeid].at < deadlines[nodeid]:
                early = deadlines[nodeid] - last_off[nodeid].at
                text = f"node {nodeid} was fenced although it had {early:.0f} s left to boot"
                raise Violation(PROPERTY, text, (last_off[nodeid],))


def _is_minority(history: History, nodes: set[int]) -> bool:
    return 2 * sum(history.weights.get(nodeid, 1) for nodeid in nodes) < sum(history.weights.values())
