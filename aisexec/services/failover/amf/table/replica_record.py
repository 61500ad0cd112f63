"""The record of which replicas of a service have its current data.

The record is a persistent cluster attribute, so it is replicated, merged and stored like the attributes that
OCF agents set. The attribute's timestamp serves as the record's version.

If no node could store that a replica became stale, and all daemons that knew have restarted, the agent's
scores decide, and the last primary wins a tie. If only the last primary's state disk could have had that
record, and it still refuses writes when the daemon starts, nothing is lost: all other replicas then count as
stale, even if that primary cannot start.
"""

from __future__ import annotations

import json
from collections.abc import Set
from enum import Enum, auto
from functools import lru_cache
from typing import Final

from aisexec.services.failover.amf.table.attributes import AttributeKey, Attributes
from aisexec_ipc.structure import NamedTuple

RECORD_PREFIX: Final = "aisexec-replicas-"

EPOCH: Final = 1 << 24
"""The number of record versions that are reserved for each primary.

A promotion raises the version to the next multiple of EPOCH, and the primary's later changes add 1. The new
primary's record therefore outranks every record that the previous primary wrote.
"""

RECORD_CACHE_SIZE: Final = 256
"""The number of parsed records that are cached, because records are read after each delivered message."""


class DataState(Enum):
    """What a partition knows about the data of one replica."""

    CURRENT = auto()
    STALE = auto()
    """A primary has continued without the replica."""
    UNKNOWN = auto()
    """An absent node may have a newer record."""


class ReplicaRecord(NamedTuple):
    """The replicas that may be promoted. Invariant: `current` is a subset of `contenders`."""

    version: int
    primary: int
    """The node that was promoted last, or 0."""
    current: frozenset[int]
    contenders: frozenset[int]
    """The nodes that are current in this version of the record, in the previous one or in the next one.

    Only these nodes can become primary, so only they can have written a newer record.
    """
    forced: bool = False
    """True if an operator has accepted data loss, and the chosen replica has not been promoted yet."""

    def advanced(self, primary: int, followers: Set[int]) -> ReplicaRecord:
        """Return the next version of the record, one step closer to `current == followers`.

        `followers` are the nodes that should be current: the primary's, and those whose replicas follow it.
        Return this record if no step is left.

        Adding or removing a node takes two versions: the node joins `contenders` before `current`, and leaves
        `current` before `contenders`. If a version reaches only some of the disks, a node that is current on
        one disk is therefore at least a contender on the others.
        """
        assert primary in followers
        current = self.contenders & followers | {primary}
        record = ReplicaRecord(self.version, primary, current, self.current | followers)
        if record == self:
            return self
        is_promotion = primary != self.primary
        return record._replace(version=_next_epoch(self.version) if is_promotion else self.version + 1)

    def before_promotion(self, primary: int, followers: Set[int]) -> ReplicaRecord:
        """Like `advanced`, but each version begins an epoch, also if `primary` was the last primary.

        Another node may have been chosen meanwhile, and have stored the next epoch on its own disk alone.
        The contenders shrink only in a second version, which outranks that one.
        """
        record = self.advanced(primary, followers)
        if record == self or primary != self.primary:
            return record
        kept = self.contenders if self.version % EPOCH else frozenset()
        return record._replace(version=_next_epoch(self.version), contenders=record.contenders | kept)

    def without(self, stale: Set[int]) -> ReplicaRecord:
        """Return the next version, in which these nodes are not current.

        The contenders stay, because the author may have missed a promotion of one of them.
        """
        return self._replace(version=self.version + 1, current=self.current - stale)

    def handed_back(self, old_primary: int) -> ReplicaRecord:
        """Return the next version, one step closer to a record in which only the old primary is current."""
        if old_primary not in self.contenders:
            return self._replace(version=self.version + 1, contenders=self.contenders | {old_primary})
        return ReplicaRecord(self.version + 1, old_primary, frozenset({old_primary}), self.contenders)

    @property
    def is_tentative(self) -> bool:
        """True if the primary's agent may have refused the promotion, so that no replica is current."""
        return bool(self.primary) and not self.current

    def tentative(self, primary: int) -> ReplicaRecord:
        """Like `before_promotion`, but the last version lists no replica as current, not even `primary`."""
        contenders = self.current | {primary}
        record = ReplicaRecord(self.version, primary, frozenset(), contenders)
        return self if record == self else record._replace(version=_next_epoch(self.version))

    def with_primary_only(self, nodes: Set[int]) -> ReplicaRecord:
        """Return a later version, in which only the primary is current, and all `nodes` are contenders.

        This is the fallback of a primary whose disk may lack some of its versions. An ordinary version is at
        most one ahead of that disk, so the fallback skips a number to outrank it.
        """
        current = frozenset({self.primary})
        return ReplicaRecord(self.version + 2, self.primary, current, self.contenders | nodes | current)

    def overridden(self, nodeid: int, time: int) -> ReplicaRecord:
        """Return a record in which only `nodeid` is current. `time` is in nanoseconds since 1970.

        The new version must exceed those of records that this partition has never seen, so it is derived from
        the clock.
        """
        version = max(_next_epoch(self.version), _epoch_at(time))
        return ReplicaRecord(version, 0, frozenset({nodeid}), frozenset({nodeid}), forced=True)

    @staticmethod
    def undecided(time: int) -> ReplicaRecord:
        """Return a record in which no replica is current, and which outranks all from before `time`."""
        return ReplicaRecord(_epoch_at(time), 0, frozenset(), frozenset())

    @property
    def text(self) -> str:
        """The value of the record's attribute."""
        return json.dumps([self.primary, sorted(self.current), sorted(self.contenders), self.forced])


def _next_epoch(version: int) -> int:
    return (version // EPOCH + 1) * EPOCH


def _epoch_at(time: int) -> int:
    return time // 10**9 * EPOCH


def record_key(name: str) -> AttributeKey:
    """Return the key of the attribute that holds a record. `Table.record_key` finds that of a group."""
    return AttributeKey(0, RECORD_PREFIX + name, persistent=True)


def read_record(attributes: Attributes, key: AttributeKey, nodes: frozenset[int]) -> ReplicaRecord:
    """Return a group's record. Without a valid one, all of the group's `nodes` are current."""
    value, version = attributes.get(key, (None, 0))
    return _parse(value, version, nodes)


@lru_cache(maxsize=RECORD_CACHE_SIZE)
def _parse(value: str | None, version: int, nodes: frozenset[int]) -> ReplicaRecord:
    try:
        primary, current, contenders, forced = json.loads(value or "")
        listed = frozenset(map(int, current))
        return ReplicaRecord(version, int(primary), listed, listed.union(map(int, contenders)), bool(forced))
    except (ValueError, TypeError, OverflowError):
        return ReplicaRecord(version, 0, nodes, nodes)
