"""What the ledger and durable state need to know of votequorum's settings, as one value."""

from __future__ import annotations

from collections.abc import Set
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.corosync.votequorum.config import TWO_NODE_KEY
from aisexec.services.corosync.votequorum.counting import FORCED_RING_KEY, LOWERED_QUORUM_KEY, VOTES_PREFIX
from aisexec.services.corosync.votequorum.device import MASTER_WINS_KEY
from aisexec.services.corosync.votequorum.state import QDEVICE
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.votes import TieBreaker

DEVICE_TIMEOUT_KEY: Final = "quorum.device.timeout"

KEYS: Final = (
    TWO_NODE_KEY, MASTER_WINS_KEY, DEVICE_TIMEOUT_KEY, LOWERED_QUORUM_KEY, FORCED_RING_KEY, VOTES_PREFIX,
)  # fmt: skip
"""The prefixes of the cmap keys by which the view changes without a reload."""


class QuorumView(NamedTuple):
    """The voters by this node's file, with what tools and other nodes have changed at run time."""

    votes: tuple[tuple[int, int], ...]
    """Pairs of a node id and its votes, sorted. There are none without a nodelist."""
    expected: int
    tie_breaker: int
    """The node of the nodelist that `auto_tie_breaker` chooses, or 0."""
    device: int
    """The votes of the quorum device."""
    device_ms: int
    """How long the device's last vote counts."""
    two_node: bool
    master_wins: bool
    may_be_shared: bool
    """True if a setting can give quorum to a partition that has no majority of the nodelist."""
    lowered_quorum: int
    """The votes that give quorum while all members expect fewer than the file has, or else 0."""
    forced_ring: int
    """The sequence number of the last ring in which an operator has set the expected votes."""

    @property
    def is_pair(self) -> bool:
        """True if `two_node` is set, and the nodelist has two nodes."""
        return self.two_node and len(self.votes) == 2

    def overrides(self, ring_seq: int, members: Set[int]) -> bool:
        """Return True if an operator has set expected votes in this ring that leave out the absent nodes."""
        is_complete = all(nodeid in members for nodeid, _ in self.votes)
        return self.forced_ring == ring_seq > 0 and (self.lowered_quorum > 0 or is_complete)


def quorum_view(context: Context) -> QuorumView:
    """Return the current view."""
    options, keys = context.options.quorum, context.map
    listed = {
        nodeid: keys.number(f"nodelist.node.{place}.quorum_votes", 1)
        for place, nodeid in enumerate(context.options.addresses)
    }
    votes = {nodeid: max(one, keys.number(f"{VOTES_PREFIX}{nodeid}", 0)) for nodeid, one in listed.items()}
    device = device_ms = 0
    if options.device is not None:  # a rolling restart keeps the old votes
        device = max(options.device.votes, keys.number(f"{VOTES_PREFIX}{QDEVICE}", 0))
        device_ms = max(options.device.timeout, keys.number(DEVICE_TIMEOUT_KEY, 0))
    two_node = options.two_node or bool(keys.number(TWO_NODE_KEY))  # votequorum follows both
    master_wins = bool(keys.number(MASTER_WINS_KEY))
    shrinks = options.last_man_standing or options.allow_downscale
    chosen = {
        TieBreaker.LOWEST: sorted(votes),
        TieBreaker.HIGHEST: sorted(votes, reverse=True),
        TieBreaker.LIST: [nodeid for nodeid in options.tie_breaker_nodes if nodeid in votes],
    }.get(options.configured_tie_breaker, [])
    return QuorumView(
        tuple(sorted(votes.items())),
        options.expected_votes,
        next(iter(chosen), 0),
        device,
        device_ms,
        two_node,
        master_wins,
        two_node or master_wins or shrinks or options.expected_votes < sum(listed.values()),
        keys.number(LOWERED_QUORUM_KEY, 0),
        keys.number(FORCED_RING_KEY, 0),
    )
