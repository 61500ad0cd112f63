"""The protocol's counters, named as in corosync's `stats.srp.`, and the counts of dropped frames."""

from __future__ import annotations

from collections import Counter, deque
from dataclasses import dataclass, field

from aisexec.totem._state import VisitCounts

PAUSES_KEPT = 10
"""The number of process pauses kept; corosync's MAX_SCHEDMISS_EVENTS."""


@dataclass(slots=True)
class Stats(VisitCounts):
    """The protocol's counters, all counted from the start of the process."""

    orf_token_tx: int = 0
    orf_token_rx: int = 0
    memb_merge_detect_tx: int = 0
    memb_merge_detect_rx: int = 0
    memb_join_tx: int = 0
    memb_join_rx: int = 0
    mcast_tx: int = 0
    mcast_retx: int = 0
    mcast_rx: int = 0
    memb_commit_token_tx: int = 0
    memb_commit_token_rx: int = 0
    token_hold_cancel_tx: int = 0
    token_hold_cancel_rx: int = 0
    operational_entered: int = 0
    operational_token_lost: int = 0
    gather_entered: int = 0
    gather_token_lost: int = 0
    commit_entered: int = 0
    commit_token_lost: int = 0
    recovery_entered: int = 0
    recovery_token_lost: int = 0
    consensus_timeouts: int = 0
    rx_msg_dropped: int = 0
    continuous_gather: int = 0
    surveys: int = 0
    """The number of connectivity probe rounds started because links seemed broken."""
    exclusions: int = 0
    """How often a node was temporarily excluded from the ring because of broken links."""
    excluded: int = 0
    """The number of nodes that are currently excluded."""
    excluded_ignored: int = 0
    """The number of frames from excluded nodes that were ignored."""
    broken_pairs: tuple[tuple[int, int], ...] = ()
    """The broken (sender, receiver) directions found by the last probe round."""
    broken_pairs_seen: int = 0
    """How often a direction has been newly found broken."""
    dropped: Counter[str] = field(default_factory=Counter)
    """Counts of dropped frames by reason: truncated, magic, version, limit, nodeid, wrong state etc."""
    pauses: deque[tuple[float, float]] = field(default_factory=lambda: deque(maxlen=PAUSES_KEPT))
    """The time and duration in seconds of recent process pauses, newest first."""
