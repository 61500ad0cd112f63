"""What `aisctl` learns about moves: the answers to PLAN for its rolling commands, and some texts."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, fields
from typing import Any, Final, Self

CATCHING_UP: Final = "Waiting to move "
"""The beginning of the lines of WHY that give the progress of a command which waits for a replica."""

LAG_UNKNOWN: Final = "The replicas' lag is unknown for "
"""The beginning of the status's warning that a move is not checked. The service and a colon follow."""

MOVE_ABANDONED: Final = "move abandoned: "
"""The beginning of the history's note that a service goes back to its demoted primary."""


@dataclass(frozen=True)
class Move:
    """A service that a standby would take off its node."""

    name: str
    label: str
    target: str
    follows: bool
    """True if it runs `with` another service of the batch, and so needs no command of its own."""


@dataclass(frozen=True)
class StandbyPlan:
    """The verdict on a node's standby, and the next batch of moves."""

    refusal: str = ""
    batch: tuple[tuple[Move, ...], ...] = ()
    """Sets of connected services, each in the order in which to request the moves."""
    resume_at: int = 0
    """The position with which to ask for the next batch, or 0 after the last one."""

    @classmethod
    def unpack(cls, document: bytes) -> Self:
        """Decode the result of `pack_plan`."""
        data = _known(cls, json.loads(document))
        data["batch"] = tuple(tuple(Move(**_known(Move, move)) for move in moves) for moves in data["batch"])
        return cls(**data)


@dataclass(frozen=True)
class UnitProgress:
    """The state of a service on one member."""

    name: str
    node: str
    should_run: bool
    active_for: str
    """The name of an instance for which the unit is, or is about to be, active. Empty if there is none."""
    is_standby: bool
    is_changing: bool
    """True until the unit runs if it should, and has confirmed the roles that are planned for it."""
    has_failed: bool
    """True while the unit waits for a retry or a repair."""
    since: int
    """The time of the unit's last restart or failure. A change of role does not affect it."""
    last_failure: str
    """The latest failure, unless a requested restart has followed it."""
    trouble: str
    """A current problem, such as a check that has failed fewer than `fall` times."""
    move_refusal: str
    """Why the service cannot move to this unit now, or an empty string."""


@dataclass(frozen=True)
class Follower:
    """A service that runs `with` a copy, and should leave it before its restart."""

    name: str
    label: str
    node: str
    """The node on which it is, or is about to be, active."""
    is_working: bool
    """True if it has started there, as have the services that run `with` it."""
    returns: bool
    """True if a move overrules its preferences, so that it should end where it began."""
    move_refusals: dict[str, str]
    """For each of its other nodes, why it cannot move there now, or an empty string."""


@dataclass(frozen=True)
class RestartPlan:
    """The verdict on a service's rolling restart, and the state of its units."""

    refusal: str = ""
    units: tuple[UnitProgress, ...] = ()
    moves: bool = False
    """True if an active unit hands over before its restart. Copies restart in place."""
    returns: bool = False
    """True if a move overrules the service's preferences, so that it should end where it began."""
    has_replicas: bool = False
    check_time: float = 0.0
    """The seconds within which each periodic check runs once and reports its result."""
    dependents: int = 0
    """The number of working active units of the services that run `with` or `after` this one."""
    awaited_dependent: str = ""
    """One of those services that is starting, stopping or restarting."""
    followers: tuple[Follower, ...] = ()
    """Empty if the service itself moves."""
    start_time: float = 0.0
    """The seconds for which a check that only reports may fail after a start, or 0 without such a check."""

    @classmethod
    def unpack(cls, document: bytes) -> Self:
        """Decode the result of `pack_plan`."""
        data = _known(cls, json.loads(document))
        data["units"] = tuple(UnitProgress(**_known(UnitProgress, unit)) for unit in data["units"])
        data["followers"] = tuple(Follower(**_known(Follower, item)) for item in data["followers"])
        return cls(**data)


def pack_plan(plan: StandbyPlan | RestartPlan) -> bytes:
    """Encode a plan as JSON."""
    return json.dumps(asdict(plan)).encode()


def _known(record: Any, data: dict[str, Any]) -> dict[str, Any]:
    """Drop the members that a later release may have added."""
    return {field.name: data[field.name] for field in fields(record) if field.name in data}
