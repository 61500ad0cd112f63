"""Checks that a single-instance service never runs on two nodes, whatever happens to nodes and networks."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from aisexec_tools.sim.checkers.one_holder import Holding, judge
from aisexec_tools.sim.cluster.history import History, Notified
from aisexec_tools.sim.services.amf.cluster import EDITED, ON_ONE, REPLICA, REPLICATED
from aisexec_tools.sim.services.amf.placed_editions import FOLLOWER, LEADER, SEPARATED
from aisexec_tools.sim.services.amf.step_editions import REVISED

PROPERTY = "one active"

BEGINS, ENDS = ("runs", "thawed"), ("ended", "frozen")


def check(history: History) -> None:
    """Check each component separately, addresses and file systems as well as processes."""
    judge(history, PROPERTY, _holdings(history))


def _holdings(history: History) -> Iterator[Holding]:
    running: dict[str, Holding] = {}
    for record in history.records:
        if not isinstance(record, Notified) or record.event not in (*BEGINS, *ENDS) or record.pid:
            continue
        name = record.content[0]
        component, service = name.partition(",")[0], name.rpartition("=")[2]
        if service not in (*ON_ONE, *EDITED, *SEPARATED, *REPLICATED, LEADER, FOLLOWER, REVISED):
            continue
        if component == f"safComp={REPLICA.name}":  # it runs everywhere, and promoted.py checks its role
            continue
        if (before := running.pop(name, None)) is not None:
            yield before._replace(until=record.at if record.event in ENDS else inf)
        if record.event in BEGINS:
            what = f"{component} of {' or '.join(EDITED) if service in EDITED else service}"
            who = f"node {record.incarnation[0]}"
            running[name] = Holding(what, who, record, record.at, inf, (record,), is_guarded=True)
    yield from running.values()
