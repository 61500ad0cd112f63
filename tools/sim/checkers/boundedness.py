"""Check that no queue or table exceeds its limit, and that an idle cluster retains nothing."""

from __future__ import annotations

from aisexec_tools.sim.checkers.groups import memberships
from aisexec_tools.sim.checkers.index import index, name
from aisexec_tools.sim.cluster.history import History, Incarnation, Sizes, Violation

PROPERTY = "boundedness"

EMPTY_AT_REST = (
    "send queue",
    "retransmission queue",
    "misses",
    "own frames",
    "assembly",
    "assemblies",
    "failed",
)
"""Queues and tables that must be empty once all messages are delivered."""

KEPT_AT_REST = 64
"""Messages that an idle ring may retain until the token shows that all members have them."""


def check(history: History) -> None:
    """Check every sample against the limits, and each node's last sample for leaks."""
    last: dict[Incarnation, Sizes] = {}
    for record in index(history).sizes:
        last[record.incarnation] = record
        for what, size in record.sizes.items():
            if size > history.limits[what]:
                raise Violation(
                    PROPERTY,
                    f"{what} of {name(record.incarnation)} is {size} at {record.at:.3f},"
                    f" limit {history.limits[what]}",
                    (record,),
                )
    if history.settled_at is None or history.corrupted:
        return
    most = dict.fromkeys(EMPTY_AT_REST, 0)
    most |= {"sort queue": KEPT_AT_REST, "recovery sort queue": 0, "processors": len(history.alive)}
    most["processes"] = sum(m.ended is None for m in memberships(history))
    for record in last.values():
        if record.at == history.ended_at:
            _check_rest(record, most)


def _check_rest(record: Sizes, most: dict[str, int]) -> None:
    for what, size in most.items():
        if record.sizes.get(what, 0) > size:
            raise Violation(
                PROPERTY,
                f"{what} of {name(record.incarnation)} is {record.sizes[what]} at rest at {record.at:.3f},"
                f" {size} at"
                " most expected",
                (record,),
            )
