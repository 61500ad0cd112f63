"""Ranks the nodes' complete states, so that a forced resume keeps the newest one.

A node that catches up records the ring's view at once, but keeps its old state until it has all of the new
one. That old state has its own view and position. Only `aisctl state go-on` resumes from it.

A member loses a state that it has only in memory if a membership change restarts its copying, and the sending
node then fails. If its own journal is empty or damaged, `go-on` prefers any other member's stored state. The
command waits for up to a minute for a member that is loading its journal.

A node that catches up keeps its old state on disk until it has stored all of the new one. So it has one
complete state even if it crashes or loses the sending node, and only `go-on` resumes from the old one.
<!-- promise: durable-complete-state -->

While a view waits for its second disk, no lease of the store expires, and changes are refused if that disk
fails. The wait can also follow a power failure, if one node is ahead of all others.
"""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.services.durable.view_change import ViewNumber
from aisexec_ipc.structure import NamedTuple


class StateVersion(NamedTuple):
    """Identifies a complete state. A newer state compares higher."""

    view: ViewNumber = ViewNumber(0, 0)
    position: int = 0


NO_STATE = StateVersion()


class Origin(NamedTuple):
    """The restore from which a journal's state descends."""

    backup: int = 0
    """A hash that identifies the backup, or 0 if there was no restore."""
    time: int = 0
    """Nanoseconds since 1970: the time of this node's restore, or at which the cluster first served it."""
    has_served: bool = False
    """True once the node has recorded a view since the restore."""

    @property
    def is_restored(self) -> bool:
        """True if the journal has nothing but the backup."""
        return bool(self.backup) and not self.has_served


NO_ORIGIN = Origin()


class Contents(NamedTuple):
    """The size of a state, as it is shown to operators."""

    keys: int = 0
    checkpoints: int = 0
    messages: int = 0


class CompleteStates(NamedTuple):
    """The complete states of one node."""

    in_memory: StateVersion = NO_STATE
    """NO_STATE from the time when another node's state begins to replace it, until all of that is here."""
    on_disk: StateVersion = NO_STATE


def newest_holders(states: Mapping[int, CompleteStates]) -> frozenset[int]:
    """Return the nodes with the newest complete state in memory. There may be none."""
    newest = max((state.in_memory for state in states.values()), default=NO_STATE)
    if newest == NO_STATE:
        return frozenset()
    return frozenset(nodeid for nodeid, state in states.items() if state.in_memory == newest)


def node_to_reload(states: Mapping[int, CompleteStates]) -> int | None:
    """Return the node whose disk has the newest complete state, unless some node has that state in memory."""
    nodeid = max(sorted(states), key=lambda nodeid: states[nodeid].on_disk, default=None)
    if nodeid is None or any(state.in_memory >= states[nodeid].on_disk for state in states.values()):
        return None
    return nodeid
