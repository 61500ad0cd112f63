"""Finds the starts and stops of components, and the answers to clients, in a simulation's history."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import Answered, Called, History, Notified
from tests.harness.failover import NAMES


def starts(cluster, component="program"):
    """Return the nodes on which a component has been started, in order."""
    records = (one for one in cluster.history.records if isinstance(one, Notified) and one.event == "runs")
    return [NAMES[one.incarnation[0] - 1] for one in records if f"safComp={component}," in one.content[0]]


def starts_and_stops(history, *services):
    return [
        (one.event, service)
        for one in history.records
        if isinstance(one, Notified) and one.event in ("runs", "ended")
        if (service := one.content[0].rpartition("=")[2]) in services
    ]


def events(cluster, since):
    """Return the records of components that have started or stopped since `since`."""
    records = [one for one in cluster.history.records if getattr(one, "event", "") in ("runs", "ended")]
    return [one for one in records if one.at > since]


def step_events(cluster, since, *kinds):
    """Return what has happened to components, as (event, service, step, node id)."""
    found = (one for one in cluster.history.records[since:] if isinstance(one, Notified))
    names = ((one, one.content[0]) for one in found if one.event in kinds)
    return [
        (one.event, name.rpartition("=")[2], name.partition(",")[0].partition("=")[2], one.incarnation[0])
        for one, name in names
    ]


class EventLog:
    """Reads the starts and stops that the guards have recorded since the previous read."""

    def __init__(self, cluster):
        self.cluster, self.begin = cluster, len(cluster.history.records)

    def read(self):
        return [name for name, _ in self.with_services()]

    def with_services(self):
        records = self.cluster.history.records[self.begin :]
        self.begin += len(records)
        events = [one for one in records if isinstance(one, Notified) and one.event in ("runs", "ended")]
        signs = {"runs": "+", "ended": "-"}
        names = [(one, one.content[0].partition(",")[0].removeprefix("safComp=")) for one in events]
        return [
            (f"{NAMES[one.incarnation[0] - 1]}{signs[one.event]}{name}", one.content[0].rpartition("=")[2])
            for one, name in names
        ]


def answer(history: History, pid: int, request: str) -> Answered:
    """Return the answer to a client's last call of the given kind."""
    calls = [r for r in history.records if isinstance(r, Called) and (r.pid, r.request) == (pid, request)]
    number = calls[-1].call
    return next(
        r for r in history.records if isinstance(r, Answered) and (r.pid, r.call) == (pid, number)
    )
