"""What a run with edits records for its checkers: the fake kernels' resources, and the operator's acts."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from aisexec_tools.sim.edits.editions import Edition

CLUSTER: Final = "cluster"


@dataclass
class Holding:
    """A period in which a node's kernel has a resource."""

    nodeid: int
    resource: str
    service: str
    """The service that has started the resource."""
    since: float
    until: float = inf
    is_stopped_by_hand: bool = False
    failed_at: float = inf
    """The time from which stops of the resource failed."""
    abandoned_at: float = inf
    """The time when the guard began to stop everything, as it does when the lease expires."""

    def __str__(self) -> str:
        return f"{self.resource} of {self.service} on node {self.nodeid}"


@dataclass
class Maintenance:
    """A maintenance of CLUSTER, of a node such as node1, or of a service.

    It may be on from `asked_at` until `ended_at`, and is certainly on from `since` until `until`.
    """

    target: str
    asked_at: float
    since: float = inf
    until: float = inf
    ended_at: float = inf
    unaware: dict[int, float] = field(default_factory=dict)
    """The nodes that were absent at the end, each with the time when it met a node that knew of the end."""

    def end_for(self, members: Iterable[int]) -> float:
        """Return the time from which one of these nodes knows that the maintenance has ended."""
        return min((self.unaware.get(nodeid, self.ended_at) for nodeid in members), default=self.ended_at)

    def on_ring(self, members: Collection[int], at: float) -> None:
        """Let the members of a ring learn of the end from each other."""
        for nodeid in self.unaware.keys() & members if self.end_for(members) <= at else ():
            self.unaware[nodeid] = min(self.unaware[nodeid], at)

    @property
    def is_of_service(self) -> bool:
        return self.target != CLUSTER and not self.target.startswith("node")


class Sample(NamedTuple):
    """The state of the cluster at one time."""

    at: float
    members: tuple[int, ...]
    """The nodes with power, if they form a quorate ring and have the same amf.conf. Otherwise it is empty."""
    failing: frozenset[str]
    """The resources whose stops fail on some node."""


class Restart(NamedTuple):
    """An operator's request to restart a daemon."""

    at: float
    nodeid: int
    members: tuple[int, ...]
    """The daemon's ring at that time."""


@dataclass
class Observations:
    editions: list[tuple[float, Edition]] = field(default_factory=list)
    """Each edition of amf.conf, with the time when the first node installed it."""
    holdings: list[Holding] = field(default_factory=list)
    maintenances: list[Maintenance] = field(default_factory=list)
    samples: list[Sample] = field(default_factory=list)
    replicas: list[Holding] = field(default_factory=list)
    """The periods in which a node runs a replica of some data, in any role."""
    primaries: list[Holding] = field(default_factory=list)
    restarts: list[Restart] = field(default_factory=list)

    def editions_between(self, since: float, until: float) -> list[Edition]:
        """Return the editions that were in force during a period, oldest first."""
        earlier = [edition for at, edition in self.editions if at <= max(since, 0.0)]
        return earlier[-1:] + [edition for at, edition in self.editions if since < at <= until]

    def edition_at(self, at: float) -> Edition:
        return self.editions_between(at, at)[0]

    def held_at(self, at: float) -> list[Holding]:
        return [holding for holding in self.holdings if holding.since <= at < holding.until]

    def related(self, name: str, until: float) -> set[str]:
        """Return a service and all that `with` and `after` have connected it to so far."""
        ties = [
            {dependent, service.beside, service.after} - {""}
            for edition in self.editions_between(0.0, until)
            for dependent, service in edition.items()
        ]
        found = {name}
        while more := [tie for tie in ties if tie & found and not tie <= found]:
            found.update(*more)
        return found
