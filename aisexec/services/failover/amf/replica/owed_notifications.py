"""Keeps the notifications that a local replica is owed once its primary has ended.

They are a persistent attribute that only this node reads. It does not depend on the replica's view, because a
notification that has failed may have connected the replica all the same.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.replica.own_attribute import OwnAttribute
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.promotions import VIEW_CACHE_SIZE

OWED_PREFIX: Final = "aisexec-owed-"

END_OF_PRIMARY: Final = ("demote", "stop")
"""The operations that end a primary, in their order."""

Owed = Mapping[int, tuple[str, ...]]
"""For each node beside whose primary a replica has run, the operations that it has not been told of."""


class OwedNotifications(OwnAttribute):
    """Only the replica's own node reads the attribute. runner/replica_owed.py maintains it."""

    def __init__(self, env: UnitEnvironment) -> None:
        super().__init__(env, _key_of)

    @property
    def current(self) -> Owed:
        """The owed notifications."""
        return _parse(self.value)

    def replace(self, owed: Owed) -> None:
        """Record the owed notifications."""
        remaining = {nodeid: operations for nodeid, operations in owed.items() if operations}
        if remaining != self.current:
            self.set(json.dumps(sorted(remaining.items())) if remaining else None)

    def discard(self, nodeid: int, operation: str) -> None:
        """Record that the replica needs no further notification of a node's operation."""
        left = tuple(other for other in self.current.get(nodeid, ()) if other != operation)
        self.replace({**self.current, nodeid: left})


def _key_of(group: Group, nodeid: int) -> AttributeKey:
    return AttributeKey(0, f"{OWED_PREFIX}{nodeid}-{group.label}", persistent=True)


@lru_cache(maxsize=VIEW_CACHE_SIZE)
def _parse(value: str | None) -> Owed:
    try:
        entries = json.loads(value or "[]")
        return {int(nodeid): tuple(one for one in END_OF_PRIMARY if one in left) for nodeid, left in entries}
    except (ValueError, TypeError, OverflowError, RecursionError):
        return {}
