"""Data types of the CPG API: group members and events."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from aisexec_ipc.layouts.cpg import Reason
from libais._common.types import RingId


class FlowControlState(IntEnum):
    """The result of `flow_control_state_get` (cpg_flow_control_state_t)."""

    DISABLED = 0
    ENABLED = 1


@dataclass(frozen=True, slots=True, order=True)
class Process:
    """A member of a group.  `reason` is meaningful only in the lists of joined and left members."""

    nodeid: int
    pid: int
    reason: Reason = Reason.UNDEFINED


@dataclass(frozen=True, slots=True)
class Deliver:
    """A message sent to `group` by process `pid` on node `nodeid`."""

    group: str
    nodeid: int
    pid: int
    message: bytes


@dataclass(frozen=True, slots=True)
class ConfigChange:
    """An event that reports the new members of `group`, and which processes left or joined."""

    group: str
    members: tuple[Process, ...]
    left: tuple[Process, ...]
    joined: tuple[Process, ...]


@dataclass(frozen=True, slots=True)
class TotemChange:
    """An event that reports a new Totem ring and the node ids of its members."""

    ring_id: RingId
    members: tuple[int, ...]


Event = Deliver | ConfigChange | TotemChange


class GroupEntry(NamedTuple):
    """One entry of a group iteration.  With NAME_ONLY, `nodeid` and `pid` are 0."""

    group: str
    nodeid: int
    pid: int
