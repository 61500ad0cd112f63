"""Tells restored journals from others, and decides which of them count in a ring.

A restored journal has the view of its backup, although its node may have been in later views. View numbers
therefore cannot rank it against a journal with another origin. See docs/internals/journal.md.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from aisexec.services.durable.messages import Status
from aisexec.services.durable.states import NO_ORIGIN, NO_STATE, CompleteStates, Origin
from aisexec.services.durable.view_change import NO_NODES, ReplicaStatus, ViewNumber
from aisexec_ipc.structure import NamedTuple

NANOSECONDS: Final = 1_000_000_000


class Side(NamedTuple):
    """The nodes that have restored one backup and not served it, or all other nodes with a journal."""

    is_restored: bool
    nodes: frozenset[int]
    newest: int
    """The node with the newest complete state, in memory or on disk."""
    status: Status
    """That node's status when the ring began."""


class Origins:
    """The origins of a ring's journals when the ring began. They are the same on all nodes."""

    def __init__(self, statuses: Mapping[int, Status]) -> None:
        self._statuses = dict(statuses)
        self._origins = _comparable_origins(statuses)
        self.excluded = NO_NODES
        """The nodes whose journals count as empty, because those of another origin prevail."""
        self.choices: tuple[Side, ...] = ()
        """The sides among which an operator has to choose, the restored ones first. Usually none."""
        if len(set(self._origins.values())) > 1:
            self.excluded = frozenset(self._origins.keys() - self._choose())

    def _choose(self) -> frozenset[int]:
        """Return the nodes whose journals count. While there are `choices`, that holds only for memory."""
        statuses = self._statuses
        serving = [nodeid for nodeid in sorted(self._origins) if _is_serving(statuses[nodeid])]
        if serving:
            origin = self._origins[max(serving, key=lambda nodeid: _view_number(statuses[nodeid]))]
            return frozenset(nodeid for nodeid in self._origins if self._origins[nodeid] == origin)
        sides = self._sides()
        for side in sides:
            if any(statuses[nodeid].forced for nodeid in side.nodes):
                return side.nodes
        with_data = [side for side in sides if any(_has_data(statuses[nodeid]) for nodeid in side.nodes)]
        if len(with_data) > 1:
            self.choices = tuple(with_data)
        return (with_data or sides)[-1].nodes

    def _sides(self) -> list[Side]:
        by_backup: dict[int, list[int]] = {}
        for nodeid, origin in sorted(self._origins.items()):
            by_backup.setdefault(origin.backup if origin.is_restored else 0, []).append(nodeid)
        sides = []
        for backup, nodes in by_backup.items():
            newest = max(nodes, key=lambda nodeid: max(self._statuses[nodeid].states))
            sides.append(Side(bool(backup), frozenset(nodes), newest, self._statuses[newest]))
        return sorted(sides, key=lambda side: not side.is_restored)

    def counted_statuses(self) -> dict[int, Status]:
        """Return the statuses, in which the `excluded` nodes look as if they had lost their disks."""
        statuses = dict(self._statuses)
        for nodeid in self.excluded:
            statuses[nodeid] = statuses[nodeid]._replace(replica=ReplicaStatus(), states=CompleteStates())
        return statuses

    @property
    def view_numbers(self) -> list[ViewNumber]:
        """The numbers of all views, which include those of the `excluded` nodes."""
        return [_view_number(self._statuses[nodeid]) for nodeid in self._origins]

    @property
    def involves_restore(self) -> bool:
        """True if the origins differ, or the journals are restored ones."""
        origins = set(self._origins.values())
        return len(origins) > 1 or any(origin.is_restored for origin in origins)

    def side_of(self, nodeid: int) -> Side | None:
        """Return the one of the `choices` to which a node belongs."""
        return next((side for side in self.choices if nodeid in side.nodes), None)

    def _origin_of(self, sources: Collection[int]) -> Origin:
        return max((self._origins.get(nodeid, NO_ORIGIN) for nodeid in sources), default=NO_ORIGIN)

    def is_restore(self, sources: Collection[int]) -> bool:
        """Return True if a view with the state of these nodes is the first to serve a restored backup."""
        return self._origin_of(sources).is_restored

    def served(self, sources: Collection[int]) -> Origin:
        """Return the origin that the nodes record with a view that has the state of `sources`."""
        origin = self._origin_of(sources)
        if not origin.is_restored:
            return origin
        # A member that loses power before it records the view must still count as having this origin.
        statuses = self._statuses
        restores = [statuses[nodeid].origin.time for nodeid, its in self._origins.items() if its == origin]
        slowest_clock = min(status.time for status in statuses.values()) * NANOSECONDS
        return Origin(origin.backup, max(slowest_clock, *restores), has_served=True)

    def replaced_by(self, sources: Collection[int]) -> frozenset[int]:
        """Return the nodes on which the state of `sources` replaces data with another origin."""
        origin = self._origin_of(sources)
        others = (nodeid for nodeid, its in self._origins.items() if its != origin and nodeid not in sources)
        return frozenset(nodeid for nodeid in others if _has_data(self._statuses[nodeid]))


def _comparable_origins(statuses: Mapping[int, Status]) -> dict[int, Origin]:
    """Return an origin for each node with a view. Journals that count as one get equal origins."""
    origins = {nodeid: status.origin for nodeid, status in statuses.items() if status.replica.view}
    served = [origin for origin in origins.values() if origin.has_served]

    def comparable(origin: Origin) -> Origin:
        if not origin.is_restored:
            return origin
        # A backup that was restored after the others had served it is meant to undo their changes.
        later = (one for one in served if one.backup == origin.backup and one.time >= origin.time)
        return max(later, default=Origin(origin.backup))

    return {nodeid: comparable(origin) for nodeid, origin in origins.items()}


def _is_serving(status: Status) -> bool:
    return status.was_writable and status.replica.complete


def _has_data(status: Status) -> bool:
    return status.states.on_disk != NO_STATE and not status.is_empty


def _view_number(status: Status) -> ViewNumber:
    assert status.replica.view is not None
    return status.replica.view.number
