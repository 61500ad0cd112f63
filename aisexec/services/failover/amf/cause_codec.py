"""Encodes causes as the sentences that AMF nodes exchange, and decodes them.

A message has no field for a cause, so its receiver recognises these phrases in the text. They are therefore
part of the wire format, and must not change. Only decoders look into a text that another node has sent.
This part of the codec is a layer of its own, because a unit's runner composes the text that it reports.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.services.failover.amf.messages import TroubleCause
from aisexec_guard.protocol import UNRESTORED_BIND

_WHOLE_REASONS: Final[Mapping[TroubleCause, str]] = {
    TroubleCause.HELD_BY_FAILED_STOP: "a failed stop holds all of the node's services",
    TroubleCause.NOT_FOLLOWING: (
        "its replica may not follow the primary: the agent's notify action has not finished"
    ),
    TroubleCause.PROMOTED_BY_HAND: "its replica has been promoted outside cluster control",
}

_PHRASES: Final[Mapping[TroubleCause, str]] = {
    TroubleCause.STOP_HELD_UP: " is still busy: ",
    TroubleCause.SLOW_STOP: "its planned stop may take up to ",
    TroubleCause.RESTART_LOOP: "it has failed repeatedly",
    TroubleCause.ACTIVE_MEMBERS: "these of its systemd units are active: ",
    TroubleCause.ONLY_GROUPS_UNITS: " only groups units that the cluster does not supervise: ",
    TroubleCause.CHECK_STARTS_PROCESSES: " starts processes, which are killed after each check",
    TroubleCause.MOUNT_IN_THE_WAY: " would fail to stop, because ",
    TroubleCause.UNRESTORED_BIND: UNRESTORED_BIND,
}
"""The causes whose reason has a subject before the phrase, or details after it."""

_FINDINGS: Final[Mapping[TroubleCause, str]] = {
    TroubleCause.MAY_NOT_START: "its start may fail: ",
    TroubleCause.STARTS_AT_BOOT: "a boot would start it outside cluster control: ",
    TroubleCause.UNCHECKED: "its start checks have no result: ",
}
"""The causes whose reason begins with the phrase, and ends with a remedy."""
_BEFORE_REMEDY: Final = "; "

_PLANNED_RESTART: Final = "restarting "

STUCK_NODE_FAULT: Final = "it cannot stop a service"
"""The fault by which a snapshot carries `NodeState.is_stuck`."""


def encode_trouble(cause: TroubleCause, subject: str = "", details: str = "") -> str:
    """Return the reason of a `TroubleReport` that has this cause."""
    if cause in _WHOLE_REASONS:
        return _WHOLE_REASONS[cause]
    return subject + _PHRASES[cause] + details


def encode_finding(cause: TroubleCause, problem: str, remedy: str, size: int) -> str:
    """Return a finding's reason in at most `size` bytes. A long problem is cut, to keep the remedy."""
    end = (_BEFORE_REMEDY + remedy).encode("utf-8", "backslashreplace")[: size // 2]
    start = (_FINDINGS[cause] + problem).encode("utf-8", "backslashreplace")[: size - len(end)]
    return (start + end).decode("utf-8", "ignore")


def decode_finding(reason: str) -> tuple[str, str]:
    """Return the description and the remedy of a finding."""
    description, _, remedy = reason.rpartition(_BEFORE_REMEDY)
    return description, remedy


def decode_trouble(reason: str) -> TroubleCause:
    """Return the cause of a `TroubleReport`. The first phrase counts, because details can quote any text."""
    for cause, text in _WHOLE_REASONS.items():
        if reason == text:
            return cause
    for cause, text in _FINDINGS.items():
        if reason.startswith(text):
            return cause
    positions = {cause: reason.find(phrase) for cause, phrase in _PHRASES.items() if phrase in reason}
    return min(positions, key=positions.__getitem__, default=TroubleCause.OTHER)


def encode_planned_restart(why: str) -> str:
    """Return the note of a `UnitPresence` for a restart that no failure of the unit has caused."""
    return _PLANNED_RESTART + why


def is_planned_restart(note: str) -> bool:
    """Return True if `encode_planned_restart` has made the note."""
    return note.startswith(_PLANNED_RESTART)
