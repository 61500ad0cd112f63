"""The state of votequorum: the nodes, their votes and the settings in effect (votequorum(5))."""

from __future__ import annotations

from collections.abc import Container, Iterator
from copy import copy
from dataclasses import dataclass
from enum import IntFlag
from typing import Final

from aisexec.config.types.quorum import QuorumOptions
from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.types import RingId
from aisexec_ipc.layouts.votequorum import NodeState as NodeState

VOTES_MAX: Final = 0xFFFFFFFF
"""The largest vote count that fits into a message. Sums are capped at this value."""
QDEVICE: Final = 0
"""The node id that stands for the quorum device."""


class Flag(IntFlag):
    """The flags of a node info message."""

    QUORATE = 1
    LEAVING = 2
    WAIT_FOR_ALL = 4
    FIRST = 8
    QDEVICE_REGISTERED = 16
    QDEVICE_ALIVE = 32
    QDEVICE_CAST_VOTE = 64
    QDEVICE_MASTER_WINS = 128
    QDEVICE_EXTRA_INFO = 256
    """Set only by aisexec and by corosync's main branch."""


NO_FLAGS: Final = Flag(0)
ALL_FLAGS: Final = Flag(sum(Flag))


@dataclass(slots=True)
class Voter:
    """A voting node, or the quorum device."""

    nodeid: int
    votes: int = 0
    expected_votes: int = 0
    state: NodeState | None = None
    """The node's state; None for the quorum device, whose state corosync never sets."""
    flags: Flag = NO_FLAGS
    extra_info: bytes = b""
    """The extra information of the node's quorum device, valid while QDEVICE_EXTRA_INFO is set."""

    @property
    def known_extra_info(self) -> bytes:
        """The node's extra information; empty if there is none or a node info message has cleared its flag.
        """
        return self.extra_info if self.flags & Flag.QDEVICE_EXTRA_INFO else b""

    def set_extra_info(self, info: bytes) -> None:
        """Set the extra information and its flag. An empty value clears both."""
        self.extra_info = info
        self.flags = self.flags | Flag.QDEVICE_EXTRA_INFO if info else self.flags & ~Flag.QDEVICE_EXTRA_INFO

    @property
    def is_member(self) -> bool:
        """True if the node is a current member, so that its votes count."""
        return self.state is NodeState.MEMBER


def signed(nodeid: int) -> int:
    """Return a node id as a signed 32-bit integer, which is how corosync's votequorum compares ids."""
    return nodeid - (1 << 32) if nodeid >= 1 << 31 else nodeid


class VoterList:
    """All nodes that votequorum has seen, in corosync's order, which is visible to clients."""

    def __init__(self, us: Voter, *others: Voter) -> None:
        self.device = Voter(QDEVICE)
        self._nodes = [us, *others]
        self._by_id = {node.nodeid: node for node in self._nodes}

    def __iter__(self) -> Iterator[Voter]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)

    @property
    def members(self) -> list[Voter]:
        """The nodes whose votes currently count."""
        member = NodeState.MEMBER  # not `is_member`: each count of the votes comes here several times
        return [node for node in self._nodes if node.state is member]

    @property
    def is_full(self) -> bool:
        """True if no further node can be added."""
        return len(self._nodes) >= PROCESSOR_COUNT_MAX

    def make_room(self, members: Container[int], configured: Container[int]) -> bool:
        """Evict a dead node that is not in the ring, preferably an unconfigured one. Return False if none is.
        """
        dead = [node for node in self._nodes if node.state is NodeState.DEAD and node.nodeid not in members]
        if not dead:
            return False
        gone = min(dead, key=lambda node: node.nodeid in configured)
        self._nodes.remove(gone)
        del self._by_id[gone.nodeid]
        return True

    def get(self, nodeid: int) -> Voter | None:
        """Return a node or the quorum device by id; None if it is unknown."""
        return self.device if nodeid == QDEVICE else self._by_id.get(nodeid)

    def add(self, nodeid: int) -> Voter:
        """Add a new node at the position that corosync would give it.

        That is before the first node with a higher id or, if there is none, before the last node.
        """
        node = self._by_id[nodeid] = Voter(nodeid)
        higher = (i for i, known in enumerate(self._nodes) if signed(nodeid) < signed(known.nodeid))
        self._nodes.insert(next(higher, len(self._nodes) - 1), node)
        return node


class Ballot:
    """The state that all modules of votequorum share."""

    def __init__(self, nodeid: int, options: QuorumOptions) -> None:
        self.options = options
        flags = Flag.FIRST | (Flag.WAIT_FOR_ALL if options.wait_for_all else NO_FLAGS)
        expected = min(options.expected_votes, VOTES_MAX)
        if options.expected_votes_tracking:
            expected = max(expected, options.tracked_votes)
        self.us = Voter(nodeid, options.votes, expected, NodeState.MEMBER, flags)
        self.voters = VoterList(self.us)
        self.quorum = 0
        self.quorate = False
        self.is_lost_early = False
        """True from a loss of quorum that was announced during synchronisation until the votes are counted.

        `quorate` is left to the count, because other members read it from our node info.
        """
        self.members: tuple[int, ...] = ()
        self.previous_members: tuple[int, ...] = ()
        """The members of the previous ring."""
        self.ring_id = RingId(0, 0)
        self.syncing = False
        self.two_node = options.two_node
        self.wait_for_all = options.wait_for_all
        self.waiting = options.wait_for_all
        """True while wait_for_all withholds quorum until all nodes have been seen together."""
        self.has_quorate_peers = False
        """True while the ledger knows that a member has quorum. Enough votes then end the wait."""
        self.last_man_standing = options.last_man_standing
        self.tie_breaker = options.tie_breaker
        self.allow_downscale = options.allow_downscale
        self.tracking = options.expected_votes_tracking
        self.tracked_votes = options.tracked_votes
        self.configured_votes = expected
        """The lower bound for the expected votes under allow_downscale."""
        self.lowest = self.highest = -1
        """The lowest and highest signed member ids at the last time the partition was quorate."""
        self.master_wins = False

    @property
    def verdict(self) -> bool:
        """True if clients are told that this node is quorate."""
        return self.quorate and not self.is_lost_early

    @property
    def device_casts(self) -> bool:
        """True if this node's quorum device currently casts its vote."""
        return bool(self.us.flags & Flag.QDEVICE_CAST_VOTE)

    def restricted_to(self, survivors: Container[int]) -> Ballot | None:
        """Return the ballot of a ring of only these members, or None. It shares its voters with this one."""
        members = [node for node in self.voters.members if node.nodeid in survivors]
        if not members:
            return None
        trial = copy(self)
        trial.us, trial.voters = members[0], VoterList(*members)
        trial.voters.device = self.voters.device
        trial.previous_members, trial.members = self.members, tuple(node.nodeid for node in members)
        return trial

    def is_member(self, nodeid: int) -> bool:
        """Return True if a current member has this signed node id."""
        return any(signed(node.nodeid) == nodeid for node in self.voters.members)
