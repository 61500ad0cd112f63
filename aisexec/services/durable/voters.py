"""Derives the voter set from a node's configuration."""

from __future__ import annotations

from aisexec.services.base import Context
from aisexec.services.durable.view_change import VoterSet
from aisexec.services.votequorum.options import QuorumOptions
from aisexec_ipc.votes import TieBreaker, is_two_node, votes_needed


def voters(context: Context) -> VoterSet:
    """Return the voter set that this node is configured with."""
    options, addresses = context.options.quorum, context.options.addresses
    votes = tuple(
        (nodeid, context.map.number(f"nodelist.node.{place}.quorum_votes", 1))
        for place, nodeid in enumerate(addresses)
    )
    two_node = is_two_node(options.two_node, max(len(votes), len(context.members)))
    device = options.device.votes if options.device is not None else 0
    needed = _minimum_quorum(options, two_node=two_node)
    return VoterSet(tuple(sorted(votes)), options.expected_votes, needed, device, two_node)


def _minimum_quorum(options: QuorumOptions, *, two_node: bool) -> int:
    """Return the smallest number of votes that can ever be a quorum with these options."""
    if options.last_man_standing or options.allow_downscale:
        return 1
    if options.configured_tie_breaker is not TieBreaker.NONE:
        return max(1, options.expected_votes // 2)
    return votes_needed(options.expected_votes, 0, two_node=two_node)
