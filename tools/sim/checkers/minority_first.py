"""Check that with early consensus a minority gets its new ring, and so loses quorum, along with the majority.

Programs such as pmxcfs and Pacemaker stop acting only when their node reports the loss of quorum.
"""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.checkers.calm import (
    SETTLING_TIMEOUTS,
    common_token,
    has_start,
    longest_pause,
    network_faults,
    offered_token,
)
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import Ended, History, Incarnation, NetworkFault, Regular, Violation

PROPERTY = "minority first"

HOLD: Final = 0.2
"""Plain Totem lets the sides differ by the hold time of an idle ring: this fraction of the token timeout."""

FORMING: Final = 0.3
"""The seconds that a side may need to form its ring on the slowest simulated network."""

UNDETECTED: Final = 0.7
"""No side has acted on a crash within this fraction of the token timeout."""


def check(history: History) -> None:
    token = common_token(history)
    for fault in history.network_faults if token else ():
        if fault.sides:
            _check_partition(history, fault, token)


def _check_partition(history: History, fault: NetworkFault, token: float) -> None:
    before: dict[Incarnation, Regular] = {}
    after: dict[Incarnation, Regular] = {}
    for record in history.records:
        if isinstance(record, Regular) and record.at <= fault.begin:
            before[record.incarnation] = record
        elif isinstance(record, Regular):
            after.setdefault(record.incarnation, record)
        elif isinstance(record, Ended) and record.at <= fault.begin:
            before.pop(record.incarnation, None)
    majorities = [new for one, new in after.items() if one in before and _keeps_most(before[one], new)]
    if not majorities:
        return
    majority = min(majorities, key=lambda record: record.at)
    hold = HOLD * offered_token(history, token)
    deadline = majority.at + hold + FORMING + 2 * history.drift * (majority.at - fault.begin)
    if deadline >= fault.end or not _is_only_fault(history, fault, deadline, token):
        return
    for incarnation, old in before.items():
        is_left_out = old.ring == before[majority.incarnation].ring and incarnation[0] not in majority.members
        if is_left_out and (incarnation not in after or after[incarnation].at > deadline):
            raise Violation(
                PROPERTY,
                f"nodes {majority.members} have formed ring {majority.ring} at {majority.at:.3f}, but"
                f" {name(incarnation)} is still in ring {old.ring} at {deadline:.3f}",
                (old, majority),
            )


def _keeps_most(old: Regular, new: Regular) -> bool:
    return 2 * len(set(old.members) & set(new.members)) > len(old.members)


def _is_only_fault(history: History, fault: NetworkFault, until: float, token: float) -> bool:
    """Return True if nothing else happens, apart from crashes that no node has noticed yet."""
    since = fault.begin - SETTLING_TIMEOUTS * token
    undetected = UNDETECTED * offered_token(history, token)
    ends = (one for one in history.records if isinstance(one, Ended) and since <= one.at <= until)
    return (
        network_faults(history, since, until) == [fault]
        and not has_start(history, since, until)
        and not longest_pause(history, since, until)
        and all(one.how != "leave" and 0 <= fault.begin - one.at < undetected for one in ends)
    )
