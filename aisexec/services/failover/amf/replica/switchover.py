"""This node's part in a switchover: the time from a primary's clean demotion to the next promotion.

The successor drops the old primary from the record just before its promote action, because that action may
accept writes. Only its node can know that the action has failed or has not begun, and may then restore the
record. That knowledge outlasts the daemon, but no reboot.

1. The successor sends pre-promote in a task of its own. Until that ends, the record stays as it is.
2. It records itself as the primary, as in a failover, and remembers which nodes were current.
3. If `promote` succeeds, it forgets them. Otherwise its unit fails.
4. Once its replica is demoted or stopped, it makes those nodes contenders, and then current.

PAF checks its target only in the first attempt. After its refusal, step 4 therefore makes the old primary the
only current replica, even if its node is absent. A power loss could hide a refusal, so under PAF the versions
of step 2 are *tentative*: they list no replica as current. The successor then counts as current only while it
reports a role, which a reboot ends.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Any

from aisexec.services.failover.amf.table.replica_record import ReplicaRecord
from aisexec_ipc.structure import NamedTuple


class Attempt(IntEnum):
    """How far the promotion of the local replica has come."""

    NONE = 0
    ANNOUNCED = 1
    """The agents have had the notification before the promotion, so the record may change now."""
    RUNNING = 2
    """The promote action has begun, and no daemon has seen its result."""
    FAILED = 3
    """The action has failed. The unit has to give up its assignment before it tries again."""


class Replaced(NamedTuple):
    """The nodes that were current before this node recorded itself as the primary."""

    record: str
    version: int
    """This node's latest version. A later one has another author, which may know of writes."""
    current: frozenset[int]


class Switchover:
    """Calls `on_change` after each event of the unit, before the unit's next report or action.

    Invariant: while `is_open`, no promote action is known to have succeeded since the demotion.
    """

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change
        self.was_primary = False
        """True if the replica was a sound primary before the unit's latest task."""
        self.close()

    def close(self) -> None:
        """End the switchover on this node, without a call of `on_change`."""
        self.is_open = False
        self.is_source = False
        """True if the local replica is the old primary, and has not failed since."""
        self.has_failed = False
        """True if a promote action of the local replica has failed."""
        self.is_refused = False
        """True if the agent has failed the latest one because the replica may lack writes."""
        self.old_primary = 0
        """The demoted node, once this node has replaced it in the record."""
        self.attempt = Attempt.NONE
        self._replaced: Replaced | None = None

    # The events of the unit.

    def on_demoted(self) -> None:
        """Begin a switchover, because the local primary has been demoted cleanly."""
        self.is_open = True
        self.is_source = True
        self._on_change()

    def on_failure(self) -> None:
        """Give up the preference for the old primary, whose data a crash may have cost."""
        self.was_primary = False
        if self.is_source:
            self.is_source = False
            self._on_change()

    def join(self) -> None:
        """Take part as the successor, also if the old primary's node leaves before the promotion."""
        if not self.is_open:
            self.is_open = True
            self._on_change()

    def advance(self, attempt: Attempt) -> None:
        """Note the progress of a promotion. One that is no part of a switchover changes nothing."""
        if self.is_open and attempt is not self.attempt:
            self.attempt = attempt
            if attempt is Attempt.ANNOUNCED:
                self.is_refused = False  # an operator has overruled the agent
            if attempt is Attempt.FAILED:
                self.has_failed = True
                self.is_source = False
            self._on_change()

    def on_possible_success(self) -> None:
        """End the switchover, because the promote action has succeeded or its result is lost."""
        if self.is_open:
            self.close()
            self._on_change()

    # The record.

    def on_proposed(self, name: str, record: ReplicaRecord, proposal: ReplicaRecord) -> None:
        """Remember the current nodes of a record that this node is replacing."""
        if self.is_open:
            current = record.current | self.restorable(name, record, proposal.primary)
            self._replaced = Replaced(name, proposal.version, current)

    def restorable(self, name: str, record: ReplicaRecord, nodeid: int) -> frozenset[int]:
        """Return the nodes that have missed no write, unless the promote action of node `nodeid` succeeds."""
        replaced = self._replaced
        if replaced is None or replaced.record != name:
            return frozenset()
        is_own = record.primary == nodeid and record.version <= replaced.version
        return replaced.current if is_own else frozenset()

    # The note for the next daemon.

    @property
    def saved(self) -> list[Any]:
        """The state of an open switchover, in JSON's types. The previous release reads exactly these."""
        replaced = self._replaced and [*self._replaced[:2], sorted(self._replaced.current)]
        return [self.is_source, self.has_failed, int(self.attempt), replaced]

    def resume(self, saved: list[Any]) -> None:
        """Continue the switchover of the previous daemon."""
        self.is_open = True
        self.is_source, self.has_failed, attempt, replaced = saved
        self.attempt = Attempt(attempt)
        self._replaced = replaced and Replaced(replaced[0], replaced[1], frozenset(replaced[2]))
