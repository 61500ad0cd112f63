"""Who has what when nodes do not hear each other: the rule that locks and services follow.

**What a part of the cluster has it keeps, as long as nobody else may take it.  Only who could take something
over needs proof that the other side has let go.**  Proof is

    its goodbye                                         `left`
    a quorum that it has not, when its lease is over    `begin_leases`, aisexec.services.lease
    a fence or an operator who says that it is off      `off`

A service asks for its `claim` when nodes are in step, and whenever quorum or proofs change; it tells all
members in the total order, so that they begin with it at the same place:

    EVERYTHING  nobody else can give out the same.  What lost nodes had is free when their lease is over
    OWN         with `two_node` both halves have quorum, so neither takes from the other: each goes on with
                what one of its nodes had when they parted, and gives it to others of its nodes, too.  All
                else stays as it is until the partner is back or there is proof, however long that takes
    NOTHING     others may have quorum.  What this part has it may use until its lease is over

Where a partner never takes over by itself nothing ends for want of a lease: see `may_be_replaced`.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from enum import IntEnum

from aisexec.icmap import Change, u8
from aisexec.services.base import Context
from aisexec.services.deadlines import Deadlines
from aisexec.services.lease import lease
from aisexec.services.lease_length import STOPPING
from aisexec.services.options import ExecutiveOptions
from aisexec.services.votequorum.config import TWO_NODE_KEY
from aisexec.totem.types import Configuration
from aisexec_ipc.votes import votes_needed


class Claim(IntEnum):
    """What a part of the cluster may do, see above.  Older versions know zero and everything else."""

    NOTHING = 0
    EVERYTHING = 1
    OWN = 3


class LostNodes:
    """As one node sees them."""

    def __init__(self, context: Context, over: Callable[[int], None], sure: Callable[[], None]) -> None:
        """over: the lease of this node is.  sure: the claim may be another one now."""
        self._context = context
        self._over = over
        self._sure = sure
        self._doubted_until = 0.0
        self._leases = Deadlines[int](context, self._due)
        self._departed: set[int] = set()
        """Nodes that have said goodbye."""
        self._returns: dict[int, float] = {}
        """Nodes that have said that they are back at once, and until when that is waited for."""
        self.gone: set[int] = set()
        """Nodes that were switched off, as is known for certain."""
        self.since: dict[int, float] = {}
        """Those that have not, and from when at the latest."""
        self._left_ring: dict[int, float] = {}
        """When the last ring ended in which a node was, for those that are away."""
        self._was_without_quorum = False
        self._unaware: set[int] = set()
        """Partners that were lost when a reload ended `two_node`: they go on by it."""
        self.removed: dict[str, int] = {}
        """Lost nodes that a reload has taken out of the nodelist, by their names."""
        context.map.track(TWO_NODE_KEY, self._two_node_changed)

    @property
    def two_node(self) -> bool:
        """A partner may have quorum without this node."""
        return self._has_two_node(self._context.options) or bool(self._unaware)

    def _has_two_node(self, options: ExecutiveOptions) -> bool:
        """Votequorum follows the map, too, and does not follow all of a reload."""
        return options.quorum.two_node or bool(self._context.map.number(TWO_NODE_KEY))

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """A reload reaches members only."""
        if self._has_two_node(old):
            self._unaware |= self._unproven(old.addresses.keys())
        self._unaware &= new.addresses.keys()
        names = {**self.removed, **{name: nodeid for nodeid, name in old.names.items()}}
        removed = self.since.keys() - new.addresses.keys()
        self.removed = {name: nodeid for name, nodeid in names.items() if nodeid in removed}

    def _two_node_changed(self, change: Change) -> None:
        if change.old == u8(1):
            self._unaware |= self._unproven(self._context.options.addresses.keys())
        self._sure()

    def given_up(self, nodeid: int) -> float | None:
        """All members have heard that what it had is free.  Since when it was lost, if that is known."""
        if nodeid in self._unaware:
            self._unaware.remove(nodeid)
            self._sure()
        return self.since.pop(nodeid, None)

    def _unproven(self, nodes: Set[int]) -> set[int]:
        """Those that are not here, and may have something."""
        return set(nodes) - set(self._context.members) - self._departed - self.gone

    @property
    def provided(self) -> bool:
        """Somebody says who has quorum; else every part goes on by itself, and waits for nobody."""
        return self._context.options.votequorum

    def claim(self, *, takes_over: bool) -> Claim:
        """takes_over: `two_node_takeover` of the service."""
        if self.may_give(takes_over=takes_over):
            return Claim.EVERYTHING
        return Claim.OWN if self.may_keep() else Claim.NOTHING

    def may_be_replaced(self, *, takes_over: bool) -> bool:
        """Will others take what this node has if they do not hear it for a lease?"""
        partner_waits = self.provided and self._has_two_node(self._context.options) and not takes_over
        return not (partner_waits or self.is_only_node)

    @property
    def is_only_node(self) -> bool:
        """The nodelist has no other."""
        return self._context.options.addresses.keys() == {self._context.nodeid}

    def may_give(self, *, takes_over: bool) -> bool:
        """Could no other part do the same?

        takes_over: of two nodes that both have quorum alone, one may take the other's place.
        """
        context = self._context
        if self.provided and not context.quorate:
            self._was_without_quorum = True
        elif self._was_without_quorum and self._has_device and self._somebody_is_away:
            # The device may have voted for the others until now, who have given out what nobody here knows.
            self._was_without_quorum = False
            self._doubt_for_a_lease()
        if self.doubts:
            return False
        if not self.provided:
            return True
        if not context.quorate or not self.two_node:
            return context.quorate
        return takes_over or not self._unproven(context.options.addresses.keys())

    def may_keep(self) -> bool:
        """Could nobody else take over what this part had when it lost its partner?

        Of two nodes that both have quorum alone, neither takes the other's place by itself.
        """
        return self.provided and not self.doubts and self.two_node and self._context.quorate

    @property
    def _has_device(self) -> bool:
        return self._context.options.quorum.device is not None

    def left(self, nodeid: int) -> None:
        """It has said goodbye."""
        self._departed.add(nodeid)

    def off(self, nodeid: int) -> None:
        """It cannot do anything, and need not be waited for; all services of this node hear of it."""
        if nodeid not in self.gone:
            self.gone.add(nodeid)
            self._unaware.discard(nodeid)
            self._context.report_node_off(nodeid)

    def suspect(self, nodes: Set[int]) -> None:
        """They may have something, as was not known."""
        for nodeid in nodes if self.provided else ():
            self.since.setdefault(nodeid, self._context.now)

    def returns(self, nodeid: int) -> None:
        """Its executive is about to be started anew: it is not switched off before its lease is over."""
        patience = lease(self._context) + STOPPING
        self._returns[nodeid] = self._context.now + patience
        self._context.call_later(patience, self._sure)

    def is_awaited(self, nodeid: int) -> bool:
        """It has said so, and may still be back in time."""
        return self._context.now < self._returns.get(nodeid, 0.0)

    @property
    def missing(self) -> Set[int]:
        """Nodes that may still have something, and are not known to be off or about to return."""
        return {nodeid for nodeid in self.since.keys() - self.gone if not self.is_awaited(nodeid)}

    def configuration(self, change: Configuration) -> None:
        """Who was in a ring had its lease renewed before our last token there came, if at all.

        But a quorum device may have given its vote to the others while we looked for a new ring.
        """
        now = self._context.now
        if self._has_device and now > self._context.last_rotation_at + lease(self._context):
            self._was_without_quorum = True  # for all it knows: who stands still is not told
        ended = now if self._has_device else self._context.ring_ended_at
        self._left_ring.update(dict.fromkeys(change.left, ended))
        for nodeid in change.members:
            self._left_ring.pop(nodeid, None)

    def compare(self, known: Set[int], present: Set[int], *, merged: bool) -> list[int]:
        """There is a new ring.  Nodes come back whose things are free at once.

        known: nodes that may have something.  merged: others bring what they know, and may have heard of a
        lost node later than we.
        """
        now = self._context.now
        self._departed -= present
        self._unaware.difference_update(self._context.members)
        self.gone -= present | set(self._context.members)
        before = {} if merged else self.since
        lost = sorted(known - self._departed - present)
        if not self.provided:
            self.since = {}
            return lost
        known_since = {} if merged else self._left_ring
        self.since = {**before, **{n: before.get(n, known_since.get(n, now)) for n in lost}}
        self.since = {nodeid: at for nodeid, at in self.since.items() if nodeid not in present}
        return []

    def doubt(self, remembering: int, *, learnt: bool) -> None:
        """Missing nodes may go on for a lease by what nobody here knows.

        remembering: how many members know the newest ring with quorum that any of them knows.  If they are
        too few for quorum, there may have been a later one, with nodes that have forgotten it since.
        learnt: this node was not among them.  Else a doubt stays: some may only have heard of that ring.
        """
        enough = remembering >= votes_needed(self._node_votes + self._device_votes, 0, two_node=self.two_node)
        if learnt or not self._somebody_is_away:
            self._doubted_until = 0.0
        if self.provided and not enough and self._somebody_is_away:
            self._doubt_for_a_lease()

    @property
    def doubts(self) -> bool:
        """See `doubt`."""
        return self._context.now < self._doubted_until

    @property
    def _somebody_is_away(self) -> bool:
        return len(self._context.members) < self._node_votes

    @property
    def _node_votes(self) -> int:
        """What is expected need not include the votes of a device."""
        options = self._context.options
        listed = len(options.addresses) if self._has_device else 0
        return max(options.quorum.expected_votes - self._device_votes, listed)

    @property
    def _device_votes(self) -> int:
        device = self._context.options.quorum.device
        return 0 if device is None else device.votes

    def _doubt_for_a_lease(self) -> None:
        patience = lease(self._context) + STOPPING
        self._doubted_until = self._context.now + patience
        self._context.call_later(patience, self._sure)

    def begin_leases(self) -> dict[int, float]:
        """Wait for them from now on.  How many seconds each has left.

        What members alone cannot have, quorum that comes back by the vote of a device, others had until now.
        """
        if self._has_device and self._was_without_quorum:
            self.since = dict.fromkeys(self.since, self._context.now)
        self._was_without_quorum = False
        left = {nodeid: self._left(since) for nodeid, since in sorted(self.since.items())}
        for nodeid, seconds in left.items():
            self._leases.set(seconds, nodeid)
        return left

    def _left(self, since: float) -> float:
        return max(0.0, since + lease(self._context) + STOPPING - self._context.now)

    def _due(self, nodeid: int) -> None:
        """Unless it has come and gone again meanwhile."""
        if self._left(self.since.get(nodeid, self._context.now)) <= STOPPING:
            self._over(nodeid)
