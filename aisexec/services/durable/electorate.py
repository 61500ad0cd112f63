"""Who votes, by the configuration of a node."""

from __future__ import annotations

from aisexec.services.base import Context
from aisexec.services.durable.succession import Electorate
from aisexec.services.votequorum.options import QuorumOptions
from aisexec_ipc.votes import TieBreaker, is_two_node, votes_needed


def electorate(context: Context) -> Electorate:
    """That of this node."""
    options, addresses = context.options.quorum, context.options.addresses
    votes = tuple(
        (nodeid, context.map.number(f"nodelist.node.{place}.quorum_votes", 1))
        for place, nodeid in enumerate(addresses)
    )
    two_node = is_two_node(options.two_node, max(len(votes), len(context.members)))
    device = options.device.votes if options.device is not None else 0
    needed = _fewest(options, two_node=two_node)
    return Electorate(tuple(sorted(votes)), options.expected_votes, needed, device, two_node)


def _fewest(options: QuorumOptions, *, two_node: bool) -> int:
    """Votes that may ever be quorum."""
    if options.last_man_standing or options.allow_downscale:
        return 1
    if options.configured_tie_breaker is not TieBreaker.NONE:
        return max(1, options.expected_votes // 2)
    return votes_needed(options.expected_votes, 0, two_node=two_node)
