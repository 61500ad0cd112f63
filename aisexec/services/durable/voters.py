"""This node's voters, by which durable state and replicas decide that they are current.

A node that lacks the `durable` keys still stores everything that the other nodes treat as durable.
"""

from __future__ import annotations

from collections.abc import Set

from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.base.service import Context
from aisexec.services.corosync.votequorum.config import TWO_NODE_KEY
from aisexec.services.corosync.votequorum.counting import LOWERED_QUORUM_KEY, VOTES_PREFIX
from aisexec.services.corosync.votequorum.device import MASTER_WINS_KEY
from aisexec.services.corosync.votequorum.state import QDEVICE
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.votes import is_two_node


class VoterSet(NamedTuple):
    """The voters of one configuration."""

    votes: tuple[tuple[int, int], ...]
    """Pairs of a node id and its votes, sorted."""
    expected: int
    """The expected votes of the whole cluster."""
    needed: int
    """The fewest votes that can ever give a partition quorum."""
    device: int = 0
    """The votes of the quorum device."""
    two_node: bool = False
    """True if each node has quorum by itself."""

    @property
    def nodes(self) -> frozenset[int]:
        """The ids of all nodes in the nodelist."""
        return frozenset(nodeid for nodeid, _ in self.votes)

    def of(self, nodes: Set[int]) -> int:
        """Return the votes of these nodes. A node that is not in the nodelist has one."""
        known = dict(self.votes)
        return sum(known.get(nodeid, 1) for nodeid in nodes)

    @property
    def total(self) -> int:
        """All votes of the cluster, including those of the quorum device."""
        return max(self.expected, self.of(self.nodes) + self.device)

    def covers(self, nodes: Set[int]) -> bool:
        """Return True if all other votes together cannot have quorum, so that every quorum has one of these.
        """
        listed = self.nodes
        # A node that is not in the nodelist counts only as far as the expected votes leave room for it.
        spare_votes = self.total - self.of(listed) - self.device
        unlisted_votes = min(len(nodes - listed), spare_votes)
        other_votes = self.total - self.of(nodes & listed) - unlisted_votes
        return other_votes < self.needed


def is_two_node_set(context: Context) -> bool:
    """Return True if the file or cmap sets `two_node`. Votequorum follows both."""
    return context.options.quorum.two_node or bool(context.map.number(TWO_NODE_KEY))


def voters(context: Context) -> VoterSet:
    """Return the voters according to this node's configuration, and any votes added at run time."""
    options = context.options.quorum
    addresses = context.options.addresses
    votes = tuple((nodeid, _votes_of(context, nodeid, place)) for place, nodeid in enumerate(addresses))
    two_node = is_two_node(is_two_node_set(context), max(len(votes), len(context.members)))
    counted = context.map.number(f"{VOTES_PREFIX}{QDEVICE}", 0)  # a rolling restart keeps the old votes
    device = max(options.device.votes, counted) if options.device is not None else 0
    needed = _minimum_quorum(options, two_node=two_node)
    if context.map.number(MASTER_WINS_KEY):  # one node with the device's vote has quorum
        fewest_of_a_node = min((count for _, count in votes), default=1)
        needed = min(needed, max(1, device + fewest_of_a_node))
    if is_two_node_set(context):  # votequorum counts the nodes that are present, and not the nodelist
        needed = 1
    return VoterSet(tuple(sorted(votes)), options.expected_votes, needed, device, two_node)


def current_voters(context: Context) -> VoterSet:
    """Return `voters` with the quorum that is in force, which an operator or a rolling restart may lower."""
    configured = voters(context)
    lowered = context.map.number(LOWERED_QUORUM_KEY, 0) or configured.needed
    return configured._replace(needed=min(configured.needed, lowered))


def are_enough_disks(context: Context, disks: Set[int], members: Set[int]) -> bool:
    """Return True if these are the disks of all `members`, or if any possible quorum has one of them."""
    if disks >= members:
        return True
    voter_set = voters(context)
    diskless = set(context.members) - context.aisexec_members
    return voter_set.of(disks | diskless) + voter_set.device >= voter_set.needed


def _votes_of(context: Context, nodeid: int, place: int) -> int:
    configured = context.map.number(f"nodelist.node.{place}.quorum_votes", 1)
    return max(configured, context.map.number(f"{VOTES_PREFIX}{nodeid}", 0))


def _minimum_quorum(options: QuorumOptions, *, two_node: bool) -> int:
    if options.last_man_standing or options.allow_downscale or two_node:
        return 1
    return options.fewest_votes(options.expected_votes)
