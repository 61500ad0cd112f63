"""Finds the periods of a run in which nothing but the fault under examination disturbs the membership."""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.history import History, NetworkFault, Reconfigured, Started

SETTLING_TIMEOUTS: Final = 4.4
"""A disturbance may affect the membership for this many token timeouts: two failed attempts to form a ring.
"""


def common_token(history: History) -> float:
    """Return the token timeout of a run with early consensus; 0 for any other, or if the timeouts differ."""
    tokens = {one.token for one in history.records if isinstance(one, Started | Reconfigured)}
    return tokens.pop() if history.early_consensus and len(tokens) == 1 and not history.corrupted else 0.0


def offered_token(history: History, token: float) -> float:
    """Return the token timeout that applies while early consensus is on, given the configured one."""
    key = history.keys.get("runtime.config.totem.early_token")
    return min(token, key.number / 1000) if key is not None and key.number else token


def network_faults(history: History, since: float, until: float) -> list[NetworkFault]:
    """Return the faults that affect a period. All but partitions count for ever, as they start probe rounds.
    """
    begun = (fault for fault in history.network_faults if fault.begin <= until)
    return [fault for fault in begun if fault.end >= since or not fault.sides]


def has_start(history: History, since: float, until: float) -> bool:
    """Return True if a node started in the period."""
    return any(isinstance(one, Started) and since <= one.at <= until for one in history.records)


def longest_pause(history: History, since: float, until: float) -> float:
    """Return the most seconds for which one node was paused, adding up its pauses that touch the period."""
    totals: dict[int, float] = {}
    for begin, end, nodeid in history.pauses:
        if begin <= until and end >= since:
            totals[nodeid] = totals.get(nodeid, 0.0) + end - begin
    return max(totals.values(), default=0.0)
