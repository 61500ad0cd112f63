"""Check safe delivery: a safe message is delivered only once all members have it (EVS, specification 7).

If one node delivers a safe message in a regular or transitional configuration, every member of that
configuration delivers it unless it fails. This includes a member that then installs a different ring.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import Message, Tenure, index, name, show
from aisexec_tools.sim.cluster.history import History, Violation

PROPERTY = "safe delivery"


def check(history: History) -> None:
    if history.corrupted:
        return
    indexed = index(history)
    safe = {number for number, sent in indexed.unique.items() if sent.safe}
    if not safe:
        return
    for tenures in indexed.rings.values():
        # A node without a next ring either failed, or is still in this ring and may be a rotation behind.
        advanced = [tenure for tenure in tenures if tenure.next_ring is not None]
        _check_regular(history, tenures, advanced, safe)
        for tenure in advanced:
            _check_transitional(history, tenure, advanced, safe)


def _check_regular(
    history: History, tenures: list[Tenure], advanced: list[Tenure], safe: set[int]
) -> None:
    wanted: dict[Message, Tenure] = {}
    for tenure in tenures:
        for message in tenure.regular:
            if message[1] in safe:
                wanted.setdefault(message, tenure)
    for tenure in advanced if wanted else ():
        missing = wanted.keys() - set(tenure.delivered)
        if missing:
            message = min(missing)
            raise _missing(history, wanted[message], tenure, message, "in the regular configuration")


def _check_transitional(
    history: History, tenure: Tenure, advanced: list[Tenure], safe: set[int]
) -> None:
    wanted = {message for message in tenure.after if message[1] in safe}
    announced = tenure.transitional
    if not wanted or announced is None:
        return
    for other in advanced:
        if other.incarnation[0] in announced.members:
            missing = wanted - set(other.delivered)
            if missing:
                where = f"in the transitional configuration of {announced.members}"
                raise _missing(history, tenure, other, min(missing), where)


def _missing(history: History, one: Tenure, two: Tenure, message: Message, where: str) -> Violation:
    evidence = tuple(r for r in one.records if (r.sender, r.message) == message)
    at = evidence[0].at if evidence else one.at
    return Violation(
        PROPERTY,
        f"{name(one.incarnation)} delivers {show(history, message)} at {at:.6f} as safe {where} of ring"
        f" {one.ring}; {name(two.incarnation)}, a member, installs ring {two.next_ring} at {two.left_at:.6f}"
        " without it",
        evidence,
    )
