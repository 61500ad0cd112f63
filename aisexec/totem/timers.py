"""The protocol's timers, kept as deadlines on the caller's clock."""

from __future__ import annotations

from enum import Enum

from aisexec.totem._timers import Timers

__all__ = ["Timer", "Timers"]


class Timer(Enum):
    """The protocol's timers, named as in corosync.conf where it has a name for them."""

    TOKEN = "token"
    TOKEN_WARNING = "token warning"
    TOKEN_RETRANSMIT = "token retransmit"
    HOLD = "hold"
    HEARTBEAT = "heartbeat"
    SEND_JOIN = "send_join"
    JOIN = "join"
    CONSENSUS = "consensus"
    MERGE = "merge"
    PAUSE = "pause"
    DOWNCHECK = "downcheck"
    RETRANSMITS = "retransmits"
    """The timer for the next retransmission report."""
    ALIVE = "alive"
    """The timer of the failure detector (early_consensus.py)."""

    __hash__ = object.__hash__  # members are singletons, and Enum.__hash__ is slow Python code
