"""Check that early consensus removes no running node because of a pause shorter than the token timeout."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calm import (
    SETTLING_TIMEOUTS,
    common_token,
    has_start,
    longest_pause,
    network_faults,
    offered_token,
)
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import Ended, History, Incarnation, Regular, Started, Violation

PROPERTY = "no false exclusion"


def check(history: History) -> None:
    token = common_token(history)
    if not token:
        return
    settling, token = SETTLING_TIMEOUTS * token, offered_token(history, token)
    up: set[int] = set()
    members: dict[Incarnation, tuple[int, ...]] = {}
    for record in history.records:
        if isinstance(record, Started):
            up.add(record.incarnation[0])
        elif isinstance(record, Ended):
            up.discard(record.incarnation[0])
        elif isinstance(record, Regular):
            running = up.intersection(members.get(record.incarnation, ())).difference(record.members)
            members[record.incarnation] = record.members
            if running and _is_calm(history, record.at - settling, record.at, token):
                raise Violation(
                    PROPERTY,
                    f"{name(record.incarnation)} forms ring {record.ring} without {sorted(running)}, although"
                    f" the network works and no node was paused for the token timeout of {token:g} s",
                    (record,),
                )


def _is_calm(history: History, since: float, until: float, token: float) -> bool:
    is_disturbed = network_faults(history, since, until) or has_start(history, since, until)
    return not is_disturbed and longest_pause(history, since, until) < token / (1 + history.drift)
