"""The records that make up the replicated table. Times are nanoseconds since 1970, by the sender's clock."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from aisexec.services.failover.amf.messages import TroubleCause
from aisexec_ipc.layouts.amf import Entity, HaState, Presence
from aisexec_ipc.structure import NamedTuple

ACTIVE, STANDBY, QUIESCED, NONE = HaState.ACTIVE, HaState.STANDBY, HaState.QUIESCED, HaState.NONE

STOP_ANNOUNCED: Final = (Presence.RESTARTING, Presence.TERMINATING, Presence.TERMINATION_FAILED)
"""The presence states of a replica that may have stopped, although it keeps its assignment."""

Plan = dict[int, dict[int, HaState]]
"""The intended role of each unit, by instance number and then by unit number."""

MOVED: Final = "moved"
"""The reason of a handover whose old unit could have stayed active."""

STOPPED: Final = "stopped"
"""The reason that stands for it if an operator has stopped the service."""


def swapped_roles(roles: dict[int, HaState], first: int, other: int) -> dict[int, HaState]:
    """Return one instance's part of a plan, with the roles of two units exchanged."""
    partners = {first: other, other: first}
    return {partners.get(unit, unit): role for unit, role in roles.items()}


class Phase(IntEnum):
    """The stage of the cluster's startup. It only advances, unless the table is reset."""

    GATHERING = 0
    """The cluster waits for its nodes to report what they run."""
    STARTING = 1
    """SA-aware units, which run even without an assignment, are being started."""
    WORKING = 2
    """Service instances are assigned to units."""


class StopCause(IntEnum):
    """Why an assignment ends. stop_causes.py records it."""

    NONE = 0
    """No stop is due, or its cause is unknown. Such a stop is treated as planned."""
    PLANNED = 1
    URGENT = 2
    """A failure has caused the stop, or the recovery from one waits for it."""


@dataclass(slots=True)
class Assignment:
    """The role that a unit has been told to take for one service instance."""

    role: HaState
    serial: int
    """The assignment's serial number, which confirmations must quote. It changes with every new role."""
    done: bool = False
    """True once every node that hosts the unit has confirmed the role.

    That is normally one node. Externally started components of one unit can register on several nodes.
    """
    may_be_active: bool = False
    """True if the unit may still be doing active work.

    Set when ACTIVE is assigned. Cleared when the unit confirms another role, fails or is released.
    """
    since: int = 0
    unconfirmed: set[int] = field(default_factory=set)
    """The nodes that have not yet confirmed the role."""
    must_restart: bool = False
    """True if a service in `restart_with` has restarted. The scheduler then replaces the assignment."""
    stop_cause: StopCause = StopCause.NONE
    """Why the role is no longer due. URGENT stays until the unit is confirmed in a role that it keeps."""


class PendingStep(NamedTuple):
    """A slow start or stop that a unit is still working on. `component` is an index into its components."""

    component: int
    stopping: bool
    since: int


MAKE_IT_A_STEP: Final = "start the server with a 'unit' or 'run' step in amf.conf, and not in the check"
"""The remedy for a node check that leaves processes running."""


class Trouble(NamedTuple):
    """A problem of a unit that keeps its assignments nevertheless. See `messages.TroubleReport`."""

    reason: str
    has_failed: bool
    is_unknown: bool
    since: int
    cause: TroubleCause


class Failback(IntEnum):
    """The progress of a service's delayed failback to a unit. preferences.py starts and cancels the delay."""

    NONE = 0
    WAITING = 1
    """The unit is preferable to the active one, and the unit's node is timing the failback delay."""
    DUE = 2


@dataclass(slots=True)
class UnitState:
    """The state of a unit, as last reported by its node."""

    presence: Presence = Presence.UNINSTANTIATED
    fault: str = ""
    """The failure that bars the unit from assignments until it is repaired, or an empty string."""
    note: str = ""
    """The latest event of the unit, for status output."""
    last_failure: str = ""
    """The same as `note`, but empty if that describes a planned restart."""
    since: int = 0
    step: PendingStep | None = None
    registered_on: dict[int, int] = field(default_factory=dict)
    """The node on which each externally started component has registered, by component index."""
    has_failed: bool = False
    """True if the unit has failed before. preferences.py never moves a healthy service to such a unit.

    `fault` is cleared when the unit's retry delay expires, but this flag stays set.
    """
    is_chosen: bool = False
    """True while the unit is active because of an operator's move, which overrules preferences."""
    failback: Failback = Failback.NONE


@dataclass(slots=True)
class NodeState:
    """The state of a node that hosts units."""

    ready: bool = False
    """True once the node has reported what it runs, so that the table lists all services on it."""
    fault: str = ""
    unleased: bool = False
    """True if the node has left maintenance but has not yet confirmed that its lease is enforced again.

    Until then its services may keep running indefinitely if the node is lost.
    """
    is_stuck: bool = False
    """True if `fault` says that the guard has failed to stop everything. It starts nothing until it has."""


class PreviousActive(NamedTuple):
    """The unit that was last active for an instance. `quiesced` is False if it failed or was released."""

    unit: int
    quiesced: bool


@dataclass(slots=True)
class HistoryEvent:
    """A change of an instance or unit, for the log and the history."""

    time: int
    entity: Entity
    number: int
    unit: int
    text: str
    role: HaState = NONE
