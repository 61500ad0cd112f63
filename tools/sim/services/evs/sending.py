"""Checks that each EVS multicast reaches Totem exactly once, with the requested guarantee."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs, serial
from aisexec_tools.sim.checkers.index import index
from aisexec_tools.sim.cluster.history import History, Submitted, Violation
from aisexec_tools.sim.services.evs.groups import groups_of

PROPERTY = "evs sending"


def check(history: History) -> None:
    """Match every multicast of every EVS client with what its node submitted."""
    if history.corrupted:
        return
    using = programs(history, "evs")
    if not using:
        return
    submitted: dict[int, list[Submitted]] = {}
    for tenures in index(history).tenures.values():
        for tenure in tenures:
            for record in tenure.submitted:
                submitted.setdefault(serial(history, record.message), []).append(record)
    for program in using:
        for called, groups in groups_of(program):
            if called.request not in ("evs.send", "evs.tell"):
                continue
            found = submitted.get(serial(history, called.about[1]), [])
            wanted = bool(groups)
            if len(found) != wanted or any(r.safe != (called.about[0] == "safe") for r in found):
                raise Violation(
                    PROPERTY,
                    f"{program} sends #{called.about[1]} to {sorted(groups)} as {called.about[0]} at"
                    f" {called.at:.6f}; Totem gets it {len(found)} times,"
                    f" {sum(r.safe for r in found)} times as safe",
                    (called, *found),
                )
